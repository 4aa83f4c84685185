"""The errors a DynamoDB client can see: code, message, HTTP status, extra members.

Raised by everything that judges a request (router and leader alike) and rendered once, by router/http. Invariant: the
text is exactly DynamoDB's, as recorded from the service; whoever must act decides the class, not the place where it was
found.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import orjson

INVALID_PARAMETER = "One or more parameter values were invalid: "
# Errors from this status up are the server's. With exactly this status, a write may have taken effect.
SERVER_ERROR_STATUS = 500

_DYNAMO_PREFIX = "com.amazonaws.dynamodb.v20120810#"
_CORAL_PREFIX = "com.amazon.coral.service#"
_VALIDATE_PREFIX = "com.amazon.coral.validate#"

# Errors that the service framework raises before DynamoDB itself sees the request carry the framework's name space.
_PREFIX_BY_CODE = {
    "SerializationException": _CORAL_PREFIX,
    "UnknownOperationException": _CORAL_PREFIX,
    "InvalidSignatureException": _CORAL_PREFIX,
    "MissingAuthenticationTokenException": _CORAL_PREFIX,
    "IncompleteSignatureException": _CORAL_PREFIX,
    "UnrecognizedClientException": _CORAL_PREFIX,
    "ExpiredTokenException": _CORAL_PREFIX,
    "ServiceUnavailable": _CORAL_PREFIX,
    "AccessDeniedException": _CORAL_PREFIX,
    "ThrottlingException": _CORAL_PREFIX,
    "ValidationException": _VALIDATE_PREFIX,
}


class DynamoError(Exception):
    """One error answer.

    `code` is the short name a client matches on, `status` the HTTP status, `members` further JSON members of the body
    (such as `Item`) as already encoded JSON bytes by name.
    """

    def __init__(
        self, code: str, message: str, *, status: int = 400, members: Mapping[str, bytes] | None = None
    ) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.status = status
        self.members: Mapping[str, bytes] = members or {}

    @property
    def type_name(self) -> str:
        """The value of `__type` in the body."""
        return _PREFIX_BY_CODE.get(self.code, _DYNAMO_PREFIX) + self.code


def validation(message: str) -> DynamoError:
    """ValidationException with `message`."""
    return DynamoError("ValidationException", message)


def invalid_parameter(detail: str) -> DynamoError:
    """ValidationException with the usual opening of semantic checks."""
    return DynamoError("ValidationException", INVALID_PARAMETER + detail)


def serialization(message: str | None = None) -> DynamoError:
    """SerializationException: the body is not JSON, or a member has the wrong JSON type."""
    return DynamoError("SerializationException", message or "")


def unknown_operation(name: str) -> DynamoError:
    """UnknownOperationException for an action that is not known or not built yet."""
    text = f"The operation {name} is not supported by this version of Trizone" if name else ""
    return DynamoError("UnknownOperationException", text)


def conditional_check_failed(item_json: bytes = b"") -> DynamoError:
    """ConditionalCheckFailedException; `item_json` is the item in the way when the request asked for it."""
    members = {"Item": item_json} if item_json else None
    return DynamoError("ConditionalCheckFailedException", "The conditional request failed", members=members)


def transaction_conflict() -> DynamoError:
    """TransactionConflictException: a single write met an item that an open transaction holds."""
    return DynamoError("TransactionConflictException", "Transaction is ongoing for the item")


def replicated_write_conflict() -> DynamoError:
    """ReplicatedWriteConflictException: nothing happened, for another region of a strong table writes the item."""
    text = "One or more items in this request are being modified by a request in another Region."
    return DynamoError("ReplicatedWriteConflictException", text)


def transaction_canceled(reasons: Sequence[Mapping[str, Any]]) -> DynamoError:
    """TransactionCanceledException with a CancellationReason for each action."""
    codes = ", ".join([reason["Code"] for reason in reasons])
    text = f"Transaction cancelled, please refer cancellation reasons for specific reasons [{codes}]"
    return DynamoError("TransactionCanceledException", text, members={"CancellationReasons": orjson.dumps(reasons)})


def transaction_in_progress() -> DynamoError:
    """TransactionInProgressException: another one with the same token is under way. SDKs try again."""
    text = "The transaction with the given request token is already in progress."
    return DynamoError("TransactionInProgressException", text)


def idempotent_parameter_mismatch() -> DynamoError:
    """IdempotentParameterMismatchException: the token was used for something else."""
    return DynamoError(
        "IdempotentParameterMismatchException",
        "Specified idempotent token was used with different request parameters within the idempotency window",
    )


def item_collection_too_large() -> DynamoError:
    """ItemCollectionSizeLimitExceededException: the write would grow a collection of a table with local indexes."""
    return DynamoError("ItemCollectionSizeLimitExceededException", "Item collection size limit exceeded")


def resource_not_found(message: str = "Requested resource not found") -> DynamoError:
    """ResourceNotFoundException; the data plane uses the short text, the control plane names the table."""
    return DynamoError("ResourceNotFoundException", message)


def resource_in_use(message: str) -> DynamoError:
    """ResourceInUseException, such as `Table already exists: X`."""
    return DynamoError("ResourceInUseException", message)


def limit_exceeded(message: str) -> DynamoError:
    """LimitExceededException of the control plane."""
    return DynamoError("LimitExceededException", message)


def kms_error(code: str, message: str, replica_region: str = "") -> DynamoError:
    """The error of a request that needs a key which the KMS refuses with this code and message."""
    is_denied = code == "AccessDeniedException"
    kind = "key access denied" if is_denied else "key disabled" if code == "DisabledException" else "validation"
    place = f" for region {replica_region}" if replica_region else ""
    return DynamoError(
        code if is_denied else "ValidationException",
        f"KMS {kind} error{place}: com.amazonaws.services.kms.model.{'AWSKMSException' if is_denied else code}: "
        f"{message} (Service: AWSKMS; Status Code: 400; Error Code: {code}; Proxy: null)",
    )


def internal_server_error(message: str = "Internal server error") -> DynamoError:
    """InternalServerError (500): the outcome of a write is not known, or an invariant broke."""
    return DynamoError("InternalServerError", message, status=500)


def service_unavailable(message: str = "Service is temporarily unavailable") -> DynamoError:
    """ServiceUnavailable (503): nothing happened; no leader or no quorum within the time-out, or no room.

    SDKs repeat it within milliseconds, a ThrottlingException only after a second and more.
    """
    return DynamoError("ServiceUnavailable", message, status=503)


HISTORY_FULL = (
    "The stream records of this partition have reached streams.node_bytes_max. "
    "Raise it, shorten the retention, or set streams.when_full to trim. "
    "Changes that wait for the archive count too, and are never trimmed"
)


def history_full() -> DynamoError:
    """ThrottlingException: nothing happened, for the write's stream record has no room."""
    return DynamoError("ThrottlingException", HISTORY_FULL)


def trimmed_data_access() -> DynamoError:
    """TrimmedDataAccessException: the records that a reader asks for are gone."""
    text = "The operation attempted to read past the oldest stream record in a shard."
    return DynamoError("TrimmedDataAccessException", text)
