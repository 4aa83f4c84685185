"""The outage of a whole region. Its disks survive, so it returns with every write that it had acknowledged."""

from chaos.faults.base import Arena, ChaosFault, FaultState
from chaos.targets.regions import regions_of


class KillRegion(ChaosFault):
    """Send SIGKILL to every process in a region. They are restarted when the fault is healed."""

    region: str

    def inject(self, arena: Arena, state: FaultState) -> None:
        state.display_name = self.region
        regions_of(arena.target).kill_region(self.region)

    def heal(self, arena: Arena, state: FaultState) -> None:
        del state
        regions_of(arena.target).start_region(self.region)
