"""All fault types, by the name that scenario files use."""

from chaos.faults import background, containers, damage, machine, membership, mix, network, processes, regions, splits
from chaos.faults.base import ChaosFault
from chaos.faults.requests import RequestFault
from chaos.faults.shared import derive
from runtime.spelling import expected_one_of
from topology.base import faults as table

SCENARIO_ONLY: dict[str, type[ChaosFault]] = {
    "stop": processes.Stop,
    "rolling_restart": processes.RollingRestart,
    "restart_all": processes.RestartAll,
    "disk_full": machine.DiskFull,
    "damage": damage.Damage,
    "add_node": membership.AddNode,
    "remove_node": membership.RemoveNode,
    "lose_node": membership.LoseNode,
    "split": splits.SplitPartition,
    "kill_workers": background.KillWorkers,
    "archive_away": background.ArchiveAway,
    "kill_region": regions.KillRegion,
    "mix": mix.Mix,
    "disconnect": containers.Disconnect,
}


def _base_of(row: table.Fault) -> type[ChaosFault]:
    if row.victims == "processes":
        return processes.Kill if row.name == "kill" else processes.Pause
    if row.victims == "nodes":
        return machine.FatalDiskFault if row.stops_node else machine.MachineFault
    return network.LinkFault if row.victims == "links" else RequestFault


FAULTS = {row.name: derive(row, _base_of(row)) for row in table.FAULTS} | SCENARIO_ONLY


def class_of(name: object) -> type[ChaosFault]:
    """Return the fault type for any spelling of its name. Raises ValueError."""
    for known, kind in FAULTS.items():
        if table.fault_name(known) == table.fault_name(name):
            return kind
    reason = f"unknown fault {name!r}" if name else "`fault:` is required"
    raise ValueError(reason + expected_one_of(str(name or ""), FAULTS))


mix.Mix.class_of = class_of
for _name, _kind in FAULTS.items():
    _kind.type_name = _name
