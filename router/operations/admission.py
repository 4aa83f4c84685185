"""Starts, queues or rejects large requests, to keep the router within its memory budget.

Only large bodies and reads that can return megabytes pass through here. A write that does not fit is rejected
immediately, because queuing it would keep its body in memory. A read that does not fit uses little memory yet, so it
waits, at most as long as an operation may take. An admitted request counts against the budget until its response.
"""

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from access.callers import Caller
from dynamo.errors import DynamoError, service_unavailable
from dynamo.limits import (
    BATCH_GET_BYTES_MAX,
    BATCH_GET_KEYS_MAX,
    ITEM_BYTES_MAX,
    PAGE_BYTES_MAX,
    SEARCH_RESPONSE_BYTES_MAX,
    TRANSACTION_BYTES_MAX,
)
from router import limits
from router.operations.call import Call, ClientWrite
from runtime.memory import LARGE_BYTES_MIN, MemoryBudget

# Operations whose response size depends on the data that they find.
LARGE_READS: Final = frozenset(
    (
        *("BatchExecuteStatement", "BatchGetItem", "ExecuteStatement", "ExecuteTransaction", "Query", "Scan"),
        *("GetRecords", "SearchVectors", "TransactGetItems"),
    )
)
_Begin = Callable[[Call], None]
# Requests with responses of similar sizes: their operation, their table, and the bit length of their item count.
_Kind = tuple[str, str, int]


class CountedCall:
    """Wraps an admitted call, and releases its share of the memory budget when it gets a response."""

    __slots__ = ("_admission", "_inner", "_kind", "_size", "body", "catalog_confirmed", "metric", "subject", "target")

    def __init__(self, admission: Admission, inner: Call, kind: _Kind, size: int) -> None:
        self._admission = admission
        self._inner = inner
        self._kind = kind
        self._size = size
        self.body = inner.body
        self.target = inner.target
        self.metric = inner.metric
        self.subject = inner.subject
        self.catalog_confirmed = inner.catalog_confirmed

    @property
    def caller(self) -> Caller:
        return self._inner.caller

    @property
    def client_write(self) -> ClientWrite | None:
        return self._inner.client_write

    @property
    def region(self) -> str:
        return self._inner.region

    @property
    def host(self) -> str:
        return self._inner.host

    def succeed(self, body: bytes) -> None:
        self._end(len(body))
        self._inner.succeed(body)

    def fail(self, error: DynamoError) -> None:
        self._end(None)
        self._inner.fail(error)

    def _end(self, response_bytes: int | None) -> None:
        # Release only once: an operation can still fail after it has responded.
        size, self._size = self._size, 0
        if size:
            self._admission.ended(self._kind, size, response_bytes)


