"""The errors that a DynamoDB client can see. Routers and leaders raise them, and router/http renders them.

Invariant: messages match DynamoDB's recorded responses exactly. Whether an error is a client or a server error depends
on which side has to fix the cause, not on where it was detected.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import orjson

INVALID_PARAMETER = "One or more parameter values were invalid: "
# Statuses of 500 and above are server errors. A write that fails with exactly 500 may still have taken effect.
SERVER_ERROR_STATUS = 500

_DYNAMO_PREFIX = "com.amazonaws.dynamodb.v20120810#"
_CORAL_PREFIX = "com.amazon.coral.service#"
_VALIDATE_PREFIX = "com.amazon.coral.validate#"

# AWS's service framework raises these errors before DynamoDB sees the request, so they have the framework's namespace.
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
    """An error response.

    `code` is the short name that clients match on, and `status` is the HTTP status. `members` maps the names of
    additional body members, such as `Item`, to their encoded JSON.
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
        """The value of `__type` in the response body."""
        return _PREFIX_BY_CODE.get(self.code, _DYNAMO_PREFIX) + self.code


def validation(message: str) -> DynamoError:
    return DynamoError("ValidationException", message)


def invalid_parameter(detail: str) -> DynamoError:
    return DynamoError("ValidationException", INVALID_PARAMETER + detail)


def serialization(message: str | None = None) -> DynamoError:
    """Return the error for a body that is not JSON, or that has a member of the wrong JSON type."""
    return DynamoError("SerializationException", message or "")


def unknown_operation(name: str) -> DynamoError:
    text = f"The operation {name} is not supported by this version of Trizone" if name else ""
    return DynamoError("UnknownOperationException", text)


def conditional_check_failed(item_json: bytes = b"") -> DynamoError:
    """Return the error for a failed condition. `item_json` is the existing item, if the request asked for it."""
    members = {"Item": item_json} if item_json else None
    return DynamoError("ConditionalCheckFailedException", "The conditional request failed", members=members)


def transaction_conflict() -> DynamoError:
    """Return the error for a single-item write to an item that an open transaction has locked."""
    return DynamoError("TransactionConflictException", "Transaction is ongoing for the item")


def replicated_write_conflict() -> DynamoError:
    """Return the error for a write that conflicts with another region's write to a strongly consistent table."""
    text = "One or more items in this request are being modified by a request in another Region."
    return DynamoError("ReplicatedWriteConflictException", text)


def transaction_canceled(reasons: Sequence[Mapping[str, Any]]) -> DynamoError:
    """Return the error for a cancelled transaction. `reasons` has one CancellationReason per action."""
    codes = ", ".join([reason["Code"] for reason in reasons])
    text = f"Transaction cancelled, please refer cancellation reasons for specific reasons [{codes}]"
    return DynamoError("TransactionCanceledException", text, members={"CancellationReasons": orjson.dumps(reasons)})


def transaction_in_progress() -> DynamoError:
    """Return the error for a request token that belongs to a transaction still in flight. SDKs retry this error."""
    text = "The transaction with the given request token is already in progress."
    return DynamoError("TransactionInProgressException", text)


def idempotent_parameter_mismatch() -> DynamoError:
    return DynamoError(
        "IdempotentParameterMismatchException",
        "Specified idempotent token was used with different request parameters within the idempotency window",
    )


def item_collection_too_large() -> DynamoError:
    return DynamoError("ItemCollectionSizeLimitExceededException", "Item collection size limit exceeded")


def resource_not_found(message: str = "Requested resource not found") -> DynamoError:
    """Return a ResourceNotFoundException. Only control plane operations pass a `message`, which names the table."""
    return DynamoError("ResourceNotFoundException", message)


def resource_in_use(message: str) -> DynamoError:
    return DynamoError("ResourceInUseException", message)


def limit_exceeded(message: str) -> DynamoError:
    return DynamoError("LimitExceededException", message)


def kms_error(code: str, message: str, replica_region: str = "") -> DynamoError:
    """Return the error for a request that failed because KMS rejected its key with `code` and `message`."""
    is_denied = code == "AccessDeniedException"
    kind = "key access denied" if is_denied else "key disabled" if code == "DisabledException" else "validation"
    place = f" for region {replica_region}" if replica_region else ""
    return DynamoError(
        code if is_denied else "ValidationException",
        f"KMS {kind} error{place}: com.amazonaws.services.kms.model.{'AWSKMSException' if is_denied else code}: "
        f"{message} (Service: AWSKMS; Status Code: 400; Error Code: {code}; Request ID: null; Proxy: null)",
    )


def internal_server_error(message: str = "Internal server error") -> DynamoError:
    """Return a 500 error, which means that the outcome of a write is unknown or that an invariant was violated."""
    return DynamoError("InternalServerError", message, status=500)


def service_unavailable(message: str = "Service is temporarily unavailable") -> DynamoError:
    """Return a 503 error for a request that had no effect: no leader or quorum within the timeout, or no capacity.

    SDKs retry this error within milliseconds, whereas they wait a second or more after a ThrottlingException.
    """
    return DynamoError("ServiceUnavailable", message, status=503)


HISTORY_FULL = (
    "The stream records of this partition have reached streams.node_bytes_max. "
    "Raise it, shorten the retention, or set streams.when_full to trim. "
    "Changes that wait for the archive count too, and are never trimmed"
)


def history_full() -> DynamoError:
    """Return the error for a write that was rejected because there is no space for its stream record."""
    return DynamoError("ThrottlingException", HISTORY_FULL)


def trimmed_data_access() -> DynamoError:
    text = "The operation attempted to read past the oldest stream record in a shard."
    return DynamoError("TrimmedDataAccessException", text)
