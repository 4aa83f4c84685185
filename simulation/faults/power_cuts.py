"""Power cuts after which a node knows only what is on its disk, and the id of its machine's boot.

In POWER_CUT, the nodes run with `durability: os`, so a new boot id reveals the cut. In SILENT_LOSS, the disks ignore
syncs and roll back the file SYNCED too, so only the replicas can notice the loss, by comparing their logs.
"""

import random
from collections.abc import Mapping
from functools import partial
from typing import Any

from simulation.cluster.assembly import Cluster
from simulation.cluster.machine import Machine
from simulation.cluster.process import Process

# Limits of the time for which writes have not reached the disk, and ranges of the delay before a restart.
_UNWRITTEN_S = (0.05, 0.5, 3.0)
_RESTART_S = ((0.01, 0.1), (0.1, 1.0), (1.0, 2.5))
_CRASH_PROBABILITY = 0.5


class PowerCuts:
    def __init__(self, cluster: Cluster, randomness: random.Random) -> None:
        self._cluster = cluster
        self._rng = randomness
        self.earliest_s = 0.0
        # When a partition last split or changed its members.
        self._reshaped_s = 0.0
        cluster.checks.on_event.append(self._note_event)

    def _note_event(self, _process: Process, event: str, _fields: Mapping[str, Any]) -> None:
        if event in ("partition_split", "membership_proposed", "membership_changed"):
            self._reshaped_s = self._cluster.world.now

    def cut(self, first: Machine) -> None:
        """Cut the power of `first`, and perhaps of one or all other machines."""
        rng, others = self._rng, [machine for machine in self._cluster.machines.values() if machine is not first]
        for victim in (first, *rng.sample(others, rng.choice((0, 1, len(others), len(others))))):
            self._roll_back(victim, rng.uniform(0.0, rng.choice(_UNWRITTEN_S)), rng.uniform(*rng.choice(_RESTART_S)))

    def lose_silently(self, survivor: Machine) -> None:
        """Once in a run, cut the power of all machines. `survivor` keeps its writes, and often returns last.

        No step of a move or a split is lost (the known limit "Undetected loss").
        """
        catalog = self._cluster.newest_catalog()
        if (
            self._cluster.checks.may_diverge
            or catalog is None
            or any(one.target_replicas for one in catalog.partitions)
        ):
            return
        self.earliest_s = max(self.earliest_s, self._reshaped_s)
        self._cluster.checks.allow_divergence()
        rng, others = self._rng, [machine for machine in self._cluster.machines.values() if machine is not survivor]
        for victim in others:
            self._roll_back(victim, rng.uniform(0.0, _UNWRITTEN_S[-1]), rng.uniform(*_RESTART_S[0]))
        down_s = rng.uniform(*rng.choice(_RESTART_S))
        self._roll_back(survivor, 0.0, down_s)
        if rng.random() < _CRASH_PROBABILITY:
            # The survivor then campaigns with its old log.
            self._cluster.world.at(down_s, partial(rng.choice(others).crash, power_loss=False, restart_after_s=down_s))

    def _roll_back(self, victim: Machine, lost_s: float, down_s: float) -> None:
        world = self._cluster.world
        moment = max(self.earliest_s, world.now - lost_s)
        world.trace_event(f"{victim.node_id} loses power, and its writes since {moment:.6f}")
        self._cluster.checks.forget_since(moment)
        victim.continue_with(victim.reboot(moment), down_s, is_replaced=False)