class Admission:
    def __init__(
        self, memory: MemoryBudget, now_s: Callable[[], float], call_later: Callable[[int, Callable[[], None]], None]
    ) -> None:
        """`call_later` takes its delay in milliseconds."""
        self._memory = memory
        self._now_s = now_s
        self._call_later = call_later
        self._is_scheduled = False
        self._waiting: deque[tuple[float, Call, _Kind, int, _Begin]] = deque()
        # The expected response size: the recent maximum, which decays with each response.
        self._expected: dict[_Kind, int] = {}

    @property
    def waiting(self) -> int:
        return len(self._waiting)

    def admit(self, name: str, call: Call, request: dict[str, Any], begin: _Begin) -> None:
        """Start, queue or reject a call. `begin` receives a wrapper, which must be used in place of `call`."""
        if isinstance(call, CountedCall):
            begin(call)  # already admitted; this is a retry after a catalog read
            return
        memory, size = self._memory, len(call.body)
        if name not in LARGE_READS:
            if memory.has_capacity(size):
                self._begin(call, (name, "", 0), size, begin)
            else:
                memory.pushed_back += 1
                call.fail(service_unavailable())
            return
        items = _items_of(request)
        kind = (name, _table_of(request), items.bit_length())
        size += self._expected.get(kind) or _max_response_bytes(name, items)
        if (size < LARGE_BYTES_MIN and memory.has_capacity(size)) or (not self._waiting and self._fits(size)):
            self._begin(call, kind, size, begin)
        elif len(self._waiting) < limits.LARGE_READS_WAITING_MAX:
            memory.pushed_back += 1
            self._waiting.append((self._now_s(), call, kind, size, begin))
            self._schedule(limits.LARGE_READS_POLL_MS)
        else:
            memory.pushed_back += 1
            call.fail(service_unavailable())

    def _fits(self, size: int) -> bool:
        memory = self._memory
        return not memory.used_bytes or memory.used_bytes + size <= memory.large_bytes_max

    def _begin(self, call: Call, kind: _Kind, size: int, begin: _Begin) -> None:
        self._memory.take(size)
        begin(CountedCall(self, call, kind, size))

    def ended(self, kind: _Kind, size: int, response_bytes: int | None) -> None:
        """Release the `size` bytes reserved for a call. Unless it failed, update the expected size for its `kind`."""
        self._memory.take(-size)
        if kind[1] and response_bytes is not None:
            if len(self._expected) >= limits.RESPONSE_SIZES_MAX:
                self._expected.clear()
            self._expected[kind] = max(response_bytes, self._expected.get(kind, 0) * 7 // 8, 1)
        if self._waiting:
            # Deferred, because a response can arrive while another operation is starting.
            self._schedule(0)

    def _schedule(self, delay_ms: int) -> None:
        if not delay_ms or not self._is_scheduled:
            self._is_scheduled = True
            self._call_later(delay_ms, self._run_waiting)

    def _run_waiting(self) -> None:
        self._is_scheduled = False
        oldest_s = self._now_s() - limits.LARGE_READS_WAIT_MS_MAX / 1000
        while self._waiting:
            since_s, call, kind, size, begin = self._waiting[0]
            # The expected response size may have dropped since the call was queued.
            size = min(size, len(call.body) + self._expected.get(kind, size))
            if since_s < oldest_s:
                self._waiting.popleft()
                call.fail(service_unavailable())
            elif self._fits(size):
                self._waiting.popleft()
                self._begin(call, kind, size, begin)
            else:
                self._schedule(limits.LARGE_READS_POLL_MS)
                return


def _table_of(request: dict[str, Any]) -> str:
    """Return the name of the table that a request reads, if known. Responses from one table have similar sizes."""
    if "TransactItems" in request:
        return str(request["TransactItems"][0]["Get"]["TableName"])
    if "ShardIterator" in request:
        return str(request["ShardIterator"].partition("|")[0])
    return str(request.get("TableName") or next(iter(request.get("RequestItems", ())), "") or "-")


def _items_of(request: dict[str, Any]) -> int:
    """Return how many items a request asks for, or 0 if it sets no limit."""
    if "RequestItems" in request:
        return sum(len(table_keys["Keys"]) for table_keys in request["RequestItems"].values())
    actions = request.get("TransactItems") or request.get("TransactStatements") or request.get("Statements")
    return len(actions) if actions else int(request.get("Limit") or request.get("TopK") or 0)


def _max_response_bytes(name: str, items: int) -> int:
    """Return the largest response that DynamoDB allows, as the estimate until a real one has been measured."""
    if name in ("ExecuteTransaction", "TransactGetItems"):
        return min(TRANSACTION_BYTES_MAX, items * ITEM_BYTES_MAX)
    if name == "SearchVectors":
        return min(SEARCH_RESPONSE_BYTES_MAX, items * ITEM_BYTES_MAX)
    if name != "BatchGetItem":
        return PAGE_BYTES_MAX
    return min(BATCH_GET_BYTES_MAX, (items or BATCH_GET_KEYS_MAX) * ITEM_BYTES_MAX)
