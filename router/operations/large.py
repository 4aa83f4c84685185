"""Requests of many thousand values: judged and read in threads, so that nobody else waits for them.

Asked by router.operations.registry for every body of some size. Invariants: what cannot be legal is refused by
counting, before it is read; one such request is read at a time; its operation touches the router on the event loop
only.
"""

from __future__ import annotations

import asyncio
import gc
import re
from collections.abc import Callable
from functools import partial
from typing import Final

from dynamo.errors import DynamoError, internal_server_error, service_unavailable, validation
from dynamo.limits import EXPRESSION_SUBSTITUTIONS_BYTES_MAX, ITEM_BYTES_MAX, TRANSACTION_BYTES_MAX
from router import limits
from router.operations.call import Call, ClientWrite, Counts, CountsPort
from router.routing.pending import Pending
from router.routing.port import SubmitPort
from runtime.logs import get_logger
from runtime.offload import Offload
from topology.catalog.tables import TableInfo

log = get_logger()

_PIECE_BYTES: Final = 64 * 1024
_RELEASED_AT_ONCE: Final = 1_000
# Braces and commas of a request around its items, keys and expressions.
_FRAME_MARKS: Final = 8 * 1024
_ITEM_MARKS: Final = ITEM_BYTES_MAX + _FRAME_MARKS
_ALL_MARKS: Final = _ITEM_MARKS + EXPRESSION_SUBSTITUTIONS_BYTES_MAX
# Items, keys and values of up to 100 actions together.
_TRANSACTION_MARKS: Final = TRANSACTION_BYTES_MAX + 100 * _FRAME_MARKS
# For operations with items, keys or expressions: the marks of one part of a request, and the member that each part
# begins with when there may be several.
_PARTS: Final = {
    b"BatchExecuteStatement": (_ALL_MARKS, b'"Statement"'),
    b"BatchGetItem": (_ITEM_MARKS, b""),
    b"BatchWriteItem": (_ITEM_MARKS, b'"PutRequest"'),
    b"DeleteItem": (_ALL_MARKS, b""),
    b"ExecuteStatement": (_ALL_MARKS, b""),
    b"ExecuteTransaction": (_ALL_MARKS, b'"Statement"'),
    b"GetItem": (_ITEM_MARKS, b""),
    b"PutItem": (_ITEM_MARKS, b""),
    b"Query": (_ALL_MARKS, b""),
    b"Scan": (_ALL_MARKS, b""),
    b"TransactGetItems": (_ITEM_MARKS, b""),
    b"TransactWriteItems": (_TRANSACTION_MARKS, b""),
    b"UpdateItem": (_ALL_MARKS, b""),
}
# How long a byte of a text may be in a body: `\u0041`.
_ESCAPED_BYTES_MAX: Final = 6
# What a PutItem may have beside its item.
_CONDITION_VALUES: Final = (b'"ExpressionAttributeValues"', b'"Expected"')
# The texts that are parsed, for operations that can have one or two for each of a hundred items.
_EXPRESSION: Final = re.compile(rb'Expression"\s*+:\s*+"([^"\\]*+(?:\\.[^"\\]*+)*+)')
_STATEMENT: Final = re.compile(rb'"Statement"\s*+:\s*+"([^"\\]*+(?:\\.[^"\\]*+)*+)')
_TEXTS: Final = {
    b"BatchExecuteStatement": _STATEMENT,
    b"BatchGetItem": _EXPRESSION,
    b"ExecuteTransaction": _STATEMENT,
    b"TransactGetItems": _EXPRESSION,
    b"TransactWriteItems": _EXPRESSION,
}
# Marks that are looked for one by one in a piece of a body before all of the piece are counted.
_FOUND_MAX: Final = 16


def _has_more_marks(body: bytes, marks_max: int, begin: int = 0, end: int | None = None) -> bool:
    """Whether this part of a body has values of more than `marks_max` bytes; looks no further than it must.

    Counted is what stands for one byte at least, by the rule for item sizes: a brace for a value, a character of a text
    or a level; `"N"` for a digit or a name; commas and brackets likewise.
    """
    end = len(body) if end is None else end
    braces = commas = brackets = 0
    for at in range(begin, end, _PIECE_BYTES):
        until = min(at + _PIECE_BYTES, end)
        braces += body.count(b"{", at, until) + body.count(b'"N"', at, until)
        commas += body.count(b",", at, until)
        brackets += body.count(b"[", at, until)
        if max(braces, commas, brackets) > marks_max:
            return True
    return False


def is_large(body: bytes) -> bool:
    """Whether reading it would hold the event loop up. A text of megabytes would not."""
    return len(body) > limits.LIGHT_BODY_BYTES_MAX and any(_is_frequent(mark, body) for mark in (b"{", b",", b"["))


