"""The base class of simulated processes, which can be paused and killed.

A paused process runs no code while its input queues up, and a dead process has no further effects. An unexpected
exception in a process ends the run.
"""

import random
from collections import deque
from collections.abc import Mapping
from typing import Any, ClassVar

from runtime.clock import Clock
from simulation.base.loop import VirtualLoop
from simulation.base.world import Action, Violation, World

# The delay between two deferred actions after a process resumes.
ARRIVAL_SPACING_S = (0.00001, 0.0001)


class Incarnation:
    """A process from its start to its death. After each action, the coroutines that became ready run on `loop`."""

    # The process whose code is running.
    current: ClassVar[Incarnation | None] = None

    def __init__(self, name: str, world: World, randomness: random.Random, clock: Clock) -> None:
        self.name = name
        self.is_alive = True
        self.loop = VirtualLoop(self.later, clock, lambda error: self._on_error(error))
        self._world = world
        self._randomness = randomness
        self.last_paused_at = -1.0
        self._paused_until = 0.0
        self._deferred: deque[Action] = deque()

    def post(self, action: Action) -> None:
        """Run `action` in this process. Defer it if the process is paused, and drop it if the process is dead."""
        if not self.is_alive:
            return
        if self._deferred or self._world.now < self._paused_until:
            self._deferred.append(action)
        else:
            self.run(action)

    def later(self, delay_s: float, action: Action) -> None:
        self._world.at(delay_s, lambda: self.post(action))

    def run(self, action: Action) -> None:
        """Run `action` immediately, followed by the coroutines that it makes ready."""
        outer, Incarnation.current = Incarnation.current, self
        try:
            self.loop.run(action)
        except Violation:
            raise
        except Exception as error:
            self._on_error(error)
        finally:
            Incarnation.current = outer

    def logged(self, event: str, fields: Mapping[str, Any]) -> None:
        """Called for each event that this process logs (simulation.base.log_events)."""

    def begin(self, action: Action) -> None:
        """Run `action` immediately as a callback of the event loop, which allows it to create tasks."""

        def call() -> None:
            self.loop.call_soon(action)

        self.run(call)

    def _on_error(self, error: BaseException) -> None:
        if self.is_alive:
            raise self._world.violation(f"{self.name} raised {error!r}") from error

    def die(self) -> None:
        """Kill the process. Its tasks are cancelled in a separate event."""
        self.is_alive = False
        self._deferred.clear()
        # Deferred, because the caller may be one of this process's own coroutines.
        self._world.at(0.0, self.loop.shut_down)

    # ------------------------------------------------------------------ pauses
    @property
    def is_paused(self) -> bool:
        """Whether the process is paused or is still working through the backlog of a pause."""
        return bool(self._deferred) or self._world.now < self._paused_until

    def pause(self, seconds: float) -> None:
        """Suspend the process as SIGSTOP does. Incoming messages queue up."""
        self._paused_until = max(self._paused_until, self._world.now + seconds)
        self.last_paused_at = max(self.last_paused_at, self._paused_until)
        self._world.at(seconds, self.resume)

    def resume(self) -> None:
        """Unless the process is still paused, run the deferred actions, one per event so that turns can interleave."""
        if not self.is_alive or self._world.now < self._paused_until or not self._deferred:
            return
        action = self._deferred.popleft()
        self.run(action)
        self._world.at(self._randomness.uniform(*ARRIVAL_SPACING_S), self.resume)

    def end_pause(self) -> None:
        self._paused_until = 0.0
        self.resume()
