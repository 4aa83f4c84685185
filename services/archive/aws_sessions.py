"""botocore sessions and clients for servers that cluster.yaml names. botocore is imported on first use.

Invariant: the address comes from the settings; so do the credentials, unless `credential_chain` asks for those of the
environment, ~/.aws or a metadata service.
"""

from __future__ import annotations

import os
from typing import Any, Final

from topology.settings.archive import S3Settings
from topology.settings.security import KmsSettings

# The second is for a connection that the server has closed meanwhile. Callers have their own pauses.
_ATTEMPTS_MAX: Final = 2


class NoCredentials(Exception):
    """The credential chain found no usable credentials."""


def new_session(settings: S3Settings | KmsSettings, section: str) -> Any:
    """`section` is the name of the settings in cluster.yaml. Raises NoCredentials."""
    return _session_with_chain(section) if settings.credential_chain else _session_with_keys(settings)


def new_client(session: Any, service: str, endpoint: str, region: str, **options: Any) -> Any:
    """`options` are those of botocore's Config."""
    from botocore import config  # type: ignore[import-untyped]

    retries = {"mode": "standard", "total_max_attempts": _ATTEMPTS_MAX}
    # AWS_DEFAULTS_MODE=auto would query a metadata service.
    chosen = config.Config(proxies={}, defaults_mode="legacy", retries=retries, **options)
    return session.create_client(service, endpoint_url=endpoint, region_name=region, config=chosen)


def _session_with_keys(settings: S3Settings | KmsSettings) -> Any:
    from botocore import configprovider, session

    # Ignore the environment and ~/.aws: AWS_PROFILE, for example, may name a profile that does not exist.
    variables = {
        name: (None, None, os.devnull if name in ("config_file", "credentials_file") else default, convert)
        for name, (_, _, default, convert) in configprovider.BOTOCORE_DEFAUT_SESSION_VARIABLES.items()
        # The one way to trust a private certificate authority.
        if name != "ca_bundle"
    }
    isolated = session.Session(variables)
    isolated.set_credentials(settings.access_key_id, settings.secret_access_key)
    return isolated


def _session_with_chain(section: str) -> Any:
    from botocore import exceptions, session

    # Checked before a client exists: one without credentials would be kept, and never look for them again.
    try:
        standard = session.Session()
        if standard.get_credentials() is None:
            raise exceptions.NoCredentialsError
    except exceptions.BotoCoreError as error:
        reason = f"{section}.credential_chain is on, but the environment and ~/.aws have no usable credentials"
        raise NoCredentials(f"{reason}: {error}") from error
    return standard
