"""An event loop whose clock jumps to the next timer, for tests of timeouts that use no sockets or threads."""

import asyncio
import selectors
from collections.abc import Coroutine


class _JumpingSelector(selectors.DefaultSelector):
    now_s = 0.0

    def select(self, timeout: float | None = None) -> list:
        assert timeout is not None, "every task waits, and no timer is set"
        self.now_s += timeout
        return super().select(0)


class _JumpingLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._jumping = _JumpingSelector()
        super().__init__(self._jumping)

    def time(self) -> float:
        return self._jumping.now_s


def run_jumping(main: Coroutine):
    """Like asyncio.run. The clock starts at 0, and the load of the machine has no effect on it."""
    with asyncio.Runner(loop_factory=_JumpingLoop) as runner:
        return runner.run(main)
