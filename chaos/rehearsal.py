"""Finds the victims and partitions of a scenario that can never exist, by playing its faults on a model. Pure.

Called by the scenario loader. Roles and times vary, so a fault is refused only if it fails in every rehearsal.
"""

import random
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from chaos import victims
from chaos.faults.base import ChaosFault
from chaos.faults.containers import Disconnect
from chaos.faults.membership import AddNode, LoseNode
from chaos.faults.network import LinkFault
from chaos.faults.processes import RestartAll, RollingRestart
from chaos.faults.splits import SplitPartition
from chaos.targets.roster import Member
from chaos.victims import ClusterView, NoVictim
from topology.placement.nodes import next_id

REHEARSALS = 40


@dataclass(frozen=True, slots=True)
class StartingCluster:
    members: Sequence[Member]
    # The ids of removed nodes, which are not used again.
    removed_nodes: Sequence[str] = ()
    # A running cluster may already have split partitions, or be moving replicas.
    is_running: bool = False


def impossible_faults(
    faults: Sequence[ChaosFault], start: StartingCluster, last_partition: int | None
) -> dict[int, str]:
    """Return the reason for each fault that cannot be injected, by its index. `last_partition` is None if unknown."""
    parts = [fault.parts for fault in faults]
    found = []
    for seed in range(REHEARSALS):
        rehearsal, reasons = _Rehearsal(start, last_partition, seed), {}
        for number in sorted(range(len(faults)), key=lambda number: faults[number].at.draw(rehearsal.rng)):
            for place, part in enumerate(parts[number]):
                try:
                    chosen = rehearsal.inject(part)
                except NoVictim as error:
                    # Go on with some victim, so that the faults that refer to this one are not refused too.
                    reasons[number, place], chosen = str(error), rehearsal.view.nodes[:1]
                rehearsal.victims_by_label.setdefault(faults[number].name, []).extend(chosen)
        found.append(reasons)
    return {key[0]: reason for key, reason in found[0].items() if all(key in reasons for reasons in found)}


class _Rehearsal:
    def __init__(self, start: StartingCluster, last_partition: int | None, seed: int) -> None:
        self.rng = random.Random(seed)
        self.victims_by_label: dict[str, list[str]] = {}
        self.view = ClusterView(start.members, {}, self.victims_by_label)
        if start.is_running:
            self.view = replace(self.view, new_voters=self.view.nodes)
        self._used_ids = [*self.view.nodes, *start.removed_nodes]
        self._last_partition = last_partition

    def inject(self, fault: ChaosFault) -> list[str]:
        """Apply a fault to the model, and return its victims. Raises NoVictim."""
        if isinstance(fault, AddNode):
            return [self._add_node(fault.az) for _ in range(fault.times)]
        if isinstance(fault, RestartAll | RollingRestart):
            return self.view.nodes[:1]
        if isinstance(fault, SplitPartition):
            self._require_partition(fault.partition)
            self._last_partition = self._last_partition and self._last_partition + fault.times
        if not (text := getattr(fault, "victim", "")):
            return []
        own = self._choose(f"az of {text}" if isinstance(fault, Disconnect) else text)
        if not set(own) & {*self.view.nodes, *self.view.routers}:
            raise NoVictim(f"{text} has been lost by then")
        if fault.hits_nodes and set(own) <= set(self.view.routers):
            raise NoVictim(f"{fault.fault} applies only to nodes, but {text} is a router")
        if isinstance(fault, LinkFault):
            self._require_link(fault, own)
        if isinstance(fault, LoseNode):
            lost = next(member for member in self.view.members if member.name in own and not member.is_router)
            left = [member for member in self.view.members if member != lost]
            self.view = replace(self.view, members=left, former=[*self.view.former, lost])
        return own

    def _add_node(self, az: str | None) -> str:
        view = self.view
        self._used_ids.append(name := next_id(self._used_ids))
        added = Member(name, az or self.rng.choice(view.zones), is_router=False)
        self.view = replace(view, members=[*view.members, added], new_voters=[name])
        return name

    def _choose(self, text: str) -> list[str]:
        partitions = [int(number) for number in re.findall(r"partition (\d+)", text)]
        for partition in partitions:
            self._require_partition(partition)
        leaders = {partition: self.rng.choice(self.view.nodes) for partition in (0, 1, *partitions)}
        return victims.choose(text, replace(self.view, leaders=leaders), self.rng)

    def _require_partition(self, partition: int) -> None:
        if self._last_partition is not None and partition > self._last_partition:
            raise NoVictim(f"there is no partition {partition}; the last one is {self._last_partition}")

    def _require_link(self, fault: LinkFault, own: list[str]) -> None:
        view = self.view
        default = view.routers if fault.only == "routers" else view.nodes
        others = set(self._choose(fault.to) if fault.to else default) - set(own)
        if fault.to and not others:
            raise NoVictim(f"`to` must name a process other than the victim, not {fault.to}")
        if {*own, *others} <= set(view.routers):
            raise NoVictim("routers have no links to each other; one end must be a node")
