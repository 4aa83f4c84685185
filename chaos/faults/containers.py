"""Network faults that the container engine injects.

Healing reconnects a container even if other faults have affected it in the meantime. Links between local processes are
cut by the nodes' fault injection service instead (chaos.faults.network).
"""

from typing import ClassVar

from chaos.faults.base import Arena, ChaosFault, FaultState, Victim, on_each


class Disconnect(ChaosFault):
    """Disconnect an AZ from the networks of the other AZs. Traffic within the AZ continues. Requires containers."""

    needs_containers: ClassVar[bool] = True

    # Every process in the victims' AZs is affected.
    victim: Victim

    def inject(self, arena: Arena, state: FaultState) -> None:
        view = arena.view()
        zones = list(dict.fromkeys(view.az_of(name) for name in arena.pick(self.victim)))
        state.victims = [name for az in zones for name in view.in_az(az)]
        state.display_name = f"networks of {', '.join(zones)}"
        state.saved["zones"] = zones
        for az in zones:
            arena.target.cut_az(az)

    def heal(self, arena: Arena, state: FaultState) -> None:
        on_each(state.saved.get("zones", ()), arena.target.join_az)
