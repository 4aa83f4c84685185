"""How transactions answer when they do not succeed.

Called by the operations of transactions. Invariant: a reason for each action in the order of the client's, `None` for
those that nothing was wrong with; SDKs repeat what is in progress, and nothing that was cancelled.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

import orjson

from dynamo.errors import (
    HISTORY_FULL,
    DynamoError,
    idempotent_parameter_mismatch,
    resource_not_found,
    transaction_canceled,
    transaction_in_progress,
    validation,
)
from dynamo.partiql.error_texts import DUPLICATE_ITEM
from router.operations.call import Call, Services
from router.operations.items import failure_error
from router.transactions.outcome import Ending, TransactionOutcome
from wire import data_pb2

Reason = dict[str, Any]

NO_REASON: Final[Reason] = {"Code": "None"}
_REASONS: Final[dict[int, Reason]] = {
    data_pb2.CONDITION_FAILED: {"Code": "ConditionalCheckFailed", "Message": "The conditional request failed"},
    data_pb2.TRANSACTION_CONFLICT: {"Code": "TransactionConflict", "Message": "Transaction is ongoing for the item"},
    data_pb2.COLLECTION_TOO_LARGE: {"Code": "ItemCollectionSizeLimitExceeded", "Message": "Collection size exceeded"},
    data_pb2.HISTORY_FULL: {"Code": "ThrottlingError", "Message": HISTORY_FULL},
}
_DUPLICATE: Final[Reason] = {"Code": "DuplicateItem", "Message": DUPLICATE_ITEM}
# Of an empty value for a key, wherever it is found.
_EMPTY_KEY: Final = "One or more parameter values are not valid."
# What the service sees before it looks at tables.
_WHOLE_REQUEST_ERRORS: Final = (_EMPTY_KEY, "Item size has exceeded ", "Nesting Levels have exceeded ")


def fails_whole_request(error: DynamoError) -> bool:
    """Whether what is wrong with one action is the error of the whole request, and no reason to cancel it."""
    return error.code != "ValidationException" or error.message.startswith(_WHOLE_REQUEST_ERRORS)


def reason_of(error: DynamoError) -> Reason:
    """The reason for what the single operation would have been refused with."""
    code = "ResourceNotFound" if error.code == "ResourceNotFoundException" else "ValidationError"
    return {"Code": code, "Message": error.message}


def fail(
    services: Services, call: Call, outcome: TransactionOutcome, actions: int, inserts: Collection[int] = ()
) -> None:
    """Answer a transaction of so many actions that was neither committed nor repeated.

    `inserts` are the places of those whose failed condition means that there is such an item.
    """
    results = outcome.results.values()
    if outcome.failure is not None:
        call.fail(failure_error(outcome.failure))
    elif outcome.ending is Ending.IN_PROGRESS:
        call.fail(transaction_in_progress())
    elif outcome.ending is Ending.MISMATCH:
        call.fail(idempotent_parameter_mismatch())
    elif any(result.status == data_pb2.TABLE_GONE for result in results):
        if call.catalog_confirmed:
            call.fail(resource_not_found())
        else:
            # Nothing happened; the name may belong to a newer table by now.
            services.retry(call)
    else:
        for result in results:
            if result.status == data_pb2.VALIDATION_FAILED and result.message.startswith(_EMPTY_KEY):
                call.fail(validation(result.message))
                return
        reasons = [_reason(outcome.results.get(position), is_insert=position in inserts) for position in range(actions)]
        call.fail(transaction_canceled(reasons))


def _reason(result: data_pb2.Result | None, *, is_insert: bool) -> Reason:
    if result is None or result.status == data_pb2.OK:
        return NO_REASON
    if result.status == data_pb2.VALIDATION_FAILED:
        return reason_of(validation(result.message))
    if result.status == data_pb2.THROTTLED:
        throttled: Reason = orjson.loads(result.item)
        return throttled
    if result.status == data_pb2.CONDITION_FAILED:
        if is_insert:
            return _DUPLICATE
        if result.item:
            return _REASONS[result.status] | {"Item": orjson.loads(result.item)}
    return _REASONS[result.status]