def has_much_to_parse(target: bytes, body: bytes) -> bool:
    """Whether parsing its expressions or statements would hold the event loop up. Equal texts are parsed once."""
    pattern = _TEXTS.get(target.rpartition(b".")[2])
    return pattern is not None and sum(map(len, set(pattern.findall(body)))) > limits.LIGHT_TEXTS_BYTES_MAX


def _is_frequent(mark: bytes, body: bytes) -> bool:
    """Whether a body has more of a mark than LIGHT_BODY_VALUES_MAX.

    Where there are few, `find` goes through a body ten times as fast as `count`; where there are many, it is as much
    slower.
    """
    marks = 0
    for begin in range(0, len(body), _PIECE_BYTES):
        end, at = begin + _PIECE_BYTES, begin - 1
        for found in range(_FOUND_MAX):
            at = body.find(mark, at + 1, end)
            if at < 0:
                marks += found
                break
        else:
            marks += body.count(mark, begin, end)
        if marks > limits.LIGHT_BODY_VALUES_MAX:
            return True
    return False


def too_large() -> DynamoError:
    """The refusal of what cannot be an item."""
    return validation("Item size has exceeded the maximum allowed size")


def has_long_text(target: bytes, body: bytes) -> bool:
    """Whether a body has a text that is longer than any legal one: read, it would hold the event loop up."""
    operation = target.rpartition(b".")[2]
    bytes_max, _ = _PARTS.get(operation, (_ALL_MARKS, b""))
    if not _has_string_longer_than(body, bytes_max * _ESCAPED_BYTES_MAX):
        return False
    if operation == b"PutItem" and _has_condition_values(body):
        return _has_string_longer_than(body, _ALL_MARKS * _ESCAPED_BYTES_MAX)
    return True


