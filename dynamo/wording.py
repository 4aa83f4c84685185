"""Validation messages that depend on the operation.

DynamoDB replaced its request validation during 2026, one operation at a time. Code that all operations share raises the
older message; the operations in `_PREFIXES` pass their request errors through `reworded`.
"""

from typing import Final

from dynamo.errors import DynamoError, validation

ONE_ERROR: Final = "1 validation error detected: "

_PREFIXES: Final = {
    **dict.fromkeys((b"PutItem", b"UpdateItem", b"DeleteItem"), ONE_ERROR),
    **dict.fromkeys((b"GetItem", b"BatchGetItem", b"Query", b"Scan", b"TransactGetItems", b"TransactWriteItems"), ""),
}


class TwoWordings(DynamoError):
    """A ValidationException with two messages: `message` is the older one, and `newer` is the one used since 2026.

    `newer` is None for errors that every operation still reports with the older message and without a prefix.
    """

    def __init__(self, older: str, newer: str | None) -> None:
        super().__init__("ValidationException", older)
        self.newer = newer


def newer_text(error: DynamoError) -> str | None:
    """Return the message that DynamoDB has used for an error since 2026, or None if it still uses the older one."""
    return error.newer if isinstance(error, TwoWordings) else error.message


def reworded(error: DynamoError, target: bytes) -> DynamoError:
    """Reword an error in a request's values or expressions for the operation with the X-Amz-Target `target`.

    Do not use this for errors that depend on the table, the item or the item's size. DynamoDB never prefixes those.
    """
    prefix, text = _PREFIXES.get(target.rpartition(b".")[2]), newer_text(error)
    if prefix is None or text is None or error.code != "ValidationException":
        return error
    return validation(prefix + text)
