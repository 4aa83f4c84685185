"""Creates botocore sessions and clients for the servers in cluster.yaml. botocore is imported on first use.

Invariant: addresses and credentials come only from the settings, except that `credential_chain` allows credentials from
the environment, ~/.aws or a metadata service.
"""

import os
from typing import Any, Final

from topology.settings.archive import S3Settings
from topology.settings.security import KmsSettings

# The second attempt covers a pooled connection that the server has closed. Callers do their own backoff.
_ATTEMPTS_MAX: Final = 2


class NoCredentials(Exception):
    """The credential chain found no usable credentials."""


def new_session(settings: S3Settings | KmsSettings, section: str) -> Any:
    """Create a session. `section` names the settings in cluster.yaml, for error messages. Raises NoCredentials."""
    return _session_with_chain(section) if settings.credential_chain else _session_with_keys(settings)


def new_client(session: Any, service: str, endpoint: str, region: str, **options: Any) -> Any:
    """Create a client that uses no proxy. `options` are passed to botocore's Config."""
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
        # Keep AWS_CA_BUNDLE, which is the only way to trust a private certificate authority.
        if name != "ca_bundle"
    }
    isolated = session.Session(variables)
    isolated.set_credentials(settings.access_key_id, settings.secret_access_key)
    return isolated


def _session_with_chain(section: str) -> Any:
    from botocore import exceptions, session

    # Check before creating a client. A client without credentials would be cached and never look for them again.
    try:
        standard = session.Session()
        if standard.get_credentials() is None:
            raise exceptions.NoCredentialsError
    except exceptions.BotoCoreError as error:
        reason = f"{section}.credential_chain is on, but the environment and ~/.aws have no usable credentials"
        raise NoCredentials(f"{reason}: {error}") from error
    return standard
