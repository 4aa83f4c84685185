"""Keeps expensive writes from blocking the event loop, where they would delay heartbeats and cause elections.

Handlers use the Evaluator for all work whose cost depends on client data: expressions and index changes. Cheap work
runs inline. Other work raises Deferred, and the partition evaluates nothing else until the operation is retried. The
retry comes in the next turn if only this turn's budget ran out, or else when a thread has done the work. Results are
cached between attempts, so each attempt gets further.

Invariant: the thread runs only pure functions, and a result is used only for the inputs that it was computed from.
"""

from collections.abc import Callable, Hashable, Sequence
from functools import partial
from typing import Any, Final

from dynamo.indexes import IndexDefinition
from node.base.interfaces import Compute
from node.evaluation.cost import INLINE_WORK_MAX, expression_work, json_work
from node.evaluation.writes import Decision, decide_write
from node.indexing.changes import Changes, changes_of_records
from wire import data_pb2

# Inputs up to this size run inline without a cost estimate. Even a transaction with 100 such inputs is fast.
_TRIVIAL_BYTES_MAX: Final = 512


class Deferred(Exception):
    """The operation must be evaluated again later. Nothing has been added to the log entry for it."""


class Evaluator:
    def __init__(self, newest: Callable[[bytes], bytes | None], compute: Compute, resume: Callable[[], None]) -> None:
        """`resume` is called when a deferred operation can be evaluated again."""
        self._newest = newest
        self._compute = compute
        self._resume = resume
        self._work_left = INLINE_WORK_MAX
        self._is_closed = False
        # Cached reads and results of the current operation, keyed by their inputs.
        self.known: dict[Hashable, Any] = {}
        self._deferred: tuple[Hashable, Callable[[], object]] | None = None

    def begin_turn(self) -> None:
        """Reset the budget for inline work."""
        self._work_left = INLINE_WORK_MAX

    def close(self) -> None:
        """Discard any result that a thread delivers from now on, because the leadership has ended."""
        self._is_closed = True

    def newest(self, key: bytes) -> bytes | None:
        """Return the latest record at a logical key, cached so that a deferred operation reads it only once."""
        if key not in self.known:
            self.known[key] = self._newest(key)
        record: bytes | None = self.known[key]
        return record

    def decide(
        self, operation: data_pb2.Operation, old: bytes | None, indexes: Sequence[IndexDefinition] = ()
    ) -> Decision:
        """Run node.evaluation.writes.decide_write within the budget. Raises Deferred."""
        expressions, record = operation.expressions, old or b""
        is_decoded = bool(expressions) or operation.kind in (data_pb2.UPDATE, data_pb2.EXPIRE)
        if not is_decoded or len(expressions) + len(record) <= _TRIVIAL_BYTES_MAX:
            return decide_write(operation, old, indexes)
        inputs = (operation.id, operation.table_id, operation.key, old, _ids(indexes))
        work = 0
        if inputs not in self.known:
            work, passes = expression_work(expressions)
            work += passes * json_work(record)
        # Return a copy, because handlers modify the decision and a later attempt reuses the cached one.
        return self._result(inputs, work, partial(decide_write, operation, old, tuple(indexes))).copy()

    def changes(self, indexes: Sequence[IndexDefinition], key: bytes, old: bytes | None, new: bytes | None) -> Changes:
        """Run node.indexing.changes.changes_of_records within the budget. Raises Deferred."""
        if len(old or b"") + len(new or b"") <= _TRIVIAL_BYTES_MAX:
            return changes_of_records(indexes, key, old, new)
        inputs = (key, old, new, _ids(indexes))
        work = 0 if inputs in self.known else len(indexes) * (json_work(old or b"") + json_work(new or b""))
        return self._result(inputs, work, partial(changes_of_records, tuple(indexes), key, old, new))

    def _result[T](self, inputs: Hashable, work: int, function: Callable[[], T]) -> T:
        if inputs not in self.known:
            if work > self._work_left:
                self._deferred = (inputs, function) if work > INLINE_WORK_MAX else None
                raise Deferred
            self._work_left -= work
            self.known[inputs] = function()
        result: T | Exception = self.known[inputs]
        if isinstance(result, Exception):
            raise result
        return result

    def start(self) -> None:
        """After Deferred, start the pending work in a thread, or resume at once if a new turn's budget suffices."""
        deferred, self._deferred = self._deferred, None
        if deferred is None:
            self._resume()
        else:
            self._compute(deferred[1], partial(self._computed, deferred[0]))

    def _computed(self, inputs: Hashable, result: object) -> None:
        if not self._is_closed:
            self.known[inputs] = result
            self._resume()


def _ids(indexes: Sequence[IndexDefinition]) -> tuple[int, ...]:
    return tuple([index.index_id for index in indexes])
