"""Starts and controls the worker processes of a load test.

Invariants: all workers go through each phase together. If a worker fails or exits early, the run ends with that reason.
No worker is left running after `close`.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

import orjson

from load.worker_config import LINE_BYTES_MAX, WorkerConfig, to_line
from local.base.processes import module_command

END_TIMEOUT_S = 5.0
Listener = Callable[[int, dict[str, Any]], None]


class PoolFailed(Exception):
    """A worker failed or exited unexpectedly."""


class WorkerPool:
    def __init__(self, on_event: Listener) -> None:
        """`on_event` is called for each event, with the number of the worker that sent it."""
        self._on_event = on_event
        self._processes: list[asyncio.subprocess.Process] = []

    async def start(self, configs: Sequence[WorkerConfig]) -> None:
        """Start one worker process per configuration, and wait until all are ready. Raises PoolFailed."""
        for config in configs:
            process = await asyncio.create_subprocess_exec(
                *module_command("load.worker"),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                limit=LINE_BYTES_MAX,
                # Keep Ctrl-C from reaching the workers. The parent process handles it and sends `stop`.
                start_new_session=True,
            )
            self._processes.append(process)
            self._send(process, to_line(config))
        await self._wait_for_all("ready")

    async def load(self) -> None:
        """Have the workers write the initial items, and wait until they finish. Raises PoolFailed."""
        self._broadcast({"do": "load"})
        await self._wait_for_all("loaded")

    async def run(self, at_s: float) -> None:
        """Start the load at `at_s`, and wait until every worker has reported its results. Raises PoolFailed."""
        self._broadcast({"do": "run", "at_s": at_s})
        await self._wait_for_all("done")

    def stop(self) -> None:
        self._broadcast({"do": "stop"})

    async def close(self) -> None:
        for process in self._processes:
            if process.stdin is not None:
                process.stdin.close()
        for process in self._processes:
            try:
                async with asyncio.timeout(END_TIMEOUT_S):
                    await process.wait()
            except TimeoutError:
                process.kill()
                await process.wait()
        self._processes.clear()

    def _broadcast(self, command: dict[str, Any]) -> None:
        for process in self._processes:
            self._send(process, orjson.dumps(command) + b"\n")

    @staticmethod
    def _send(process: asyncio.subprocess.Process, line: bytes) -> None:
        assert process.stdin is not None, "a worker has a pipe"
        if not process.stdin.is_closing():
            process.stdin.write(line)

    async def _wait_for_all(self, event: str) -> None:
        """Process the events of all workers until each has sent `event`."""
        failed: BaseException | None = None
        try:
            async with asyncio.TaskGroup() as group:
                for number, process in enumerate(self._processes):
                    group.create_task(self._read_events(number, process, event))
        except* PoolFailed as errors:
            failed = errors.exceptions[0]
        # Raise outside `except*`, where the error would be wrapped in an ExceptionGroup.
        if failed is not None:
            raise failed

    async def _read_events(self, number: int, process: asyncio.subprocess.Process, until: str) -> None:
        assert process.stdout is not None, "a worker has a pipe"
        while line := await process.stdout.readline():
            event = orjson.loads(line)
            if event["event"] == "failed":
                raise PoolFailed(event["reason"])
            self._on_event(number, event)
            if event["event"] == until:
                return
        raise PoolFailed(f"worker {number} exited unexpectedly with status {await process.wait()}")
