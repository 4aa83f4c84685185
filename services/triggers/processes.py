"""Runs a Python function in child processes (services.triggers.bootstrap) that start on demand and stop when idle.

Invariants: whatever the function does, a call ends within its timeout with a result or a DeliveryFailure. A process
that has hung is never reused.
"""

import asyncio
import json
import math
import os
import subprocess
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from typing import IO, Final

from runtime.clock import Clock
from services.jobs.children import Child
from services.triggers.batches import DeliveryFailure
from services.triggers.endpoint import RESPONSE_BYTES_MAX
from services.triggers.programs import Program

IDLE_S_MAX: Final = 30.0
IMPORT_S_MAX: Final = 30.0
# The pause after each read of output, so that a function that prints endlessly is throttled instead of the worker.
OUTPUT_PAUSE_S: Final = 0.01
OUTPUT_BYTES_MAX: Final = 64 * 1024
CREDENTIALS_MS: Final = 3_600_000
# A process is replaced if its credentials would not outlast the next call by this much.
CREDENTIALS_MARGIN_MS: Final = 300_000


def _modification_times(files: Iterable[str]) -> dict[str, int]:
    """Return each file's modification time in nanoseconds, or 0 if it is missing. Blocks."""
    times = dict.fromkeys(files, 0)
    for file in times:
        with suppress(OSError):
            times[file] = os.stat(file).st_mtime_ns
    return times


class _Output:
    def __init__(self, pipe: IO[bytes], printed: Callable[[bytes], None]) -> None:
        self._pipe = pipe
        self._printed = printed
        self._loop = asyncio.get_running_loop()
        os.set_blocking(pipe.fileno(), False)
        self._listen_soon()

    def _listen_soon(self) -> None:
        self._timer = self._loop.call_later(OUTPUT_PAUSE_S, self._loop.add_reader, self._pipe.fileno(), self._read)

    def _read(self) -> None:
        self._loop.remove_reader(self._pipe.fileno())
        with suppress(BlockingIOError):
            output = os.read(self._pipe.fileno(), OUTPUT_BYTES_MAX)
            if not output:
                return
            self._printed(output)
        self._listen_soon()

    def drain(self) -> None:
        """Forward the output that the function has printed so far, so that it appears before the call's outcome."""
        self._timer.cancel()
        self._read()

    def close(self) -> None:
        """Read the last output, which may say why the process ended."""
        self.drain()
        self._timer.cancel()
        self._pipe.close()


