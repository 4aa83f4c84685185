"""Faults of real networks, made by a container engine.

Invariant: what is disconnected is connected again, whatever else happened to it meanwhile. (Links between local
processes are cut in the nodes' own transport, by the fault-injection service.)
"""

from __future__ import annotations

from typing import ClassVar, Literal

from chaos.faults.base import Arena, ChaosFault, FaultState, Victim, on_each


class Disconnect(ChaosFault):
    """Disconnect an AZ from the networks of the other AZs. Traffic within the AZ continues. Requires containers."""

    needs_containers: ClassVar[bool] = True

    fault: Literal["disconnect"]
    # Everybody in the AZ of these.
    victim: Victim

    def inject(self, arena: Arena, state: FaultState) -> None:
        """Each AZ that has a victim is cut off as a whole."""
        view = arena.view()
        zones = list(dict.fromkeys(view.az_of(name) for name in arena.pick(self.victim)))
        state.victims = [name for az in zones for name in view.in_az(az)]
        state.display_name = f"networks of {', '.join(zones)}"
        state.saved["zones"] = zones
        for az in zones:
            arena.target.cut_az(az)

    def heal(self, arena: Arena, state: FaultState) -> None:
        """Connect them again."""
        on_each(state.saved.get("zones", ()), arena.target.join_az)
