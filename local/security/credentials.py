"""The trusted certificate authority and the signing key with which commands call a cluster's HTTP ports.

A command acts as root if it can read the access file. Otherwise it uses the AWS variables of its environment.
"""

import os
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import quote, urlsplit

from access.accounts import Accounts, load_accounts
from access.signing import Credentials, sign
from local.base.errors import EXIT_USAGE, CommandError, unknown_name
from runtime.clock import SystemClock
from runtime.files import read_limited
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from topology.settings.yaml_lines import InvalidFile

DEFAULT_REGION: Final = "us-east-1"
# A cluster without an access file accepts any key.
ANY_KEY: Final = Credentials("local", "local")
# The error codes of a request that the cluster did not authenticate or authorize.
DENIALS: Final = (
    "AccessDeniedException",
    "ExpiredTokenException",
    "InvalidSignatureException",
    "UnrecognizedClientException",
)
DENIAL_HINT: Final = "check the access key and its policies in the access file"
_USE_VARIABLES: Final = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"


def read_accounts(settings: ClusterSettings) -> Accounts:
    """The contents of the cluster's access file. Raises CommandError."""
    path = settings.security.access_file
    try:
        return load_accounts(read_limited(Path(path)), path)
    except OSError as error:
        hint = "restore the file and its permissions, or correct security.access_file"
        raise CommandError(f"cannot read the access file {path}: {error.strerror}", hint=hint) from error
    except InvalidFile as error:
        raise CommandError(str(error), hint="fix the errors listed above", exit_code=EXIT_USAGE) from error


def credentials_of(
    settings: ClusterSettings, user: str = "", environment: Mapping[str, str] = os.environ
) -> Credentials:
    """Return the first access key of `user`, or by default the commands' signing key. Raises CommandError."""
    if not settings.security.access_file:
        if user:
            hint = "omit --user, or start the cluster with --secure"
            raise CommandError("this cluster has no access file, and so no users", hint=hint, exit_code=EXIT_USAGE)
        return ANY_KEY
    if user:
        return _key_of_user(read_accounts(settings), user)
    try:
        if key := read_accounts(settings).root_key:
            return Credentials(key.id, key.secret)
        problem = CommandError(f"root has no access key in {settings.security.access_file}", hint="add one")
    except CommandError as error:
        problem = error
    access_key, secret = environment.get("AWS_ACCESS_KEY_ID"), environment.get("AWS_SECRET_ACCESS_KEY")
    if not (access_key and secret):
        raise CommandError(str(problem), hint=f"{problem.hint}; or {_USE_VARIABLES}", exit_code=problem.exit_code)
    return Credentials(access_key, secret, environment.get("AWS_SESSION_TOKEN", ""))


def required_credentials(settings: ClusterSettings) -> Credentials | None:
    """The key that commands sign with, or None if the cluster checks no signatures. Raises CommandError."""
    return credentials_of(settings) if settings.security.access_file else None


def _key_of_user(accounts: Accounts, user: str) -> Credentials:
    users = {key.principal.user_name: key for key in reversed(list(accounts.keys.values())) if key.principal.user_name}
    if not users:
        hint = "add the user, with an access key, to the access file"
        raise CommandError(f"user {user!r} not found in this cluster", hint=hint, exit_code=EXIT_USAGE)
    if user not in users:
        raise unknown_name("user", user, sorted(users))
    return Credentials(users[user].id, users[user].secret)


def ca_file_of(settings: ClusterSettings) -> Path | None:
    """The bundle that clients must trust. None if the cluster does not use TLS."""
    if (certificates := operator_certificates(settings)) is None:
        return None
    # The link in a secrets directory leads to the public file in the data directory.
    is_published = os.path.islink(path := certificates.ca_file) and path.readlink().is_absolute()
    return path.readlink() if is_published else path


def client_tls(settings: ClusterSettings) -> ssl.SSLContext | None:
    """A context that trusts the cluster's authority and presents no certificate. Raises CommandError."""
    if (path := ca_file_of(settings)) is None:
        return None
    try:
        return ssl.create_default_context(cafile=path)
    except OSError as error:
        hint = "restore the file and its permissions, or correct security.certificates"
        raise CommandError(f"cannot load the certificate authority {path}: {error.strerror}", hint=hint) from error


def client_environment(settings: ClusterSettings, user: str = "") -> dict[str, str]:
    """Return the environment variables that point AWS clients at the first router. Raises CommandError."""
    credentials, region = credentials_of(settings, user), settings.regions.own or DEFAULT_REGION
    dax_endpoints = [settings.dax_endpoint_of(node) for node in settings.dax.nodes]
    variables = {
        "AWS_ENDPOINT_URL": settings.endpoint_of(settings.routers[0]),
        "AWS_CA_BUNDLE": str(ca_file_of(settings) or ""),
        "TRIZONE_TLS": "1" if settings.security.certificates else "",
        "TRIZONE_DAX_ENDPOINT": dax_endpoints[0] if dax_endpoints else "",
        "TRIZONE_DAX_ENDPOINTS": ",".join(dax_endpoints),
        "AWS_REGION": region,
        "AWS_DEFAULT_REGION": region,
        "AWS_ACCESS_KEY_ID": credentials.access_key,
        "AWS_SECRET_ACCESS_KEY": credentials.secret,
        "AWS_SESSION_TOKEN": credentials.token,
    }
    return {name: value for name, value in variables.items() if value}


def signed_headers(
    credentials: Credentials,
    url: str,
    method: str,
    path: str,
    body: bytes,
    headers: Mapping[str, str],
    *,
    region: str = DEFAULT_REGION,
    service: str = "dynamodb",
) -> dict[str, str]:
    """Sign a request to the server at `url` with the current time, and return all its headers."""
    headers, now_ms = {"Host": urlsplit(url).netloc, **headers}, SystemClock().wall_ms()
    return sign(credentials, method, path, headers, body, region=quote(region), service=service, now_ms=now_ms)
