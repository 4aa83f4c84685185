"""The console's load: a steady stream of writes and strongly consistent reads that the router sends to itself.

Invariants: requests are sent on schedule even while earlier ones hang. Each is authorized, counted and subject to fault
rules like a client's. The items have no attribute but KEY, so a table with any other key rejects them.
"""

import asyncio
import math
from collections.abc import Callable
from functools import partial
from http import HTTPStatus
from typing import Final

import orjson

from access.callers import Caller
from console import limits
from console.calls import ConsoleCall
from console.replies import Refusal, Reply
from router.counts import Counts
from router.http.server import Dispatching
from runtime.clock import Clock
from runtime.json_type import Json

TABLE: Final = "trizone-console-load"
KEY: Final = "console_load_key"
_KEY_SCHEMA: Final = [{"AttributeName": KEY, "KeyType": "HASH"}]


def prepare_table(call: Callable[[str, bytes], Reply]) -> None:
    """Create the load's table unless it exists. `call` runs an operation. Raises Refusal."""
    reply = call("DescribeTable", orjson.dumps({"TableName": TABLE}))
    if b"#ResourceNotFoundException" in reply.body:
        table = {"TableName": TABLE, "KeySchema": _KEY_SCHEMA, "BillingMode": "PAY_PER_REQUEST"}
        attributes = [{"AttributeName": KEY, "AttributeType": "S"}]
        reply = call("CreateTable", orjson.dumps(table | {"AttributeDefinitions": attributes}))
    response = orjson.loads(reply.body)
    if reply.status != HTTPStatus.OK:
        raise Refusal(HTTPStatus(reply.status), response.get("message") or response.get("Message", ""))
    if "Table" in response and response["Table"]["KeySchema"] != _KEY_SCHEMA:
        raise Refusal(HTTPStatus.CONFLICT, f"the table {TABLE} already exists, and the console did not create it")


class Load:
    """Runs at most one load. Create it on the router's event loop; its public methods are for other threads."""

    def __init__(self, operations: Dispatching, counts: Counts, region: str, clock: Clock) -> None:
        self._operations, self._counts, self._region = operations, counts, region
        self._now_s = clock.monotonic
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._per_s = self._sent = self._in_flight = 0
        self._due_s = self._until_s = 0.0
        self._error = ""

    def command(self, request: Json, caller: Callable[[], Caller], prepare: Callable[[], None]) -> bytes:
        """Set the rate to `per_s`; 0 stops the load. It also stops once `caller` raises Refusal. Raises Refusal."""
        per_s = request.get("per_s")
        if type(per_s) is not int or not 0 <= per_s <= limits.LOAD_PER_S_MAX or len(request) > 1:
            raise Refusal(HTTPStatus.BAD_REQUEST, f"specify only per_s, an integer from 0 to {limits.LOAD_PER_S_MAX}")
        if per_s:
            prepare()
        self._loop.call_soon_threadsafe(self._start, per_s, caller)
        return b"{}"

    def report(self) -> Json:
        left_s = max(0, math.ceil(self._until_s - self._now_s()))
        return {"per_s": self._per_s, "left_s": left_s, "table": TABLE, "error": self._error}

    def close(self) -> None:
        self._until_s = 0.0

    def _start(self, per_s: int, caller: Callable[[], Caller]) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._per_s, self._error, self._due_s = per_s, "", self._now_s()
        self._until_s = self._due_s + limits.LOAD_S if per_s else 0.0
        self._tick(caller)

    def _tick(self, caller: Callable[[], Caller]) -> None:
        now_s = self._now_s()
        try:
            current = caller() if now_s < self._until_s else None
        except Refusal:
            current = None
        if current is None:
            self._per_s = 0
            return
        self._due_s = max(self._due_s, now_s - limits.LOAD_CATCH_UP_S)
        while self._due_s <= now_s:
            self._due_s += 1 / self._per_s
            if self._in_flight < limits.LOAD_IN_FLIGHT_MAX:
                self._send(current)
        self._timer = self._loop.call_later(limits.LOAD_TICK_S, self._tick, caller)

    def _send(self, caller: Caller) -> None:
        number, is_read = divmod(self._sent, 2)
        key = {KEY: {"S": str(number % limits.LOAD_KEYS)}}
        name, request = ("GetItem", {"Key": key, "ConsistentRead": True}) if is_read else ("PutItem", {"Item": key})
        body = orjson.dumps({"TableName": TABLE, **request})
        call = ConsoleCall(name, body, caller=caller, region=self._region, host="", responding_node=str)
        call.when_done(partial(self._ended, call, self._now_s()))
        self._sent += 1
        self._in_flight += 1
        self._operations.dispatch(call.target, call)

    def _ended(self, call: ConsoleCall, sent_s: float, error_code: str) -> None:
        self._in_flight -= 1
        self._error = error_code or self._error
        self._counts.observe(call.metric, error_code, self._now_s() - sent_s, call.subject)
