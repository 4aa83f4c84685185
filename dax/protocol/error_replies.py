"""Turns a DynamoError into an error reply: a path of numeric codes, a message, and details that include the name.

The first code tells clients whether to retry, and the others select the exception. Invariant: a client retries what an
AWS SDK would retry over HTTP, as far as the codes can control that, but is never told to retry an ambiguous write.
"""

from collections.abc import Mapping
from typing import Any, Final

import cbor2
import orjson

from dax.protocol.calls import Call
from dax.protocol.cbor import encode_sequence
from dax.protocol.errors import UnknownMethodError
from dax.protocol.keys import KeyAttributes
from dax.protocol.methods import GO_USER_AGENT, PYTHON_USER_AGENT
from dax.protocol.replies import ListIds, PendingItems
from dynamo.errors import DynamoError
from dynamo.throttling import THROTTLING_CODES

# First codes. The code 2 is not used: it makes the JavaScript client wait until the leader changes.
_RETRY: Final = 1
_DO_NOT_RETRY: Final = 3
_CLIENT_FAULT: Final = 4

_AUTHENTICATE_AGAIN: Final = (_CLIENT_FAULT, 23, 31, 33)
_AUTHENTICATION_ERRORS: Final = frozenset(
    {
        "ExpiredTokenException",
        "IncompleteSignatureException",
        "InvalidSignatureException",
        "MissingAuthenticationTokenException",
        "UnrecognizedClientException",
    }
)
_SERVICE_ERROR: Final = (37, 38)
_DYNAMODB_ERROR: Final = (*_SERVICE_ERROR, 39)
_NOT_IMPLEMENTED: Final = (*_SERVICE_ERROR, 44)
_CODES: Final[dict[str, tuple[int, ...]]] = {
    "ProvisionedThroughputExceededException": (*_DYNAMODB_ERROR, 40),
    "ResourceNotFoundException": (*_DYNAMODB_ERROR, 41),
    "ConditionalCheckFailedException": (*_DYNAMODB_ERROR, 43),
    "ResourceInUseException": (*_DYNAMODB_ERROR, 45),
    "ValidationException": (*_DYNAMODB_ERROR, 46),
    "InternalServerError": (*_DYNAMODB_ERROR, 47),
    "ItemCollectionSizeLimitExceededException": (*_DYNAMODB_ERROR, 48),
    "LimitExceededException": (*_DYNAMODB_ERROR, 49),
    "ThrottlingException": (*_DYNAMODB_ERROR, 50),
    "TransactionConflictException": (*_DYNAMODB_ERROR, 57),
    "TransactionCanceledException": (*_DYNAMODB_ERROR, 58),
    "TransactionInProgressException": (*_DYNAMODB_ERROR, 59),
    "IdempotentParameterMismatchException": (*_DYNAMODB_ERROR, 60),
    "RequestLimitExceeded": (*_DYNAMODB_ERROR, 61),
}
# Ends with a code that no client knows, so clients use the error's name. The Python client fails on a shorter path.
_OTHER_ERROR: Final = (*_DYNAMODB_ERROR, 0)
# Nothing was written, and the SDKs retry these although their status is 400.
_TRANSIENT_ERRORS: Final = frozenset({"ReplicatedWriteConflictException", "TransactionInProgressException"})

_REASONS: Final = "CancellationReasons"
_ARRAY_OF_FOUR: Final = b"\x84"


class Cancellation:
    """The reasons of a cancelled transaction, with the items that its failed conditions return."""

    def __init__(self, call: Call, error: DynamoError, schemas: Mapping[str, KeyAttributes]) -> None:
        self._pending = PendingItems()
        self.attribute_lists = self._pending.attribute_lists
        self._fields: list[object] = []
        for part, reason in zip(call.parts, _reasons(error), strict=False):
            item = self._pending.add(schemas[part.table], reason["Item"]) if reason.get("Item") else None
            self._fields += [reason["Code"], reason.get("Message"), item]

    def encode(self, list_ids: ListIds) -> bytes:
        """Encode the `reasons` argument of `error_reply`, given an id for each of `attribute_lists`."""
        return self._pending.encode(self._fields, list_ids)


def error_reply(
    error: DynamoError, *, request_id: str, user_agent: str, is_write: bool, reasons: bytes | None = None
) -> bytes:
    """Encode the reply for an error.

    `reasons` holds the encoded reasons and items of a cancelled transaction. Without it, the reasons are taken from
    `error` and have no items. Outside a transaction, the protocol can neither request nor return the item of a failed
    condition.
    """
    codes = _error_codes(error, user_agent=user_agent, is_write=is_write)
    # The Python client retries status 500 regardless of the codes, and could then apply an update twice.
    hides_status = error.status == 500 and codes[0] == _DO_NOT_RETRY
    details = [request_id, error.code, None if hides_status else error.status]
    if _REASONS not in error.members:
        return encode_sequence([codes, error.message, details])
    if reasons is None:
        fields = [field for reason in _reasons(error) for field in (reason["Code"], reason.get("Message"), None)]
        reasons = cbor2.dumps(fields)
    return b"".join((encode_sequence([codes, error.message]), _ARRAY_OF_FOUR, encode_sequence(details), reasons))


def unknown_method_reply(error: UnknownMethodError) -> bytes:
    """The last reply on a connection whose client called an unknown method."""
    return encode_sequence([(_CLIENT_FAULT, *_NOT_IMPLEMENTED), str(error), [None, "UnknownOperationException", 400]])


def _error_codes(error: DynamoError, *, user_agent: str, is_write: bool) -> tuple[int, ...]:
    if error.code in _AUTHENTICATION_ERRORS:
        return _AUTHENTICATE_AGAIN
    # The Go client reports an unknown path as "Unknown", but keeps the name of an error with only a first code.
    path = _CODES.get(error.code, () if user_agent.startswith(GO_USER_AGENT) else _OTHER_ERROR)
    if error.code in THROTTLING_CODES:
        return (_CLIENT_FAULT, *path)
    if error.status == 503 or error.code in _TRANSIENT_ERRORS or (error.status >= 500 and not is_write):
        return (_RETRY, *path)
    # Python retries every first code except 3, and JavaScript every one except 4.
    return (_DO_NOT_RETRY if user_agent.startswith(PYTHON_USER_AGENT) else _CLIENT_FAULT, *path)


def _reasons(error: DynamoError) -> list[dict[str, Any]]:
    reasons: list[dict[str, Any]] = orjson.loads(error.members.get(_REASONS, b"[]"))
    return reasons
