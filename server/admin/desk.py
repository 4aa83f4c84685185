"""Work that a thread of the admin port has the router's event loop do.

Law: the thread waits, for a bounded time; the loop never does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from http import HTTPStatus

from dynamo.errors import DynamoError
from server.admin.app import Refusal
from services.jobs.client import Json
from services.jobs.cluster import Cluster


class Desk:
    """Made on the router's loop, called by threads of the admin port."""

    def __init__(self, cluster: Cluster, wait_s: float) -> None:
        self._cluster = cluster
        self._loop = asyncio.get_running_loop()
        self._wait_s = wait_s

    def _answer(self, work: Coroutine[None, None, Json], wait_s: float | None = None) -> Json:
        running = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return running.result(wait_s or self._wait_s)
        except DynamoError as error:
            raise Refusal(HTTPStatus(error.status), error.message) from error
        except TimeoutError as error:
            running.cancel()
            raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, "timed out waiting for the cluster") from error
