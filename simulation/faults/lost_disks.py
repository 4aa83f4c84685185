"""The fault LOST_DISK: a machine restarts with an empty disk that is marked for rebuilding.

Invariant: replication only guarantees to survive one lost disk at a time. Unless the seed allows data loss, no disk is
therefore lost until every other machine is durably rebuilt and every group has all its replicas.
"""

import random

from simulation.base.knobs import Fault, Knobs
from simulation.base.world import World
from simulation.cluster.machine import Machine
from simulation.network.peers import Network
from topology.placement.assignment import REPLICAS
from topology.placement.moves import is_assigned_to
from topology.placement.nodes import held_by

# The interval and the maximum number of polls for the successor of an isolated leader.
_POLL_S = 0.02
_POLLS_MAX = 60
_SUCCESSOR_CUT_S = (0.5, 3.0)
_RESTART_S = (0.005, 0.05)


class LostDisks:
    def __init__(
        self,
        world: World,
        machines: dict[str, Machine],
        network: Network,
        randomness: random.Random,
        knobs: Knobs,
    ) -> None:
        self._pace = knobs.pace
        self._groups = knobs.groups
        self._nodes_change = bool(knobs.node_changes) or Fault.LOST_MACHINE in knobs.faults
        self._may_lose = knobs.may_lose
        self._world = world
        self._machines = machines
        self._network = network
        self._randomness = randomness
        self._is_stopped = False

    def stop(self) -> None:
        self._is_stopped = True

    def lose(self, machine: Machine) -> None:
        """Destroy a machine's disk, if the cluster may lose one now."""
        if self._may_lose_disk:
            machine.lose_disk()

    def lose_machine(self, machine: Machine) -> None:
        """Shut a machine down permanently, unless it is the last in its zone.

        If the run allows data loss, usually also wipe the disk of a machine in another zone.
        """
        zone = [one for one in self._machines.values() if one.az == machine.az]
        # If two machines are lost at once, the cluster assumes an outage and replaces neither.
        if len(zone) > 1 and len(self._machines) == len(machine.founders) and self._may_lose_disk:
            machine.retire()
            if self._may_lose and self._randomness.random() < 0.8:
                # Only a disk in another zone can share a group with this machine. Prefer larger zones, because losing a
                # zone's only disk stops all of those groups.
                zones = [one.az for one in self._machines.values()]
                others = [one for one in self._machines.values() if one.az != machine.az]
                self._randomness.choices(others, [zones.count(one.az) for one in others])[0].lose_disk()

    @property
    def _may_lose_disk(self) -> bool:
        return not self._is_stopped and (self._may_lose or self.can_survive_loss())

    def can_survive_loss(self) -> bool:
        """Whether every group would survive the loss of any one disk."""
        machines = self._machines.values()
        if any(machine.stand_in is not None for machine in machines):
            return False
        if self._nodes_change and not all(self._sees_full_groups(one) for one in machines):
            return False
        return not any(self._needs_rebuild(one) for one in machines)

    def _sees_full_groups(self, machine: Machine) -> bool:
        """Whether the machine is running, and none of its groups has a voter that is missing, lost or being dropped."""
        if machine.process is None:
            return False
        host = machine.process.host
        if host.catalog is not None and any(one.lost and held_by(host.catalog, one.id) for one in host.catalog.nodes):
            return False
        return all(
            len(membership.voters) >= REPLICAS and all(voter in self._machines for voter in membership.voters)
            for group in host.replicas.groups.values()
            for membership in group.journal.memberships_since(group.commit_index)
        )

    def _needs_rebuild(self, machine: Machine) -> bool:
        """Whether the machine has yet to rebuild a replica that some group relies on.

        A replica is ignored if no node expects it on this machine, because it may stay marked as rebuilding forever.
        """
        marked = machine.rebuilding
        return bool(marked) and any(group_id in self._groups_expecting(machine.node_id) for group_id in marked)

    def _groups_expecting(self, node_id: str) -> set[int]:
        """Return the groups in which any node considers `node_id` a member. If a node is down, return all groups."""
        groups: set[int] = set()
        for machine in self._machines.values():
            if machine.process is None:
                return set(machine.possible_groups)
            host = machine.process.host
            for group_id, partition in host.replicas.items():
                group = partition.group
                memberships = group.journal.memberships_since(group.commit_index)
                if machine.node_id == node_id or any(node_id in one.members for one in memberships):
                    groups.add(group_id)
            if host.catalog is not None:
                groups.update(one.id for one in host.catalog.partitions if is_assigned_to(one, node_id))
        return groups

    def lose_voter(self) -> None:
        """Destroy a voter's disk at the worst moment.

        Isolate a leader until it has a successor, then wipe another voter and reconnect it to the old leader.
        """
        children = next(iter(self._machines.values())).checks.ranges.children
        group_id = self._randomness.choice((*self._groups, *children))
        for machine in self._machines.values():
            term = _led_term(machine, group_id)
            if term is not None:
                for other in self._machines:
                    if other != machine.node_id:
                        self._cut(machine.node_id, other)
                self._await_successor(machine, group_id, term, _POLLS_MAX)
                return

    def _cut(self, one: str, other: str) -> None:
        seconds = self._randomness.uniform(*_SUCCESSOR_CUT_S) * self._pace
        self._network.cut(one, other, seconds)
        self._network.cut(other, one, seconds)

    def _await_successor(self, deposed: Machine, group_id: int, term: int, polls_left: int) -> None:
        if self._is_stopped:
            return
        for machine in self._machines.values():
            led_term = _led_term(machine, group_id)
            if led_term is not None and machine is not deposed:
                if led_term > term:
                    self._wipe_voter(group_id, deposed, machine)
                return
        if polls_left:
            self._world.at(_POLL_S * self._pace, lambda: self._await_successor(deposed, group_id, term, polls_left - 1))

    def _wipe_voter(self, group_id: int, deposed: Machine, successor: Machine) -> None:
        processes = [machine.process for machine in self._machines.values() if machine.process is not None]
        holders = [process.machine for process in processes if group_id in process.host.replicas]
        voter = next((machine for machine in holders if machine not in (deposed, successor)), None)
        if voter is None or not self._may_lose_disk:
            return
        self._cut(successor.node_id, voter.node_id)
        self._cut(successor.node_id, deposed.node_id)
        self._network.heal(deposed.node_id, voter.node_id)
        self._network.heal(voter.node_id, deposed.node_id)
        voter.lose_disk(restart_after_s=self._randomness.uniform(*_RESTART_S))


def _led_term(machine: Machine, group_id: int) -> int | None:
    partition = machine.process.host.replicas.get(group_id) if machine.process is not None else None
    return partition.group.term if partition is not None and partition.group.is_leader else None
