"""A router's session with a simulated node, for clients that bypass the routers."""

from collections.abc import Callable

from node.sessions.router import RouterSession
from simulation.cluster.process import Process


class SimulatedSession(RouterSession):
    """The node's end of a router's stream. `wake` makes it deliver the pending frame after a short delay."""

    def __init__(self, process: Process, number: int, deliver: Callable[[bytes], None]) -> None:
        super().__init__(process.host.session_dirty, process.host.memory)
        self._process = process
        self._number = number
        self._deliver = deliver
        self._writer_runs = False

    def __hash__(self) -> int:
        # Sessions are dictionary keys, and a hash based on a memory address would not be deterministic.
        return self._number

    def __eq__(self, other: object) -> bool:
        return self is other

    def wake(self) -> None:
        """Schedule the writer at the end of a turn, unless it is already scheduled."""
        super().wake()
        if not self._writer_runs:
            self._writer_runs = True
            self._process.later(0.0001, self._write)

    def _write(self) -> None:
        self._writer_runs = False
        frame = self.take_frame()
        self._process.host.frame_taken(self)
        if self.ready.is_set():
            self._writer_runs = True
            self._process.later(0.0001, self._write)
        self._deliver(frame.SerializeToString())
