"""Holds clients' requests while a router finishes a reset that it has already acknowledged (console.reset).

Invariant: a request that arrives while the barrier is closed starts only after a successful reset, and otherwise fails.
The limits on connections and on their requests in flight bound the number of held requests.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from dynamo.errors import DynamoError, internal_server_error
from router.http.server import Dispatching
from router.operations.call import Call
from runtime.logs import get_logger

log = get_logger()


class ResetBarrier:
    """Use it on the event loop."""

    def __init__(self) -> None:
        # None unless a reset is in progress.
        self._held: list[Callable[[DynamoError | None], None]] | None = None
        self._error: DynamoError | None = None

    def close(self) -> None:
        self._held = self._held or []

    def open(self, error: DynamoError | None = None) -> None:
        """Release the held requests. With an `error`, they and all later ones fail until the next call."""
        held, self._held, self._error = self._held, None, error
        for proceed in held or ():
            proceed(error)

    def when_open(self, proceed: Callable[[DynamoError | None], None]) -> None:
        if self._held is None:
            proceed(self._error)
        else:
            self._held.append(proceed)

    async def wait(self) -> None:
        """Raises DynamoError if the reset has failed."""
        if self._held is not None:
            opened = asyncio.Event()
            self.when_open(lambda _error: opened.set())
            await opened.wait()
        if self._error is not None:
            raise self._error.with_traceback(None)


@dataclass(frozen=True, slots=True)
class BehindBarrier:
    """Dispatches each call to `operations` once the barrier is open."""

    barrier: ResetBarrier
    operations: Dispatching

    def dispatch(self, target: bytes, call: Call) -> None:
        self.barrier.when_open(partial(self._proceed, target, call))

    def _proceed(self, target: bytes, call: Call, error: DynamoError | None) -> None:
        if error is not None:
            call.fail(error)
            return
        try:
            self.operations.dispatch(target, call)
        except Exception as bug:
            # The other held calls must still be released.
            log.error("operation_failed", exc_info=bug)
            call.fail(internal_server_error())
