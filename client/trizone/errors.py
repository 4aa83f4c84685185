"""The exceptions that the client raises.

DynamoDB's errors have the same names as in DynamoDB. The class indicates whether a write may have been applied: only
OutcomeUnknown leaves that open.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple


class TrizoneError(Exception):
    """Base class of all errors in this module."""


class NoRouter(TrizoneError):
    """The call could not be sent to any router before the timeout. It had no effect."""


class ForkedProcess(TrizoneError):
    """This process was forked from one that had opened a client. The call had no effect."""


class DeadlineExceeded(TrizoneError):
    """A read received no response before the timeout, or a wait for a table or stream timed out."""


class OutcomeUnknown(TrizoneError):
    """The outcome of a write is unknown. It may have been applied, may still be applied, or may never be."""


class TlsError(TrizoneError):
    """No TLS connection can be established, for example because a certificate is invalid. The call had no effect."""


class ServiceError(TrizoneError):
    """An error returned by the cluster. `code` is the error's name, and `members` holds its additional fields."""

    def __init__(self, message: str, *, code: str = "", status: int = 400, members: Mapping[str, Any] | None = None):
        super().__init__(message)
        self.code = code or type(self).__name__
        self.message = message
        self.status = status
        self.members: Mapping[str, Any] = members or {}

    def __str__(self) -> str:
        return f"{self.code}: {self.message}" if self.message else self.code


class ConditionalCheckFailedException(ServiceError):
    """The condition of a write was false. `item` is the existing item, if the request asked for it."""

    @property
    def item(self) -> dict[str, Any] | None:
        """The existing item as plain Python values, or None."""
        from trizone.values import decode_item

        encoded = self.members.get("Item")
        return decode_item(encoded) if encoded is not None else None


class ResourceNotFoundException(ServiceError):
    """The table, index or other resource does not exist."""


class ResourceInUseException(ServiceError):
    """The table already exists or is being modified."""


class ThrottlingReason(NamedTuple):
    """A limit that a request exceeded, such as `TableWriteKeyRangeThroughputExceeded`, and the table or index ARN."""

    reason: str
    resource: str


class ThrottlingError(ServiceError):
    """Base class of the three throttling errors. The request had no effect."""

    @property
    def reasons(self) -> list[ThrottlingReason]:
        """The limits that the request exceeded. Empty if the cause was not the capacity of a table or index."""
        # DynamoDB spells this member differently in ThrottlingException.
        listed = self.members.get("ThrottlingReasons") or self.members.get("throttlingReasons") or ()
        return [ThrottlingReason(one.get("reason", ""), one.get("resource", "")) for one in listed]


class ThrottlingException(ThrottlingError):
    """An on-demand table exceeded a limit, the cluster is overloaded, or there is no space for a stream record."""


class ProvisionedThroughputExceededException(ThrottlingError):
    """A provisioned table or one of its global indexes exceeded a limit."""


class RequestLimitExceeded(ThrottlingError):
    """The account's throughput quota for a table was exceeded."""


class ServiceUnavailable(ServiceError):
    """No leader or quorum was available in time. The request had no effect."""


class InternalServerError(ServiceError):
    """The cluster could not determine the outcome of the request."""


class ValidationException(ServiceError):
    """The request is invalid."""


class RequestEntityTooLargeException(ServiceError):
    """The request exceeds the router's size limit and was not sent."""


class SerializationException(ServiceError):
    """A field of the request has the wrong type."""


class UnknownOperationException(ServiceError):
    """The operation does not exist or is not implemented."""


class AccessDeniedException(ServiceError):
    """The caller is not allowed to perform this operation."""


class AuthenticationError(ServiceError):
    """The credentials were refused or could not be obtained. The call had no effect."""


class MissingAuthenticationTokenException(AuthenticationError):
    """The cluster requires credentials, and the client sent none."""


class IncompleteSignatureException(AuthenticationError):
    """The signature is malformed, for example because the access key id contains a slash or a comma."""


class UnrecognizedClientException(AuthenticationError):
    """The access key or the session token is unknown."""


class InvalidSignatureException(AuthenticationError):
    """The secret key is wrong, or this machine's clock is off by more than 15 minutes."""


class ExpiredTokenException(AuthenticationError):
    """The temporary credentials have expired."""


class ItemCollectionSizeLimitExceededException(ServiceError):
    """The write would make an item collection of a table with local indexes exceed 10 GB."""


class LimitExceededException(ServiceError):
    """There are too many tables, or too many concurrent table operations."""


class DuplicateItemException(ServiceError):
    """A PartiQL INSERT specified an item that already exists."""


class TrimmedDataAccessException(ServiceError):
    """Stream records were deleted before they were read."""


class ExpiredIteratorException(ServiceError):
    """The shard iterator is older than 15 minutes. `changes` renews its iterators automatically."""


class CancellationReason(NamedTuple):
    """The result of one action in a cancelled transaction. `item` is the existing item if a condition failed."""

    code: str | None
    message: str
    item: dict[str, Any] | None


class TransactionCanceledException(ServiceError):
    """The whole transaction was cancelled. `reasons` gives the cause for each action, in order."""

    @property
    def reasons(self) -> list[CancellationReason]:
        """One reason per action. The code is None for actions that did not cause the cancellation."""
        from trizone.values import decode_item

        return [
            CancellationReason(
                code=None if reason["Code"] == "None" else reason["Code"],
                message=reason.get("Message", ""),
                item=decode_item(reason["Item"]) if "Item" in reason else None,
            )
            for reason in self.members.get("CancellationReasons", ())
        ]


class TransactionConflictException(ServiceError):
    """Another transaction has locked the item."""


class ReplicatedWriteConflictException(ServiceError):
    """Another region of a strongly consistent global table is writing to the same item."""


class TransactionInProgressException(ServiceError):
    """A transaction with this token is still in progress."""


class IdempotentParameterMismatchException(ServiceError):
    """The token was already used for a different transaction."""


def error_of(code: str, message: str, status: int, members: Mapping[str, Any]) -> ServiceError:
    """Build the exception for an error code, or a plain ServiceError if the code has no class here."""
    kind = globals().get(code)
    if not (isinstance(kind, type) and issubclass(kind, ServiceError)):
        kind = ServiceError
    return kind(message, code=code, status=status, members=members)