class _Process:
    """A slot for one process, which is restarted when it has ended, or its files or credentials are out of date."""

    def __init__(self, program: Program, printed: Callable[[bytes], None], clock: Clock) -> None:
        self.program = program
        # The project's files that the running process has imported, with their modification times.
        self.sources: dict[str, int] = {str(program.file): 0} if program.file else {}
        if program.role is not None:
            # A new session secret invalidates the credentials of the process.
            self.sources[str(program.role.access_file)] = 0
        self._renew_at_ms = math.inf
        self._printed = printed
        self._clock = clock
        self._child: Child | None = None
        self._reader = asyncio.StreamReader()

    @property
    def is_running(self) -> bool:
        return self._child is not None

    async def load(self) -> DeliveryFailure | None:
        """Make sure that a process has imported the current version of the handler."""
        sources = await asyncio.to_thread(_modification_times, self.sources)
        is_current = sources == self.sources and self._clock.wall_ms() < self._renew_at_ms
        if self.is_running and is_current and not self._reader.at_eof():
            return None
        await self.end()
        self.sources = sources
        try:
            await self._start()
        except (OSError, LookupError) as error:
            return DeliveryFailure(f"the function cannot be started: {error}", is_attempt=False)
        imported = await self._read_response(IMPORT_S_MAX)
        if isinstance(imported, DeliveryFailure):
            await self.end()
            return DeliveryFailure(f"the function cannot be imported: {imported.reason}")
        # Prefer the times from before the import, so that an edit during the import is not missed.
        self.sources = await asyncio.to_thread(_modification_times, json.loads(imported)) | sources
        return None

    async def _start(self) -> None:
        program = self.program
        if program.file is not None:
            await asyncio.to_thread(program.file.stat)
        environment = dict(program.environment)
        if program.role is not None:
            now_ms = self._clock.wall_ms()
            expires_ms = now_ms + CREDENTIALS_MS
            environment |= await asyncio.to_thread(program.role.variables, now_ms, expires_ms)
            self._renew_at_ms = expires_ms - program.timeout_ms - CREDENTIALS_MARGIN_MS
        child = await asyncio.to_thread(
            Child,
            program.command,
            cwd=program.folder,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self._reader, self._writer = await asyncio.open_unix_connection(
            sock=child.channel.dup(), limit=RESPONSE_BYTES_MAX
        )
        assert child.process.stdout is not None, "a pipe was asked for"
        self._output = _Output(child.process.stdout, self._printed)
        self._child = child

    async def end(self) -> int:
        child, self._child = self._child, None
        if child is None:
            return 0
        self._writer.transport.abort()
        self._output.close()
        return await child.end()

    async def invoke(self, event: bytes) -> bytes | DeliveryFailure:
        if failure := await self.load():
            return failure
        if not self._writer.is_closing():
            self._writer.write(b"%d %b\n" % (self._clock.wall_ms() + self.program.timeout_ms, event))
        return await self._read_response(self.program.timeout_ms / 1000)

    async def _read_response(self, timeout_s: float) -> bytes | DeliveryFailure:
        try:
            async with asyncio.timeout(timeout_s):
                line = await self._reader.readuntil()
            self._output.drain()
            return line[1:] if line.startswith(b"+") else DeliveryFailure(line[1:-1].decode(errors="replace"))
        except TimeoutError:
            reason = f"timed out after {timeout_s:g} s"
        except asyncio.LimitOverrunError:
            reason = f"the result is longer than {RESPONSE_BYTES_MAX} bytes"
        except asyncio.IncompleteReadError, OSError:
            status = await self.end()
            reason = f"the process exited with {'signal' if status < 0 else 'status'} {abs(status)}"
        await self.end()
        return DeliveryFailure(reason)


class ProcessLimit:
    """Limits the number of function processes of a worker.

    At the limit, the process that has been idle longest is stopped. If no process is idle, the invocation waits.
    """

    def __init__(self, processes_max: int) -> None:
        # The time at which each idle process became idle, oldest first.
        self.idle_since_s: dict[_Process, float] = {}
        self._processes_max = processes_max
        self._busy = 0
        self._slots = asyncio.Semaphore(processes_max)

    @asynccontextmanager
    async def slot(self) -> AsyncIterator[None]:
        """Reserve a slot for one busy process. Callers get slots in order of arrival."""
        async with self._slots:
            self._busy += 1
            try:
                yield
            finally:
                self._busy -= 1

    async def evict_if_full(self) -> None:
        """Stop the longest-idle process if there are too many. Call it after taking a slot, before starting a
        process.
        """
        if self._busy + len(self.idle_since_s) > self._processes_max:
            await self.end(next(iter(self.idle_since_s)))

    async def end(self, process: _Process) -> None:
        if self.idle_since_s.pop(process, None) is not None:
            await process.end()


class ProcessPool:
    """The processes of one trigger. Calls wait for a free process; their timeout starts when they have one."""

    def __init__(
        self, program: Program, size: int, limit: ProcessLimit, printed: Callable[[bytes], None], clock: Clock
    ) -> None:
        self._program = program
        self._limit = limit
        self._printed = printed
        self._clock = clock
        self._slots = asyncio.Semaphore(size)
        # The source files of all processes so far, with the modification times that `has_changed` last saw.
        self._sources: dict[str, int] = {}

    def _idle(self) -> list[_Process]:
        return [process for process in self._limit.idle_since_s if process.program is self._program]

    @asynccontextmanager
    async def _process(self) -> AsyncIterator[_Process]:
        async with self._slots, self._limit.slot():
            if idle := self._idle():
                process = idle[-1]
                del self._limit.idle_since_s[process]
            else:
                await self._limit.evict_if_full()
                process = _Process(self._program, self._printed, self._clock)
            try:
                yield process
            except BaseException:
                # Stop the process, or its late response would be mistaken for the response to the next call.
                await process.end()
                raise
            self._sources = self._sources | process.sources
            if process.is_running:
                self._limit.idle_since_s[process] = self._clock.monotonic()

    async def load(self) -> DeliveryFailure | None:
        """Import the handler without calling it."""
        async with self._process() as process:
            return await process.load()

    async def invoke(self, event: bytes) -> bytes | DeliveryFailure:
        async with self._process() as process:
            return await process.invoke(event)

    async def has_changed(self) -> bool:
        """Whether one of the function's source files was edited since the previous check."""
        before = self._sources
        now = await asyncio.to_thread(_modification_times, before)
        self._sources = self._sources | now
        return now != before

    async def end_idle(self, idle_s: float = IDLE_S_MAX) -> None:
        before_s = self._clock.monotonic() - idle_s
        await asyncio.gather(
            *(self._limit.end(process) for process in self._idle() if self._limit.idle_since_s[process] <= before_s)
        )
