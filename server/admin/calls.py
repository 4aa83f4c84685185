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
class Answer:
    """What a client would get, and who served it (`n1;az-a`, or nobody)."""

    status: int
    body: bytes
    served_by: str


class ConsoleCall:
    """router.operations.call.Call for a thread that waits."""

    __slots__ = (
        "_answer",
        "_answering",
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
        self, name: str, body: bytes, *, caller: Caller, region: str, host: str, answering: Callable[[], str]
    ) -> None:
        self.target = target_of(name)
        self.body = body
        self.caller = caller
        self.region = region
        self.host = host
        self.metric = 0
        self.subject = Subject()
        self.catalog_confirmed = False
        self._answering = answering
        self._answer: concurrent.futures.Future[Answer] = concurrent.futures.Future()

    def succeed(self, body: bytes) -> None:
        """Answer with this JSON."""
        self._end(200, body)

    def fail(self, error: DynamoError) -> None:
        """Answer an error."""
        self._end(error_status(error), error_body(error))

    def _end(self, status: int, body: bytes) -> None:
        # The loop answers, the waiting thread gives up: the first one counts.
        with suppress(concurrent.futures.InvalidStateError):
            self._answer.set_result(Answer(status, body, self._answering()))

    def wait(self, timeout_s: float) -> Answer:
        """The answer. Raises TimeoutError."""
        return self._answer.result(timeout_s)


class LoopCalls:
    """Runs requests on the router's loop."""

    def __init__(
        self, operations: Dispatching, loop: asyncio.AbstractEventLoop, answering: Callable[[], str], wait_s: float
    ) -> None:
        self._operations = operations
        self._loop = loop
        self._answering = answering
        self._wait_s = wait_s

    def call(self, name: str, body: bytes, *, caller: Caller, region: str, host: str) -> Answer:
        """One operation by its API name, with its JSON body."""
        made = ConsoleCall(name, body, caller=caller, region=region, host=host, answering=self._answering)
        self._loop.call_soon_threadsafe(self._operations.dispatch, made.target, made)
        try:
            return made.wait(self._wait_s)
        except TimeoutError:
            made.fail(internal_server_error())
            return made.wait(0)
