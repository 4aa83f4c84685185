"""A client for the conformance suite that sends the ten data operations through DAX, and the others over HTTP.

Used when pytest runs with `--dax-endpoint`. Like the rest of the suite, it is independent of Trizone's code.
"""

import threading
from collections import Counter
from copy import deepcopy
from decimal import Decimal
from functools import partial
from typing import Any, NoReturn

from amazondax.DaxError import DaxServiceError

READS = ("get_item", "batch_get_item", "query", "scan", "transact_get_items")
WRITES = ("put_item", "update_item", "delete_item", "batch_write_item", "transact_write_items")


class ThroughDax:
    """Has the methods of a boto3 DynamoDB client, and counts the outcomes of the requests for DAX."""

    def __init__(self, dax: Any, http: Any) -> None:
        self._dax = dax
        self._http = http
        self.counts: Counter[str] = Counter()

    def __getattr__(self, name: str) -> Any:
        return partial(self._call, name) if name in READS + WRITES else getattr(self._http, name)

    def _call(self, operation: str, /, **request: Any) -> Any:
        try:
            response = self._send(operation, request)
        except DaxServiceError as error:
            self.counts["refused by the server"] += 1
            raise self._as_boto3_error(error, request) from None
        except OSError:
            raise
        except Exception as error:
            self._confirm_refusal(operation, request, error)
        self.counts["successful"] += 1
        if operation == "get_item" and request.get("ConsistentRead") and "ReturnConsumedCapacity" not in request:
            self._compare_with_cache(request, response)
        return response

    def _send(self, operation: str, request: dict[str, Any]) -> Any:
        # The DAX client modifies its arguments. It makes its own copy only for transactions.
        arguments = request if "TransactItems" in request else deepcopy(request)
        response = getattr(self._dax, operation)(**arguments)
        _write_out_fractions(response)
        return response

    def _confirm_refusal(self, operation: str, request: dict[str, Any], error: Exception) -> NoReturn:
        """The DAX client refused a request with its own error. It must be invalid, so raise the error from HTTP."""
        self.counts["refused by the client"] += 1
        getattr(self._http, operation)(**request)
        raise AssertionError(f"the DAX client failed on a valid request: {error!r}") from error

    def _compare_with_cache(self, request: dict[str, Any], response: dict[str, Any]) -> None:
        """The suite verifies writes with strong reads, which bypass the cache. The cache must have the same item."""
        # In other threads, a concurrent write may come between the two reads.
        if threading.current_thread() is threading.main_thread():
            self.counts["compared with the cache"] += 1
            cached = self._send("get_item", request | {"ConsistentRead": False})
            assert cached.get("Item") == response.get("Item"), "the cache differs from the table"

    def _as_boto3_error(self, error: DaxServiceError, request: dict[str, Any]) -> Exception:
        response = deepcopy(error.response)
        # The client leaves cancellation reasons as a flat list of code, message and encoded item.
        if flat := error.cancellation_reasons:
            response["CancellationReasons"] = [
                {"Code": code} | ({"Message": text} if text else {})
                for code, text in zip(flat[::3], flat[1::3], strict=True)
            ]
        # The client replaces placeholders by numbers, so the server cannot name them.
        if len(placeholders := list(request.get("ExpressionAttributeValues", ()))) == 1:
            message = response["Error"]["Message"]
            response["Error"]["Message"] = message.replace("for key :0", f"for key {placeholders[0]}")
        kind = self._http.exceptions.from_code(response["Error"].get("Code"))
        return kind(response, error.operation_name)


def _write_out_fractions(part: Any) -> None:
    """The client prints small numbers as Python does: 0.0000001 becomes 1E-7."""
    if isinstance(part, dict) and isinstance(part.get("N"), str):
        if "E-" in part["N"]:
            part["N"] = format(Decimal(part["N"]), "f")
    elif isinstance(part, dict | list):
        for inner in part.values() if isinstance(part, dict) else part:
            _write_out_fractions(inner)
