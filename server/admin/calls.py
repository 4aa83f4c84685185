"""A DynamoDB request of the console, handed from its thread to the router's event loop and back.

Called by server.admin.app. Invariant: the console's requests take the way of every other one (`Operations.dispatch`),
so that it shows what a client would get; its thread waits, the loop never does.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from access.callers import Caller
from dynamo.errors import DynamoError, internal_server_error
from router.counts import Subject
from router.http.responses import error_body, error_status
from router.http.server import Dispatching
from router.operations.registry import target_of


@dataclass(frozen=True, slots=True)
class CallResult:
    """What a client would get, and who served it (`n1;az-a`, or nobody)."""

    status: int
    body: bytes
    served_by: str


class ConsoleCall:
    """router.operations.call.Call for a thread that waits."""

    __slots__ = (
        "_responding_node",
        "_result",
        "body",
        "caller",
        "catalog_confirmed",
        "host",
        "metric",
        "region",
        "subject",
        "target",
    )

    # The page sends nothing again by itself.
    client_write = None

    def __init__(
        self, name: str, body: bytes, *, caller: Caller, region: str, host: str, responding_node: Callable[[], str]
    ) -> None:
        self.target = target_of(name)
        self.body = body
        self.caller = caller
        self.region = region
        self.host = host
        self.metric = 0
        self.subject = Subject()
        self.catalog_confirmed = False
        self._responding_node = responding_node
        self._result: concurrent.futures.Future[CallResult] = concurrent.futures.Future()

    def succeed(self, body: bytes) -> None:
        """Answer with this JSON."""
        self._complete(200, body)

    def fail(self, error: DynamoError) -> None:
        """Answer an error."""
        self._complete(error_status(error), error_body(error))

    def _complete(self, status: int, body: bytes) -> None:
        # The loop answers, the waiting thread gives up: the first one counts.
        with suppress(concurrent.futures.InvalidStateError):
            self._result.set_result(CallResult(status, body, self._responding_node()))

    def wait(self, timeout_s: float) -> CallResult:
        """The answer. Raises TimeoutError."""
        return self._result.result(timeout_s)


class LoopCalls:
    """Runs requests on the router's loop."""

    def __init__(
        self,
        operations: Dispatching,
        loop: asyncio.AbstractEventLoop,
        responding_node: Callable[[], str],
        wait_s: float,
    ) -> None:
        self._operations = operations
        self._loop = loop
        self._responding_node = responding_node
        self._wait_s = wait_s

    def call(self, name: str, body: bytes, *, caller: Caller, region: str, host: str) -> CallResult:
        """One operation by its API name, with its JSON body."""
        call = ConsoleCall(name, body, caller=caller, region=region, host=host, responding_node=self._responding_node)
        self._loop.call_soon_threadsafe(self._operations.dispatch, call.target, call)
        try:
            return call.wait(self._wait_s)
        except TimeoutError:
            call.fail(internal_server_error())
            return call.wait(0)