def _has_string_longer_than(body: bytes, size: int) -> bool:
    begin = 0
    while begin + size <= len(body):
        # From the end: most of a body is never looked at.
        quote = body.rfind(b'"', begin, begin + size)
        if quote < 0:
            # Blanks between two texts are legal, however many; before them may be a few braces.
            return not body[begin + size // 2 : begin + size].isspace()
        begin = quote + 1
    return False


def check_size(target: bytes, body: bytes) -> None:
    """Refuse what has more values than any legal request. Raises ValidationException."""
    operation = target.rpartition(b".")[2]
    if operation not in _PARTS:
        raise validation("The request has more values than this operation accepts")
    marks_max, divider = _PARTS[operation]
    begin = 0
    while begin < len(body):
        # An item lies between two dividers; one within an item makes the parts smaller, never an item larger.
        end = body.find(divider, begin + 1) if divider else -1
        end = len(body) if end < 0 else end
        if _has_more_marks(body, marks_max, begin, end) and not (
            operation == b"PutItem" and _has_condition_values(body) and not _has_more_marks(body, _ALL_MARKS)
        ):
            raise too_large()
        begin = end


def _has_condition_values(body: bytes) -> bool:
    overlap = max(map(len, _CONDITION_VALUES))
    return any(
        body.find(name, at, at + _PIECE_BYTES + overlap) >= 0
        for at in range(0, len(body), _PIECE_BYTES)
        for name in _CONDITION_VALUES
    )


def release(value: object) -> None:
    """Empty the long lists of a request that nobody needs any more, piece by piece.

    To free a million values at once takes a tenth of a second, in which no other thread runs.
    """
    waiting = [value]
    while waiting:
        one = waiting.pop()
        if isinstance(one, dict):
            waiting += one.values()
        elif isinstance(one, list):
            if len(one) <= _RELEASED_AT_ONCE:
                waiting += one
            while len(one) > _RELEASED_AT_ONCE:
                del one[-_RELEASED_AT_ONCE:]


class _LargeCall:
    """A call as its operation sees it in the thread: it is answered on the event loop."""

    __slots__ = ("_call", "_on_loop", "body", "caller", "catalog_confirmed", "subject", "target")

    def __init__(self, call: Call, on_loop: Callable[[Callable[[], None]], None]) -> None:
        self._call = call
        self._on_loop = on_loop
        self.body = call.body
        self.caller = call.caller
        self.subject = call.subject
        self.target = call.target
        self.catalog_confirmed = call.catalog_confirmed

    @property
    def metric(self) -> int:
        return self._call.metric

    @metric.setter
    def metric(self, metric: int) -> None:
        self._call.metric = metric

    @property
    def client_write(self) -> ClientWrite | None:
        return self._call.client_write

    @property
    def region(self) -> str:
        return self._call.region

    @property
    def host(self) -> str:
        return self._call.host

    def succeed(self, body: bytes) -> None:
        self._on_loop(partial(self._call.succeed, body))

    def fail(self, error: DynamoError) -> None:
        self._on_loop(partial(self._call.fail, error))


class LargeCalls:
    """Runs such calls. `counting` and `reading` are threads of its own: a refusal does not wait for a long read."""

    def __init__(self, counting: Offload, reading: Offload) -> None:
        self._counting = counting
        self._reading = reading
        # What the operation in the thread wants done on the loop, in order.
        self._effects: list[Callable[[], None]] = []

    @staticmethod
    def on_threads(loop: asyncio.AbstractEventLoop) -> LargeCalls:
        """With threads that start on first use."""
        return LargeCalls(
            counting=Offload(loop, "bodies-counted", waiting_max=limits.LARGE_CALLS_WAITING_MAX),
            reading=Offload(loop, "bodies-read", waiting_max=limits.LARGE_CALLS_WAITING_MAX),
        )

    @property
    def is_here(self) -> bool:
        """Whether the caller runs in the thread that reads."""
        return self._reading.is_current_thread

    def port(self, port: SubmitPort) -> SubmitPort:
        """The dispatcher for operations that run in the thread."""
        return _ThreadPort(port, self.on_loop)

    def counts(self, counts: CountsPort) -> CountsPort:
        """The same of the counts of tables."""
        return _ThreadCounts(counts, self.on_loop)

    def deferred(self, function: Callable[..., None]) -> Callable[..., None]:
        """The same of a function of the router."""
        return lambda *arguments: self.on_loop(partial(function, *arguments))

    def on_loop(self, effect: Callable[[], None]) -> None:
        """Do it now on the event loop, or after the work that runs in the thread."""
        if self.is_here:
            self._effects.append(effect)
        else:
            effect()

    def discard_effects(self) -> None:
        """Undo the work that is running in the thread: nothing of it has reached the event loop yet."""
        self._effects.clear()

    def submit(self, call: Call, dispatch: Callable[[Call], None]) -> None:
        """Refuse a call, or `dispatch` it in the thread; it is answered in any case."""

        def size_checked(refusal: Exception | None) -> None:
            if refusal is not None:
                self._refuse(call, refusal)
            else:
                inner = _LargeCall(call, self.on_loop)
                self.run(inner, partial(dispatch, inner))

        if not self._counting.run(partial(check_size, call.target, call.body), size_checked):
            call.fail(service_unavailable())

    def run(self, call: Call, work: Callable[[], None], *, may_refuse: bool = True) -> None:
        """Do `work` for `call` in the thread, then on the loop what came of it.

        A full queue gives a 503, which promises that nothing was written. After a write, pass `may_refuse=False`.
        """

        def do() -> list[Callable[[], None]]:
            # The collector would go through the million values again and again, and hold all threads up.
            gc.disable()
            try:
                work()
            finally:
                gc.enable()
            effects, self._effects = self._effects, []
            return effects

        def done(effects: list[Callable[[], None]] | Exception) -> None:
            if isinstance(effects, Exception):
                self._refuse(call, effects)
                return
            for effect in effects:
                try:
                    effect()
                except Exception as error:
                    self._refuse(call, error)

        if not self._reading.run(do, done, may_refuse=may_refuse):
            call.fail(service_unavailable())

    def _refuse(self, call: Call, error: Exception) -> None:
        if not isinstance(error, DynamoError):
            log.error("large_call_failed", exc_info=error)
            error = internal_server_error()
        call.fail(error)

    def close(self) -> None:
        """Wait for what is under way."""
        self._counting.close()
        self._reading.close()


class _ThreadPort:
    """The dispatcher, as operations in the thread see it."""

    def __init__(self, port: SubmitPort, on_loop: Callable[[Callable[[], None]], None]) -> None:
        self._port = port
        self._on_loop = on_loop

    def new_deadline_s(self) -> float:
        """The deadline of an operation that begins now."""
        return self._port.new_deadline_s()

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        """Run `callback` on the loop once after a delay."""
        self._on_loop(partial(self._port.call_later, delay_ms, callback))

    def submit(self, pending: Pending) -> None:
        """Route an operation once the loop has it."""
        self._on_loop(partial(self._port.submit, pending))


class _ThreadCounts:
    """The counts of tables, as operations in the thread see them."""

    def __init__(self, counts: CountsPort, on_loop: Callable[[Callable[[], None]], None]) -> None:
        self._counts = counts
        self._on_loop = on_loop

    def known(self, table_id: int) -> Counts:
        """The last count: replaced and never changed, so any thread may read it."""
        return self._counts.known(table_id)

    def refresh(self, table: TableInfo, callback: Callable[[Counts], None]) -> None:
        """Ask once the loop has it."""
        self._on_loop(partial(self._counts.refresh, table, callback))
