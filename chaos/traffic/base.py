"""Runs the user's traffic on an event loop in its own thread, concurrently with the scenario's workloads."""

import asyncio
from abc import ABC, abstractmethod
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from threading import Event

from chaos.result import Sample, Total, Verdict
from chaos.targets.base import Target

POLL_INTERVAL_S = 0.1


class Traffic(ABC):
    kind: str  # the kind of its samples
    file: str  # the file that it saves, relative to the run's directory

    def __init__(self, target: Target, folder: Path) -> None:
        self._target = target
        self._path = folder / self.file
        self._stopping = Event()
        self._done: Future[None] | None = None
        self.has_begun = False

    @property
    def saved_file(self) -> str:
        return self.file if self._done and self._path.exists() else ""

    def start(self, prefix: str) -> None:
        """Start the thread. The names of the run's own tables begin with `prefix`."""
        pool = ThreadPoolExecutor(1, self.kind)
        self._done = pool.submit(asyncio.run, self._run(prefix))
        pool.shutdown(wait=False)

    def has_ended(self) -> bool:
        """Whether the traffic has ended. Raises the error that ended it, if any."""
        return self._done is not None and self._done.done() and self._done.result() is None

    def stop(self) -> None:
        """End the traffic if it was started, and wait until its processes have exited."""
        self._stopping.set()
        if self._done is not None:
            self._done.exception()

    @abstractmethod
    async def _run(self, prefix: str) -> None: ...

    @abstractmethod
    def verdict(self) -> Verdict: ...

    @abstractmethod
    def measurements(self, zero_s: float) -> tuple[list[Sample], list[Total]]:
        """Return the samples and totals. The monotonic time `zero_s` is the origin of the run's clock."""
