"""Checks and parses requests with many thousands of values on threads, so that they do not block other requests.

A request that is too large to be valid is rejected by counting its JSON delimiters ("marks"), before it is parsed. Only
one large request is parsed at a time. Its operation changes router state only on the event loop.
"""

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
# An allowance for the braces and commas that surround a request's items, keys and expressions.
_FRAME_MARKS: Final = 8 * 1024
_ITEM_MARKS: Final = ITEM_BYTES_MAX + _FRAME_MARKS
_ALL_MARKS: Final = _ITEM_MARKS + EXPRESSION_SUBSTITUTIONS_BYTES_MAX
# Covers the items, keys and values of up to 100 actions together.
_TRANSACTION_MARKS: Final = TRANSACTION_BYTES_MAX + 100 * _FRAME_MARKS
# Operation -> (the most marks that one part of a request can have, the JSON member that starts each part). The member
# is empty if the whole request is one part. Only operations with items, keys or expressions are listed.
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
    b"SearchVectors": (_ALL_MARKS, b""),
    b"TransactGetItems": (_ITEM_MARKS, b""),
    b"TransactWriteItems": (_TRANSACTION_MARKS, b""),
    b"UpdateItem": (_ALL_MARKS, b""),
}
# The longest JSON encoding of one byte of a string, as in `\u0041`.
_ESCAPED_BYTES_MAX: Final = 6
# The members of a PutItem that can hold values in addition to the item.
_CONDITION_VALUES: Final = (b'"ExpressionAttributeValues"', b'"Expected"')
# Match the expressions or statements in a batch or transaction, which can have up to 200 of them.
_EXPRESSION: Final = re.compile(rb'Expression"\s*+:\s*+"([^"\\]*+(?:\\.[^"\\]*+)*+)')
_STATEMENT: Final = re.compile(rb'"Statement"\s*+:\s*+"([^"\\]*+(?:\\.[^"\\]*+)*+)')
_TEXTS: Final = {
    b"BatchExecuteStatement": _STATEMENT,
    b"BatchGetItem": _EXPRESSION,
    b"ExecuteTransaction": _STATEMENT,
    b"TransactGetItems": _EXPRESSION,
    b"TransactWriteItems": _EXPRESSION,
}
# The number of marks to locate with `find` in one piece of a body before switching to `count`.
_FOUND_MAX: Final = 16


def _has_more_marks(body: bytes, marks_max: int, begin: int = 0, end: int | None = None) -> bool:
    """Whether `body[begin:end]` has more than `marks_max` JSON delimiters ("marks") of one kind. Stops early.

    The kinds are commas, `[`, and `{` together with `"N"`. Each count is a lower bound on the size of the values,
    because every mark stands for at least one byte under DynamoDB's size rules. For example, `{` stands for a value, a
    nesting level or a character in a string, and `"N"` for a digit or a name.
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
    """Whether the body has so many values that parsing it would block the event loop. One huge string would not."""
    return len(body) > limits.LIGHT_BODY_BYTES_MAX and any(_is_frequent(mark, body) for mark in (b"{", b",", b"["))


def has_much_to_parse(target: bytes, body: bytes) -> bool:
    """Whether parsing the body's expressions or statements would block the event loop. Duplicates count once."""
    pattern = _TEXTS.get(target.rpartition(b".")[2])
    return pattern is not None and sum(map(len, set(pattern.findall(body)))) > limits.LIGHT_TEXTS_BYTES_MAX


