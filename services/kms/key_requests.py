"""Validates the rules for KMS requests that the service model does not express. Pure. Violations raise KmsRefused."""

import unicodedata
from collections.abc import Mapping, Sequence
from typing import Final

import orjson

from dynamo.arns import root_arn
from runtime.json_type import Json
from services.kms import errors, names
from services.kms.port import KmsRefused

POLICY_NAME: Final = "default"
POLICY_BYTES_MAX: Final = 32 * 1024
TAGS_MAX: Final = 50
# The only value that each of these members may have; None if the member must be absent.
_SUPPORTED: Final = {
    "KeySpec": "SYMMETRIC_DEFAULT",
    "CustomerMasterKeySpec": "SYMMETRIC_DEFAULT",
    "KeyUsage": "ENCRYPT_DECRYPT",
    "Origin": "AWS_KMS",
    "MultiRegion": False,
    "CustomKeyStoreId": None,
    "XksKeyId": None,
}


def default_policy() -> str:
    statement = {
        "Sid": "Enable IAM User Permissions",
        "Effect": "Allow",
        "Principal": {"AWS": root_arn()},
        "Action": "kms:*",
        "Resource": "*",
    }
    return orjson.dumps({"Version": "2012-10-17", "Id": "key-default-1", "Statement": [statement]}).decode()


def check_key_type(request: Json) -> None:
    """Reject a CreateKey request for any type of key other than a single-region symmetric one."""
    for member, supported in _SUPPORTED.items():
        if request.get(member, supported) != supported:
            raise errors.unsupported(
                f"{member} {orjson.dumps(request[member]).decode()} is not supported by Trizone. Its built-in KMS has "
                "only single-region symmetric encryption keys with key material that it generates"
            )


def checked_policy(policy: str) -> str:
    """Validate the size and the basic structure of a key policy, and return it."""
    if len(policy.encode()) > POLICY_BYTES_MAX:
        raise errors.limit_exceeded(f"A key policy can have at most {POLICY_BYTES_MAX} bytes")
    try:
        statements = orjson.loads(policy)["Statement"]
    except ValueError, TypeError, KeyError:
        statements = None
    if not statements or not isinstance(statements, dict | list):
        raise KmsRefused("MalformedPolicyDocumentException", "A key policy must be a JSON object with a Statement")
    return policy


def check_policy_name(request: Json) -> None:
    if request.get("PolicyName", POLICY_NAME) != POLICY_NAME:
        raise KmsRefused("NotFoundException", "No such policy exists")


def merged_tags(present: Mapping[str, str], tags: Sequence[Json]) -> dict[str, str]:
    added = {tag["TagKey"]: tag["TagValue"] for tag in tags}
    if len(added) < len(tags):
        raise KmsRefused("TagException", "Duplicate tag keys")
    if any(name.lower().startswith("aws:") for name in added):
        raise KmsRefused("TagException", "Tags beginning with aws: are reserved")
    if any(unicodedata.category(character) == "Cc" for name in added for character in name):
        raise KmsRefused("TagException", "Tag keys must not contain control characters")
    merged = {**present, **added}
    if len(merged) > TAGS_MAX:
        raise KmsRefused("TagException", "Too many tags")
    return merged


def checked_alias_name(name: str) -> str:
    if not name.startswith(names.ALIAS_PREFIX):
        raise errors.invalid(
            'Alias must start with the prefix "alias/". '
            "Please see https://docs.aws.amazon.com/kms/latest/developerguide/kms-alias.html"
        )
    if not names.is_alias(name):
        raise errors.invalid(f"{name} contains invalid characters for an alias")
    if name.startswith("alias/aws/"):
        raise KmsRefused(
            "NotAuthorizedException", "Aliases that start with alias/aws/ are reserved for AWS managed keys"
        )
    return name


def data_key_bytes(request: Json) -> int:
    if ("KeySpec" in request) == ("NumberOfBytes" in request):
        raise errors.invalid("Please specify either number of bytes or key spec.")
    return int(request.get("NumberOfBytes") or {"AES_128": 16, "AES_256": 32}[request["KeySpec"]])


def check_cryptographic_options(request: Json) -> None:
    for member in ("Recipient", "DryRunModifiers"):
        if request.get(member):
            raise errors.unsupported(f"{member} is not supported by Trizone")
    for member in ("EncryptionAlgorithm", "SourceEncryptionAlgorithm", "DestinationEncryptionAlgorithm"):
        if (algorithm := request.get(member, "SYMMETRIC_DEFAULT")) != "SYMMETRIC_DEFAULT":
            message = f"Algorithm {algorithm} is incompatible with key spec SYMMETRIC_DEFAULT."
            raise KmsRefused("InvalidKeyUsageException", message)
