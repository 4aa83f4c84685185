"""Aims faults at rare events. When the seed's event occurs, a fault hits that node or a peer within three turns."""

import random
from collections.abc import Callable, Mapping
from typing import Any

from simulation.cluster.assembly import Cluster
from simulation.cluster.machine import Machine
from simulation.cluster.process import Process

_TURNS_MAX = 3
# Less than 1, because a move or a recovery that is hit every time might never get past its event.
_PROBABILITY = 0.6


class AimedFaults:
    def __init__(self, cluster: Cluster, draw: random.Random, inject: Callable[[Machine], None]) -> None:
        self._cluster = cluster
        self._draw = draw
        self._inject = inject
        # The process whose turns are being counted, the number of turns left, and the victim.
        self._armed: tuple[Process, int, Machine] | None = None

    def begin(self) -> None:
        if self._cluster.knobs.aimed_at:
            self._cluster.checks.on_event.append(self._event)
            self._cluster.checks.on_turn.append(self._turn_ended)

    def _event(self, process: Process, event: str, fields: Mapping[str, Any]) -> None:
        cluster, draw = self._cluster, self._draw
        if event != cluster.knobs.aimed_at or draw.random() >= _PROBABILITY:
            return
        group = process.host.replicas.groups.get(fields["partition"])
        peers = [
            one for one in (group.members.peers if group is not None else cluster.machines) if one in cluster.machines
        ]
        victim = cluster.machines[draw.choice(peers)] if peers and draw.random() < 0.5 else process.machine
        self._armed = process, draw.randint(1, _TURNS_MAX), victim

    def _turn_ended(self, process: Process) -> None:
        if self._armed is not None and self._armed[0] is process:
            _, turns, victim = self._armed
            self._armed = (process, turns - 1, victim) if turns > 1 else None
            if self._armed is None:
                self._cluster.world.at(0.0, lambda: self._inject(victim))