def _is_frequent(mark: bytes, body: bytes) -> bool:
    """Whether `mark` occurs in `body` more than LIGHT_BODY_VALUES_MAX times.

    `find` is ten times faster than `count` if the mark is rare, and ten times slower if it is frequent.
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
    return validation("Item size has exceeded the maximum allowed size")


def has_long_text(target: bytes, body: bytes) -> bool:
    """Whether the body has a string longer than any valid one. Parsing such a string would block the event loop."""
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
        # Searching backwards skips most of the body.
        quote = body.rfind(b'"', begin, begin + size)
        if quote < 0:
            # Without a quote, this is a long string or whitespace. Skip the first half, which may hold a few braces.
            return not body[begin + size // 2 : begin + size].isspace()
        begin = quote + 1
    return False


def check_size(target: bytes, body: bytes) -> None:
    """Raise ValidationException if the body has more values than any valid request."""
    operation = target.rpartition(b".")[2]
    if operation not in _PARTS:
        raise validation("The request has more values than this operation accepts")
    marks_max, divider = _PARTS[operation]
    begin = 0
    while begin < len(body):
        # Each item is between two dividers. A divider inside an item splits it, which can only undercount its size.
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
    """Free the long lists of a finished request in small pieces.

    Freeing a million values at once takes a tenth of a second, during which no other thread can run.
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
    """Wraps a call whose operation runs on the parsing thread, so that its response is sent on the event loop."""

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
    """Runs large calls. Size checks have their own thread (`counting`), so a rejection never waits for parsing."""

    def __init__(self, counting: Offload, reading: Offload) -> None:
        self._counting = counting
        self._reading = reading
        # Callbacks that the work on the parsing thread has deferred to the event loop, in order.
        self._effects: list[Callable[[], None]] = []

    @staticmethod
    def on_threads(loop: asyncio.AbstractEventLoop) -> LargeCalls:
        """Create an instance whose threads start on first use."""
        return LargeCalls(
            counting=Offload(loop, "bodies-counted", waiting_max=limits.LARGE_CALLS_WAITING_MAX),
            reading=Offload(loop, "bodies-read", waiting_max=limits.LARGE_CALLS_WAITING_MAX),
        )

    @property
    def is_parsing_thread(self) -> bool:
        return self._reading.is_current_thread

    def port(self, port: SubmitPort) -> SubmitPort:
        """Wrap `port` for operations that run on the parsing thread."""
        return _ThreadPort(port, self.on_loop)

    def counts(self, counts: CountsPort) -> CountsPort:
        """Wrap `counts` for operations that run on the parsing thread."""
        return _ThreadCounts(counts, self.on_loop)

    def deferred(self, function: Callable[..., None]) -> Callable[..., None]:
        """Wrap `function` so that it always runs on the event loop."""
        return lambda *arguments: self.on_loop(partial(function, *arguments))

    def on_loop(self, effect: Callable[[], None]) -> None:
        """Run `effect` on the event loop: immediately if called there, otherwise after the thread's current work."""
        if self.is_parsing_thread:
            self._effects.append(effect)
        else:
            effect()

    def discard_effects(self) -> None:
        """Drop the effects of the thread's current work. None of them has reached the event loop yet."""
        self._effects.clear()

    def submit(self, call: Call, dispatch: Callable[[Call], None]) -> None:
        """Check a call's size, then reject it or `dispatch` it on the parsing thread. It always gets a response."""

        def size_checked(refusal: Exception | None) -> None:
            if refusal is not None:
                self._refuse(call, refusal)
            else:
                inner = _LargeCall(call, self.on_loop)
                self.run(inner, partial(dispatch, inner))

        if not self._counting.run(partial(check_size, call.target, call.body), size_checked):
            call.fail(service_unavailable())

    def run(self, call: Call, work: Callable[[], None], *, may_refuse: bool = True) -> None:
        """Run `work` for `call` on the parsing thread, then run its deferred effects on the event loop.

        A full queue gives a 503, which promises that nothing was written. After a write, pass `may_refuse=False`.
        """

        def do() -> list[Callable[[], None]]:
            # The garbage collector would repeatedly traverse up to a million values, blocking all threads.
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
        """Wait for the work in flight, and stop the threads."""
        self._counting.close()
        self._reading.close()


class _ThreadPort:
    """A SubmitPort for the parsing thread, which defers its calls to the event loop."""

    def __init__(self, port: SubmitPort, on_loop: Callable[[Callable[[], None]], None]) -> None:
        self._port = port
        self._on_loop = on_loop

    def new_deadline_s(self) -> float:
        return self._port.new_deadline_s()

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        self._on_loop(partial(self._port.call_later, delay_ms, callback))

    def submit(self, pending: Pending) -> None:
        self._on_loop(partial(self._port.submit, pending))


class _ThreadCounts:
    """A CountsPort for the parsing thread, which defers `refresh` to the event loop."""

    def __init__(self, counts: CountsPort, on_loop: Callable[[Callable[[], None]], None]) -> None:
        self._counts = counts
        self._on_loop = on_loop

    def known(self, table_id: int) -> Counts:
        """Return the last counts. They are replaced and never mutated, so any thread may read them."""
        return self._counts.known(table_id)

    def refresh(self, table: TableInfo, callback: Callable[[Counts], None]) -> None:
        self._on_loop(partial(self._counts.refresh, table, callback))
