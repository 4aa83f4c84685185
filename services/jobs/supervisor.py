"""Keeps a router's worker (`python -m services`) running while there may be work.

Invariant: without work, there is no worker process and no timer. A change of the catalog triggers the next check.
"""

import asyncio
import socket
import sys
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from router.operations.tables import SYSTEM_REGION
from router.routing.catalog_copy import CatalogCopy
from runtime.logs import get_logger
from services.jobs.children import Child
from services.jobs.table import TABLE, jobs_in_catalog

log = get_logger()

RESTART_PAUSE_S_MIN: Final = 0.25
RESTART_PAUSE_S_MAX: Final = 30.0
STOP_S_MAX: Final = 3.0


def work_indicators(copy: CatalogCopy) -> list[int]:
    """Return a list that changes whenever there may be new work, and is empty if there has never been any."""
    table = copy.tables.find(SYSTEM_REGION, TABLE)
    hidden = [stream.stream_id for stream in copy.stream_index.hidden.values()] + list(jobs_in_catalog(copy))
    hidden += [one.table_id for one in copy.tables.with_background_work.values() if one.has_plaintext_archive]
    hidden += [one.table_id for one in copy.tables.with_watched_keys()]
    return hidden if table is None else [table.table_id, table.revision, *hidden]


class WorkerSupervisor:
    def __init__(
        self,
        copy: CatalogCopy,
        folder: Path,
        router_id: str,
        options: Callable[[], list[str]],
        serve_reports: Callable[[socket.socket], Coroutine[None, None, None]] | None = None,
    ) -> None:
        """`options` returns additional command line arguments for the next worker.

        `serve_reports` reads a worker's delivery reports until end of file, and closes the socket. Without it, workers
        send no reports.
        """
        self._options = options
        self._serve_reports = serve_reports
        self._copy = copy
        self._command = [sys.executable, "-P", "-m", "trizone_server.run", "services", str(folder), router_id]
        self._changed = asyncio.Event()
        copy.listeners.append(self._changed.set)

    async def run(self) -> None:
        """Run workers as needed until cancelled. The current worker then has STOP_S_MAX to save its progress."""
        loop = asyncio.get_running_loop()
        done: list[int] = []
        pause_s = RESTART_PAUSE_S_MIN
        while True:
            self._changed.clear()
            indicators, began_s = work_indicators(self._copy), loop.time()
            if indicators == done:
                await self._changed.wait()
            elif (version := await self._run_reporting_worker()) is None:
                if loop.time() - began_s > RESTART_PAUSE_S_MAX:
                    pause_s = RESTART_PAUSE_S_MIN
                await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, RESTART_PAUSE_S_MAX)
            else:
                # Work that arrived while the worker was exiting needs a new worker.
                done = work_indicators(self._copy) if version >= self._copy.version else indicators

    async def _run_reporting_worker(self) -> int | None:
        if self._serve_reports is None:
            return await self._run_worker()
        try:
            ours, theirs = socket.socketpair()
        except OSError as error:
            log.error("worker_not_started", reason=str(error))
            return None
        with theirs:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._serve_reports(ours), name="delivery-reports")
                version = await self._run_worker([theirs.fileno()])
                theirs.close()
        return version

    async def _run_worker(self, reports: Sequence[int] = ()) -> int | None:
        """Run one worker. Return the catalog version at which it went idle, or None if it exited for another reason."""
        loop = asyncio.get_running_loop()
        command = [*self._command, *self._options(), *(f"--reports={descriptor}" for descriptor in reports)]
        try:
            child = await asyncio.to_thread(Child, command, pass_fds=reports)
        except OSError as error:
            log.error("worker_not_started", reason=str(error))
            return None
        log.info("worker_started", pid=child.process.pid)
        try:
            message = await loop.sock_recv(child.channel, 32)
            return int(message) if message else None
        finally:
            try:
                with suppress(OSError):
                    child.channel.shutdown(socket.SHUT_WR)
                    async with asyncio.timeout(STOP_S_MAX):
                        await loop.sock_recv(child.channel, 32)
            finally:
                log.info("worker_ended", pid=child.process.pid, status=await child.end())
