"""Parses, authorizes and dispatches the KMS requests on the router's HTTP endpoint."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from access.callers import Caller
from dynamo.errors import DynamoError
from runtime.json_type import Json
from services.jobs.cluster import Cluster
from services.jobs.json_endpoint import JsonService, parse_call
from services.kms import alias_api, crypto_api, errors, key_api, permissions
from services.kms.external import external_kms
from services.kms.port import AWS_MANAGED_ALIAS, KmsRefused, KmsUnavailable

HANDLERS: Final[dict[str, Callable[[Cluster, str, Json], Awaitable[Json]]]] = {
    **key_api.HANDLERS,
    **alias_api.HANDLERS,
    **crypto_api.HANDLERS,
}
_INTERNAL_ERROR: Final = "KMSInternalException"


def kms_service(cluster: Cluster) -> JsonService:
    run = partial(_run_with_kms_errors, cluster)
    return JsonService(name="KMS", target_prefix=b"TrentService.", internal_error_code=_INTERNAL_ERROR, run=run)


async def _run_with_kms_errors(cluster: Cluster, caller: Caller, region: str, operation: str, body: bytes) -> Json:
    try:
        return await run_operation(cluster, caller, region, operation, body)
    except KmsRefused as error:
        raise DynamoError(error.code, error.message) from error
    except KmsUnavailable as error:
        raise DynamoError("KeyUnavailableException", str(error), status=500) from error
    except DynamoError as error:
        if error.status < 500:
            raise
        raise DynamoError(_INTERNAL_ERROR, error.message, status=500) from error


async def run_operation(cluster: Cluster, caller: Caller, region: str, operation: str, body: bytes) -> Json:
    """Authorize and run one KMS operation. Raises KmsRefused, KmsUnavailable or DynamoError."""
    external = cluster.settings.kms.endpoint
    if external and operation != "DescribeKey":
        raise _use_external(external)
    request = await parse_call("kms", "KMS", HANDLERS, operation, body)
    request = await permissions.authorize(cluster, caller, region, operation, request)
    if external:
        return await _describe_external(cluster, region, request)
    response = await HANDLERS[operation](cluster, region, request)
    await permissions.apply_change(cluster, caller, operation, request, response)
    return response


async def _describe_external(cluster: Cluster, region: str, request: Json) -> Json:
    """Describe the AWS managed key of the external KMS.

    Terraform looks up this key whenever it reads a replica, to compare the key's ARN with the one that the replica
    uses.
    """
    settings = cluster.settings.kms
    if request["KeyId"] != AWS_MANAGED_ALIAS:
        raise _use_external(settings.endpoint)
    try:
        return {"KeyMetadata": await external_kms(settings).describe_key(region, AWS_MANAGED_ALIAS)}
    except KmsRefused:
        # The external KMS has no such key, so no table uses it and any unused ARN will do.
        placeholder = await key_api.describe_key(cluster, region, request)
        return {"KeyMetadata": placeholder["KeyMetadata"] | {"Enabled": False, "KeyState": "Unavailable"}}


def _use_external(endpoint: str) -> KmsRefused:
    return errors.unsupported(f"This cluster uses the KMS at {endpoint} (kms.endpoint). Send KMS requests there")
