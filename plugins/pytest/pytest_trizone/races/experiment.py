"""Runs calls against the cluster again and again, each time from the same items and in a chosen order of requests."""

from __future__ import annotations

import asyncio
import hashlib
import math
import os
import re
import secrets
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from functools import partial
from typing import Any, Final

from ..callers import INVOCATION_ID
from ..errors import InvalidUsage, TrizoneError
from ..request_log import Json, Request, requests_in
from .states import State
from .stepping import SteppedCall, carrying_call, wait_for_any
from .tables import Tables
from .traces import Trace

# A call that takes longer is assumed to be waiting for the other call, for example for a lock.
TURN_S_MAX: Final = 1.0
TOKEN_CHARACTERS_MAX: Final = 36
_READS: Final = ("GetItem", "BatchGetItem", "Query", "Scan", "SearchVectors")
_CONSISTENT: Final = re.compile(rb'"ConsistentRead": *true')


class Experiment:
    """Use `start` and `advance` to run calls, `finish` to get their trace, `reset` after each run, and `close` at the
    end. Methods raise TrizoneError.
    """

    def __init__(
        self,
        control: Callable[..., Any],
        client_for: Callable[[str], Any],
        *,
        blocks: bool,
        limit_s: float,
        reads_consistently: bool = False,
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        """`control` calls the control API. `blocks` selects threads instead of tasks. `limit_s` limits each call.

        A read waits until the replicas have caught up. With `reads_consistently`, reads of a table are made strongly
        consistent instead, which is faster, but would defeat a test's own `stale_reads`.

        With `loop`, the event loop of another thread, calls run there until one of them blocks it.
        """
        self.blocks = blocks
        # As in SteppedCall, for any call so far
        self.has_blocked_loop = False
        self._loop = loop
        self.calls: list[SteppedCall] = []
        self._hanging: list[SteppedCall] = []
        self.control = control
        self._tables = Tables(client_for)
        self._limit_s = limit_s
        self._reads_consistently = reads_consistently
        self._patches = ExitStack()
        self._lock = threading.Lock()
        self._cursor: object = None
        self._requests: list[Request] = []
        # The index of the call, by the SDK's invocation id
        self._senders: dict[str, int] = {}
        self._written: set[str] = set()
        self._state: State | None = None
        self._salt = secrets.token_hex()
        self._is_settled = False
        self._failure: TrizoneError | None = None

    def start(self, function: Callable[[], object]) -> SteppedCall:
        if not self.calls:
            self._cursor = self._cursor or self.control("requests", last=0)["cursor"]
            self._patches.callback(setattr, ThreadPoolExecutor, "submit", ThreadPoolExecutor.submit)
            ThreadPoolExecutor.submit = carrying_call(ThreadPoolExecutor.submit)  # type: ignore[method-assign]
        loop = None if self.has_blocked_loop else self._loop
        self.calls.append(SteppedCall(function, self._adjust, partial(self._on_request, len(self.calls)), loop))
        self._state = None
        return self.calls[-1]

    async def advance(self, call: SteppedCall, requests: float = math.inf) -> None:
        """Let a call send that many more requests, or all of them."""
        is_alone = sum(not other.ended.done() for other in self.calls) == 1
        await call.advance(requests, timeout_s=self._limit_s if is_alone else TURN_S_MAX, blocks=self.blocks)

    def write(self, region: str, method: str, parameters: Json) -> None:
        """Send a write that belongs to none of the calls. `reset` undoes it too."""
        self._tables.save(region)
        self._tables.write(region, method, parameters)
        self._written.add(parameters["TableName"])
        self._state, self._is_settled = None, False

    async def finish(self) -> Trace:
        """Let the calls run to their end, and return everything that has happened since the last reset."""
        for call in self.calls:
            await call.advance(timeout_s=TURN_S_MAX, blocks=self.blocks)
        for call in self.calls:
            await wait_for_any([call.ended], self._limit_s, blocks=self.blocks)
            if not call.ended.done():
                raise InvalidUsage("a call did not end within its time limit")
            self.has_blocked_loop |= call.has_blocked_loop
        if self._failure is not None:
            raise self._failure
        self._state = self._read_state()
        senders = self._senders
        steps = [(senders[one.invocation_id], one) for one in self._requests if one.invocation_id in senders]
        outcomes = [call.ended.result() for call in self.calls]
        return Trace(steps, outcomes, self._state, [sent for call in self.calls for sent in call.outgoing])

    def reset(self) -> None:
        """End the calls that are still running, and restore the items."""
        for call in self.calls:
            call.stop()
            if call.task is not None:
                call.task.get_loop().call_soon_threadsafe(call.task.cancel)
            elif not call.ended.done():
                self._hanging.append(call)
        self._patches.close()
        if self.calls or self._written:
            self._tables.restore(self._state or self._read_state())
        self.calls, self._requests, self._senders, self._written = [], [], {}, set()
        self._salt, self._is_settled = secrets.token_hex(), False

    def close(self) -> None:
        """Interrupt the calls that still hang, so that they cannot continue after the test's mocks are gone."""
        wait([call.ended for call in self._hanging], TURN_S_MAX)
        for call in self._hanging:
            call.interrupt()

    def _read_state(self) -> State:
        response = self.control("requests", after=self._cursor)
        self._cursor = response["cursor"]
        if response["dropped"] or response["hidden"] or response["unreachable"]:
            raise TrizoneError("the request log does not have all requests of the calls")
        self._requests += requests_in(response)
        self._written.update(table for request in self._requests if request.is_write for table in request.tables)
        return self._tables.state(self._written)

    # The following methods run in the call's thread or task. They must not raise, as the application would notice.

    def _adjust(self, operation: str, parameters: dict[str, Any]) -> None:
        if isinstance(token := parameters.get("ClientRequestToken"), str):
            # The cluster remembers tokens, and would ignore a transaction that the next run sends again.
            salted = hashlib.sha256(ascii((self._salt, token)).encode())
            parameters["ClientRequestToken"] = salted.hexdigest()[:TOKEN_CHARACTERS_MAX]
        if self._reads_consistently and operation in ("GetItem", "Query", "Scan") and "IndexName" not in parameters:
            parameters["ConsistentRead"] = True

    def _on_request(self, call: int, region: str, request: Any) -> None:
        operation = os.fsdecode(request.headers["X-Amz-Target"]).rpartition(".")[2]
        is_eventual = operation in _READS and not _CONSISTENT.search(request.body)
        with self._lock:
            self._senders[os.fsdecode(request.headers[INVOCATION_ID])] = call
            try:
                self._tables.save(region)
                # Only the order of the requests should decide what a read returns, not the lag of a replica.
                if not self._is_settled and (is_eventual or operation.endswith("Statement")):
                    self.control("settle")
            except TrizoneError as error:
                self._failure = error
            self._is_settled = operation in _READS and (is_eventual or self._is_settled)
