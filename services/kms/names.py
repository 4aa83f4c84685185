"""Key ids, aliases and their ARNs. Pure."""

import re
import uuid
from hashlib import sha256
from typing import Final

from dynamo.arns import own_account
from services.kms.port import KmsRefused

ALIAS_PREFIX: Final = "alias/"
_KEY_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_ALIAS: Final = re.compile(r"alias/[a-zA-Z0-9/_-]{1,250}")
_ARN: Final = re.compile(r"arn:aws[a-z-]*:kms:(?P<region>[a-z0-9-]{1,32}):(?P<account>\d{12}):(?P<resource>.+)")


def key_arn(region: str, key_id: str) -> str:
    return f"arn:aws:kms:{region}:{own_account()}:key/{key_id}"


def alias_arn(region: str, name: str) -> str:
    return f"arn:aws:kms:{region}:{own_account()}:{name}"


def is_alias(name: str) -> bool:
    return _ALIAS.fullmatch(name) is not None


def new_key_id(random_bytes: bytes) -> str:
    return str(uuid.UUID(bytes=random_bytes[:16], version=4))


def managed_key_id(cluster_id: str, region: str) -> str:
    """Return the id of a region's AWS managed key. It is derived, so the key can be described before it is stored."""
    return new_key_id(sha256(f"{cluster_id} {region}".encode()).digest())


def is_managed_key(cluster_id: str, arn: str) -> bool:
    found = _ARN.fullmatch(arn)
    return found is not None and arn == key_arn(found["region"], managed_key_id(cluster_id, found["region"]))


def region_of(arn: str) -> str:
    """Return the region of a KMS ARN. Raises KmsRefused if the ARN is invalid."""
    return _parse(arn)["region"]


def is_in_own_account(arn: str) -> bool:
    """Whether a KMS ARN belongs to this cluster's account. Raises KmsRefused if the ARN is invalid."""
    return _parse(arn)["account"] == own_account()


def _parse(arn: str) -> re.Match[str]:
    found = _ARN.fullmatch(arn)
    if found is None:
        raise KmsRefused("InvalidArnException", f"Invalid arn {arn}")
    return found


def local_name(region: str, reference: str) -> str:
    """Return the key id or alias in a KeyId. Raises KmsRefused if it is malformed or in another region or account."""
    name = reference
    if reference.startswith("arn:"):
        found = _parse(reference)
        if found["region"] != region:
            raise KmsRefused("NotFoundException", f"Invalid arn {found['region']}")
        if found["account"] != own_account():
            raise KmsRefused("NotFoundException", f"Key '{reference}' does not exist")
        name = found["resource"].removeprefix("key/")
    if not is_alias(name) and not _KEY_ID.fullmatch(name):
        raise KmsRefused("NotFoundException", f"Invalid keyId '{name}'")
    return name
