"""Runs coroutines on the router's event loop for the threads of the admin port.

Invariant: the calling thread blocks for a bounded time, and the event loop never blocks.
"""

import asyncio
from collections.abc import Coroutine
from concurrent.futures import Future
from http import HTTPStatus

from console.replies import Refusal
from dynamo.errors import DynamoError
from runtime.json_type import Json
from services.jobs.cluster import Cluster


class LoopBridge:
    """Lets the threads of the admin port run coroutines on the router's event loop. Create it on that loop."""

    def __init__(self, cluster: Cluster, wait_s: float) -> None:
        self._cluster = cluster
        self._loop = asyncio.get_running_loop()
        self._wait_s = wait_s

    def _run(self, work: Coroutine[None, None, Json], wait_s: float | None = None) -> Json:
        return self._result_of(asyncio.run_coroutine_threadsafe(work, self._loop), wait_s)

    def _result_of(self, running: Future[Json], wait_s: float | None = None) -> Json:
        try:
            return running.result(wait_s or self._wait_s)
        except DynamoError as error:
            raise Refusal(HTTPStatus(error.status), error.message) from error
        except TimeoutError as error:
            running.cancel()
            raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, "timed out waiting for the cluster") from error
