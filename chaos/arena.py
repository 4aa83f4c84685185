"""The context through which the faults of a run reach the cluster and record events.

It tracks the victims of named faults and the process exits that faults are expected to cause.
"""

import random
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from chaos import victims
from chaos.injection import FaultServiceClients
from chaos.result import Event
from chaos.targets.base import Target, TargetError
from chaos.victims import ClusterView


class RunArena:
    def __init__(self, target: Target, injection: FaultServiceClients | None) -> None:
        self.target = target
        # The executor replaces this for every injection.
        self.rng = random.Random(0)
        self.victims_by_label: dict[str, list[str]] = {}
        self.events: list[Event] = []
        # The exit status that a fault is expected to cause, by process.
        self.expected_exits: dict[str, int] = {}
        # Processes whose expected exit need not be listed in the scenario's `node_exits`.
        self.uncounted_exits: set[str] = set()
        self.injection = injection
        self._zero_s = time.monotonic()
        self.on_event: Callable[[Event], None] = lambda _event: None

    def begin(self, zero_s: float) -> None:
        """Make the monotonic time `zero_s` the origin of the run's clock."""
        self._zero_s = zero_s

    def now_s(self) -> float:
        """Return the seconds since the load began."""
        return time.monotonic() - self._zero_s

    def view(self) -> ClusterView:
        rows = self.target.status().partitions
        leaders = {row.id: row.leader for row in rows}
        new_voters = [row.pair[1] for row in rows if row.pair]
        roster = self.target.roster
        replicas = {partition.id: partition.replicas for partition in roster.layout.partitions}
        return ClusterView(
            roster.members,
            leaders,
            self.victims_by_label,
            former=roster.former,
            replicas=replicas,
            new_voters=new_voters,
        )

    def pick(self, text: str) -> list[str]:
        down = frozenset(member.name for member in self.target.members if not self.target.is_running(member.name))
        return victims.choose(text, replace(self.view(), down=down), self.rng)

    def emit(self, kind: str, text: str) -> None:
        """Record an event for the report, and pass it to the progress display."""
        event = Event(at_s=round(self.now_s(), 3), kind=kind, text=text)
        self.events.append(event)
        self.on_event(event)

    def note(self, text: str) -> None:
        self.emit("note", text)

    def expect_exit(self, name: str, *, status: int, is_counted: bool = True) -> None:
        """Expect a process to exit with `status`. If `is_counted`, the scenario must list it in `node_exits`."""
        self.expected_exits[name] = status
        if not is_counted:
            self.uncounted_exits.add(name)

    def set_rules(self, node: str, rules: Sequence[Any]) -> None:
        if self.injection is None:
            raise TargetError("this run was started without fault injection")
        self.injection.set_rules(node, rules)

    def clear_rules(self, node: str, ids: Sequence[str]) -> None:
        if self.injection is not None and self.target.is_running(node):
            self.injection.clear_rules(node, ids)

    def ensure_running(self, names: Sequence[str]) -> None:
        """Start the named processes that are not running, except for nodes that have been removed or lost."""
        members = {member.name for member in self.target.members}
        missing = [name for name in names if name in members and not self.target.is_running(name)]
        if missing:
            self.target.start_processes(missing)

    def wait(self, condition: Callable[[], bool], what: str, timeout_s: float) -> Iterator[None]:
        """Yield until `condition` holds. Raises TargetError on timeout."""
        deadline_s = time.monotonic() + timeout_s
        while not condition():
            if time.monotonic() > deadline_s:
                raise TargetError(f"timed out after {timeout_s:g} s waiting until {what}")
            yield
