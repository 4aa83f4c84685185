"""The checks of SSESpecification that need only the request. Most error messages are DynamoDB's."""

from collections.abc import Mapping
from typing import Any, Final

from dynamo.errors import invalid_parameter

AWS_MANAGED_ALIAS: Final = "alias/aws/dynamodb"
# KMS has the same limit, and its errors quote the id.
_KEY_ID_CHARACTERS_MAX: Final = 2048


def requested_key(specification: Mapping[str, Any]) -> str:
    """Return the id, ARN or alias of the requested KMS key, or "" for the AWS owned key. Raises ValidationException."""
    if specification.get("Enabled") is False:
        for member in ("SSEType", "KMSMasterKeyId"):
            if member in specification:
                raise invalid_parameter(f"{member} can not be specified if Enabled is false")
        return ""
    if specification.get("SSEType", "KMS") != "KMS":
        raise invalid_parameter(f"SSEType {specification['SSEType']} is not supported")
    if "KMSMasterKeyId" in specification and "SSEType" not in specification:
        raise invalid_parameter("SSEType KMS is required if KMSMasterKeyId is specified")
    key_id: str = specification.get("KMSMasterKeyId", AWS_MANAGED_ALIAS)
    if not 1 <= len(key_id) <= _KEY_ID_CHARACTERS_MAX:
        raise invalid_parameter(f"KMSMasterKeyId must have 1 to {_KEY_ID_CHARACTERS_MAX} characters")
    return key_id if specification else ""


def specification_of(key_id: str) -> dict[str, Any]:
    """Return the SSESpecification that selects `key_id`. This is the inverse of `requested_key`."""
    return {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key_id} if key_id else {"Enabled": False}
