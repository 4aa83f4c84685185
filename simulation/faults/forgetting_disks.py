"""The fault FORGETFUL_DISKS: after a power cut, some disks lose synced writes, and one disk may be lost entirely.

Invariant: unless the seed allows data loss (`Knobs.may_lose`), every group stays recoverable, and one of its voters
keeps all committed entries. Such a run must pass the same checks as a run with reliable disks.
"""

import random

from simulation.cluster.assembly import Cluster
from simulation.cluster.disk import SimulatedStore
from simulation.cluster.machine import Machine
from simulation.safety.disk_contents import DiskContents
from simulation.safety.recoverable import Disks, can_recover, groups_on, memberships_on

# Rollback limits in seconds, scaled by `Knobs.pace`. If a limit would lose too much data, the next one is tried.
_FORGOTTEN_S = (2.0, 0.5, 0.05, 0.0)
_LOST_DISK_PROBABILITY = 0.4
_RESTART_S = (0.01, 0.5)


class ForgetfulDisks:
    def __init__(self, cluster: Cluster, randomness: random.Random) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._rng = randomness
        # No disk is rolled back to before the start of the faults, so the cluster's bootstrap is never lost.
        self.earliest_s = 0.0

    def strike(self, first: Machine) -> None:
        """Cut the power of `first`, and perhaps of one or all other machines."""
        rng, machines = self._rng, list(self._cluster.machines.values())
        others = [machine for machine in machines if machine is not first]
        victims = [first, *rng.sample(others, rng.choice((0, 1, len(others), len(others))))]
        lost = self._draw_lost() if len(victims) > 1 and rng.random() < _LOST_DISK_PROBABILITY else None
        for forgotten_s in _FORGOTTEN_S[rng.randrange(3) :]:
            moments = {victim: self._draw_moment(forgotten_s) for victim in victims if victim is not lost}
            stores = {victim: victim.cut_store(moment) for victim, moment in moments.items()}
            if lost is not None:
                stores[lost] = lost.replaced_store()
            if self._cluster.knobs.may_lose:
                self._cluster.checks.forget_since(min(moments.values()))
            elif not self._loses_nothing(stores):
                continue
            for victim, store in stores.items():
                what = f"loses its writes since {moments[victim]:.6f}" if victim in moments else "loses its disk"
                self._world.trace_event(f"{victim.node_id} {what}")
                victim.continue_with(store, rng.uniform(*_RESTART_S), is_replaced=victim is lost)
            return

    def _draw_lost(self) -> Machine:
        """Choose the machine that loses its disk, preferring machines that received a replica through a move.

        Such a replica is not listed in the node's settings.
        """
        cluster = self._cluster
        voters = {
            (voter, group_id) for group_id, one in cluster.checks.majorities.newest.items() for voter in one.voters
        }
        later = {voter for voter, group_id in voters if voter not in cluster.placement.get(group_id, (voter,))}
        machines = list(cluster.machines.values())
        return self._rng.choices(machines, [1 + 5 * (machine.node_id in later) for machine in machines])[0]

    def _draw_moment(self, forgotten_s: float) -> float:
        seconds = self._rng.choice((0.0, 1.0, 1.0)) * self._rng.uniform(0.0, forgotten_s) * self._cluster.knobs.pace
        return max(self.earliest_s, self._world.now - seconds)

    def _loses_nothing(self, stores: dict[Machine, SimulatedStore]) -> bool:
        disks = {
            node_id: DiskContents(machine, stores.get(machine, machine.store).crash())
            for node_id, machine in self._cluster.machines.items()
        }
        groups = sorted({*groups_on(disks), *self._cluster.checks.majorities.newest})
        return all(self._keeps_all(disks, group_id) for group_id in groups)

    def _keeps_all(self, disks: Disks, group_id: int) -> bool:
        memberships = list(memberships_on(disks, group_id))
        commit = self._cluster.checks.majorities.newest.get(group_id)
        return all(can_recover(disks, group_id, membership) for membership in memberships) and any(
            commit is not None
            and (log := disk.logs.get(group_id)) is not None
            and (log.last_term, log.last_index) >= commit.position
            and all(node_id in membership.voters for membership in memberships)
            for node_id, disk in disks.items()
        )
