"""Power cuts after which a node knows only what is on its disk, and the id of its machine's boot.

In POWER_CUT, the nodes run with `durability: os`, so a new boot id reveals the cut. In SILENT_LOSS, the disks ignore
syncs and roll back the file SYNCED too, so only the replicas can notice the loss, by comparing their logs.
"""

from __future__ import annotations

import random

from simulation.cluster.assembly import Cluster
from simulation.cluster.process import Machine

# The longest time for which writes stay unwritten, and the longest delays before the restart.
_UNWRITTEN_S = (0.05, 0.5, 3.0)
_RESTART_S = (0.1, 0.1, 2.5)


class PowerCuts:
    def __init__(self, cluster: Cluster, randomness: random.Random) -> None:
        self._cluster = cluster
        self._rng = randomness
        self.earliest_s = 0.0

    def cut(self, first: Machine) -> None:
        """Cut the power of `first`, and perhaps of one or all other machines."""
        others = [machine for machine in self._cluster.machines.values() if machine is not first]
        self._roll_back([first, *self._rng.sample(others, self._rng.choice((0, 1, len(others), len(others))))])

    def lose_silently(self) -> None:
        """Cut the power of all machines, once in a run."""
        if not self._cluster.checks.may_diverge:
            self._cluster.checks.allow_divergence()
            self._roll_back(list(self._cluster.machines.values()))

    def _roll_back(self, victims: list[Machine]) -> None:
        rng, world = self._rng, self._cluster.world
        for victim in victims:
            moment = max(self.earliest_s, world.now - rng.uniform(0.0, rng.choice(_UNWRITTEN_S)))
            world.trace_event(f"{victim.node_id} loses power, and its writes since {moment:.6f}")
            self._cluster.checks.forget_since(moment)
            victim.continue_with(victim.reboot(moment), rng.uniform(0.01, rng.choice(_RESTART_S)), is_replaced=False)
