"""Passes the console's DynamoDB requests from its threads to the router's event loop, and returns the responses.

Invariants: these requests go through `Operations.dispatch` like any other, so the console shows what a client would
get. Only the calling thread blocks, never the event loop.
"""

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
    """The response that a client would get. `served_by` is the responding node and its AZ (`n1;az-a`), or empty."""

    status: int
    body: bytes
    served_by: str
    error_code: str


class ConsoleCall:
    """An implementation of router.operations.call.Call whose result another thread waits for."""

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

    # Console requests carry no client write id, so their retries are not deduplicated.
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
        self._complete(200, body)

    def fail(self, error: DynamoError) -> None:
        self._complete(error_status(error), error_body(error), error.code)

    def _complete(self, status: int, body: bytes, error_code: str = "") -> None:
        # The event loop's response can race with the waiting thread's timeout. The first result wins.
        with suppress(concurrent.futures.InvalidStateError):
            self._result.set_result(CallResult(status, body, self._responding_node(), error_code))

    def when_done(self, callback: Callable[[str], None]) -> None:
        """Call `callback` with the response's error code, which is empty for a success."""
        self._result.add_done_callback(lambda result: callback(result.result().error_code))

    def wait(self, timeout_s: float) -> CallResult:
        """Block until the call completes. Raises TimeoutError."""
        return self._result.result(timeout_s)


class LoopCalls:
    """Runs DynamoDB requests on the router's event loop for callers in other threads."""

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
        """Run the operation with the API name `name` and a JSON body. A timeout becomes an internal server error."""
        call = ConsoleCall(name, body, caller=caller, region=region, host=host, responding_node=self._responding_node)
        self._loop.call_soon_threadsafe(self._operations.dispatch, call.target, call)
        try:
            return call.wait(self._wait_s)
        except TimeoutError:
            call.fail(internal_server_error())
            return call.wait(0)
