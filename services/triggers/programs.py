"""The command line, folder and environment of a Python function's process."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from services.triggers.names import qualifier_in
from topology.function_settings import FunctionSettings, handler_in
from topology.settings import RouterSettings
from wire.http_client import http_url

BOOTSTRAP: Final = Path(__file__).with_name("bootstrap.py")


@dataclass(frozen=True, slots=True)
class Program:
    """What the processes of one function run."""

    command: list[str]
    folder: Path
    environment: Mapping[str, str]
    timeout_ms: int
    # The handler's file; None for a handler in Lambda's notation, which the interpreter looks up.
    file: Path | None


def program_of(function: FunctionSettings, arn: str, router: RouterSettings, inherited: Mapping[str, str]) -> Program:
    """For a function whose paths are absolute (services.triggers.names)."""
    source, handler = handler_in(function.target)
    file = Path(source) if Path(source).is_absolute() else None
    botocore = find_spec("botocore")
    sdk = str(Path(botocore.origin).parents[1]) if botocore and botocore.origin else ""
    settings = {"source": source, "handler": handler, "root": function.root, "arn": arn, "sdk": sdk}
    return Program(
        command=[function.python or sys.executable, str(BOOTSTRAP), json.dumps(settings)],
        folder=file.parent if file else Path(function.root),
        environment=_environment(function, arn, router, inherited),
        timeout_ms=function.timeout_ms,
        file=file,
    )


def _environment(
    function: FunctionSettings, arn: str, router: RouterSettings, inherited: Mapping[str, str]
) -> dict[str, str]:
    """The inherited variables, then Lambda's and those that point boto3 at this cluster, then the function's own."""
    endpoint = http_url(router.bind_host, router.http_port)
    # A made-up token would invalidate real keys.
    has_keys = "AWS_ACCESS_KEY_ID" in inherited or "AWS_ACCESS_KEY_ID" in function.env
    credentials = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", *(() if has_keys else ("AWS_SESSION_TOKEN",)))
    return {
        **dict.fromkeys(credentials, "local"),
        **{key: value for key, value in inherited.items() if key != "TRIZONE_FAULT_TOKEN"},
        **dict.fromkeys(("AWS_ENDPOINT_URL_DYNAMODB", "AWS_ENDPOINT_URL_DYNAMODB_STREAMS"), endpoint),
        **dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), arn.split(":")[3]),
        "AWS_LAMBDA_FUNCTION_NAME": function.name,
        "AWS_LAMBDA_FUNCTION_VERSION": qualifier_in(arn) if qualifier_in(arn).isdigit() else "$LATEST",
        "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": "128",
        "AWS_LAMBDA_INITIALIZATION_TYPE": "on-demand",
        "AWS_LAMBDA_LOG_GROUP_NAME": f"/aws/lambda/{function.name}",
        "TZ": ":UTC",
        **function.env,
    }
