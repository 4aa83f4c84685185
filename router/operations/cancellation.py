"""Builds the error response for a transaction that did not succeed.

A cancellation has one reason per action, in request order, with the code `None` for actions that did not fail. SDKs
retry a transaction that is in progress, but not one that was cancelled.
"""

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
# The start of the error message for an empty key value, whether the router or a node detects it.
_EMPTY_KEY: Final = "One or more parameter values are not valid."
# Errors that DynamoDB detects before it looks up any table.
_WHOLE_REQUEST_ERRORS: Final = (_EMPTY_KEY, "Item size has exceeded ", "Nesting Levels have exceeded ")


def fails_whole_request(error: DynamoError) -> bool:
    """Whether an action's error is returned as the request's error, rather than as a cancellation reason."""
    return error.code != "ValidationException" or error.message.startswith(_WHOLE_REQUEST_ERRORS)


def reason_of(error: DynamoError) -> Reason:
    """Convert the error of the equivalent single-item operation into a cancellation reason."""
    code = "ResourceNotFound" if error.code == "ResourceNotFoundException" else "ValidationError"
    return {"Code": code, "Message": error.message}


def fail(
    services: Services, call: Call, outcome: TransactionOutcome, actions: int, inserts: Collection[int] = ()
) -> None:
    """Fail or retry a call whose transaction ended as anything but COMMITTED or REPEATED.

    `actions` is the number of actions. `inserts` has the positions of the PartiQL INSERTs, whose failed condition is
    reported as DuplicateItem.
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
            # Nothing was written, and the name may now belong to a newer table.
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
