"""The KMS interface that tables and the archive use, implemented by both the built-in and the external KMS."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

from dynamo.requests.encryption import AWS_MANAGED_ALIAS as AWS_MANAGED_ALIAS


class KmsRefused(Exception):
    """The KMS responded with an error about the key, such as NotFoundException or DisabledException."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        self.message = message


class KmsUnavailable(Exception):
    """The KMS failed to give a definite response about the key. This error must never change any state."""


@dataclass(frozen=True, slots=True)
class DataKey:
    # The ARN of the KMS key, never that of an alias.
    arn: str
    plaintext: bytes = field(repr=False)
    wrapped: bytes


class Kms(Protocol):
    """A key management service. Both methods return or raise KmsRefused or KmsUnavailable within a few seconds."""

    async def generate_data_key(self, region: str, key_id: str, context: Mapping[str, str]) -> DataKey:
        """Generate a 32-byte data key under the KMS key with this id, ARN, alias or alias ARN.

        The first use of the built-in AWS managed key starts encryption in the cluster, which may raise DynamoError.
        """
        ...

    async def decrypt(self, arn: str, wrapped: bytes, context: Mapping[str, str]) -> bytes:
        """Return the plaintext of a wrapped data key."""
        ...
