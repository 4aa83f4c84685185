"""The command line, folder and environment of a Python function's process."""

import json
import os
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from services.triggers.names import qualifier_in
from services.triggers.roles import FunctionRole
from topology.settings.cluster import ClusterSettings, RouterSettings
from topology.settings.functions import FunctionSettings, handler_in
from wire.http_client import http_url
from wire.tls import CA_FILE

BOOTSTRAP: Final = Path(__file__).with_name("bootstrap.py")
# Prefixes of variables. SDKs keep adding sources of credentials, so only the listed AWS settings are inherited.
_WITHHELD: Final = ("AWS_", "AMAZON_", "EC2_", "TRIZONE_FAULT_TOKEN", "TRIZONE_CONTROL_URL")
_INHERITED: Final = ("AWS_ENDPOINT_URL", "AWS_LAMBDA_LOG_", "AWS_CA_BUNDLE", "AWS_MAX_ATTEMPTS", "AWS_RETRY_MODE")
_PROFILES: Final = ("AWS_PROFILE", "AWS_DEFAULT_PROFILE")
_CREDENTIAL_FILES: Final = ("AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "BOTO_CONFIG")
_KEYS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
_SOURCES: Final = (*_KEYS, *_PROFILES, "AWS_SHARED_CREDENTIALS_FILE", "AWS_WEB_IDENTITY_", "AWS_CONTAINER_CREDENTIALS_")
_NO_METADATA: Final = "AWS_EC2_METADATA_DISABLED"


@dataclass(frozen=True, slots=True)
class Program:
    command: list[str]
    folder: Path
    environment: Mapping[str, str] = field(repr=False)
    timeout_ms: int
    # The handler's file; None for a handler in Lambda's notation, which the interpreter looks up.
    file: Path | None
    # Adds credentials to the environment of each process.
    role: FunctionRole | None = None


def program_of(
    function: FunctionSettings, arn: str, router: RouterSettings, inherited: Mapping[str, str], cluster: ClusterSettings
) -> Program:
    """Build the Program for a function whose paths are absolute (services.triggers.names)."""
    source, handler = handler_in(function.target)
    file = Path(source) if Path(source).is_absolute() else None
    botocore = find_spec("botocore")
    sdk = str(Path(botocore.origin).parents[1]) if botocore and botocore.origin else ""
    settings = {"source": source, "handler": handler, "root": function.root, "arn": arn, "sdk": sdk}
    if cluster.fault_injection.enabled:
        settings["calling_lines"] = "on"
    access_file = cluster.security.access_file
    return Program(
        command=[function.python or sys.executable, str(BOOTSTRAP), json.dumps(settings)],
        folder=file.parent if file else Path(function.root),
        environment=_environment(function, arn, _identity(function, inherited, cluster) | _endpoints(router, cluster)),
        timeout_ms=function.timeout_ms,
        file=file,
        role=FunctionRole(Path(access_file), function.role, function.name) if access_file and function.role else None,
    )


def _identity(function: FunctionSettings, inherited: Mapping[str, str], cluster: ClusterSettings) -> dict[str, str]:
    """Return the variables that the function inherits. They lead to no credentials that its definition omits."""
    kept = {
        key: value for key, value in inherited.items() if key.startswith(_INHERITED) or not key.startswith(_WITHHELD)
    }
    kept[_NO_METADATA] = "true"
    if function.env.keys().isdisjoint(_PROFILES):
        # Web identity, SSO and credential processes are configured in these files too.
        kept |= dict.fromkeys(_CREDENTIAL_FILES, os.devnull)
    else:
        kept |= {key: inherited[key] for key in _CREDENTIAL_FILES if key in inherited}
    uses_metadata = function.env.get(_NO_METADATA, "true").lower() != "true"
    # Dummy keys would take precedence over any other source.
    if cluster.security.access_file or uses_metadata or any(key.startswith(_SOURCES) for key in function.env):
        return kept
    return kept | dict.fromkeys(_KEYS, "local")


def _endpoints(router: RouterSettings, cluster: ClusterSettings) -> dict[str, str]:
    """Return the environment variables that point boto3 at this cluster."""
    names = ("AWS_ENDPOINT_URL_DYNAMODB", "AWS_ENDPOINT_URL_DYNAMODB_STREAMS")
    if not cluster.security.certificates:
        return dict.fromkeys(names, http_url(router.bind_host, router.http_port))
    trusted = str(Path(cluster.security.certificates) / CA_FILE)
    return dict.fromkeys(names, cluster.endpoint_of(router)) | {"AWS_CA_BUNDLE": trusted}


def _environment(function: FunctionSettings, arn: str, base: Mapping[str, str]) -> dict[str, str]:
    """Merge `base`, Lambda's variables and the function's own variables, in increasing order of precedence."""
    return {
        **base,
        **dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), arn.split(":")[3]),
        "AWS_LAMBDA_FUNCTION_NAME": function.name,
        "AWS_LAMBDA_FUNCTION_VERSION": qualifier_in(arn) if qualifier_in(arn).isdigit() else "$LATEST",
        "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": "128",
        "AWS_LAMBDA_INITIALIZATION_TYPE": "on-demand",
        "AWS_LAMBDA_LOG_GROUP_NAME": f"/aws/lambda/{function.name}",
        "TZ": ":UTC",
        **function.env,
    }
