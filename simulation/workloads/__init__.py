"""The client workloads of simulation runs. See OVERVIEW.md."""

from simulation.base.knobs import Load
from simulation.workloads.backups import Backups
from simulation.workloads.base import Workload, WorkloadContext
from simulation.workloads.indexes import Indexes
from simulation.workloads.registers import Registers
from simulation.workloads.single_items import Bank, Counters, Lists
from simulation.workloads.streams import Streams
from simulation.workloads.tables import Tables
from simulation.workloads.throttled import Frozen, Throttled
from simulation.workloads.transactions import Transactions
from simulation.workloads.transfers import Transfers
from simulation.workloads.triggers import Triggers
from simulation.workloads.vectors import Vectors

_WORKLOADS: dict[Load, type[Workload]] = {
    Load.REGISTERS: Registers,
    Load.COUNTERS: Counters,
    Load.LISTS: Lists,
    Load.BANK: Bank,
    Load.INDEXES: Indexes,
    Load.TABLES: Tables,
    Load.TRANSFERS: Transfers,
    Load.TRANSACTIONS: Transactions,
    Load.STREAMS: Streams,
    Load.BACKUPS: Backups,
    Load.THROTTLED: Throttled,
    Load.FROZEN: Frozen,
    Load.TRIGGERS: Triggers,
    Load.VECTORS: Vectors,
}


def make_workload(load: Load, context: WorkloadContext, pause_s: float) -> Workload:
    """Create the workload for `load`. Each of its workers pauses for a mean of `pause_s` seconds between steps."""
    return _WORKLOADS[load](context, pause_s)
