"""The step that splits a partition.

The step is never undone. It ends when the new partition appears in the catalog, and fails on timeout.
"""

from typing import ClassVar

from pydantic import Field

from chaos.faults.base import Arena, ChaosFault, FaultState, Steps
from chaos.targets.base import TargetError
from local.clients.node_admin import Operator
from topology.placement.moves import find
from topology.placement.splits import middle_of

SPLIT_TIMEOUT_S = 60.0


class SplitPartition(ChaosFault):
    """Split a partition in the middle of its range, and wait until the catalog has the new one."""

    needs_duration: ClassVar[bool] = False
    is_permanent: ClassVar[bool] = True

    partition: int = Field(ge=1)

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        roster = arena.target.roster
        state.display_name = f"partition {self.partition}"
        if find(roster.layout, self.partition) is None:
            raise TargetError(f"there is no partition {self.partition}")
        with Operator(roster.nodes, certificates=roster.access.certificates) as operator:
            child = operator.split(self.partition, middle_of(roster.layout, self.partition))
        state.detail = f"the new partition is {child}"
        yield
        what = f"partition {self.partition} has split"
        yield from arena.wait(lambda: find(roster.layout, child) is not None, what, SPLIT_TIMEOUT_S)
