"""All fault types, by the name that scenario files use."""

from __future__ import annotations

from typing import get_args

from chaos.faults import background, containers, damage, machine, membership, mix, network, processes, regions, splits
from chaos.faults.base import ChaosFault

CLASSES: tuple[type[ChaosFault], ...] = (
    processes.Kill,
    processes.Pause,
    processes.Stop,
    processes.RollingRestart,
    processes.RestartAll,
    network.Isolate,
    network.Cut,
    network.Reset,
    network.SlowLink,
    machine.SlowSync,
    machine.HungReads,
    machine.SyncFailure,
    machine.InjectedDiskFull,
    machine.DiskFull,
    machine.ClockSkew,
    machine.Stall,
    damage.Damage,
    membership.AddNode,
    membership.RemoveNode,
    membership.LoseNode,
    splits.SplitPartition,
    background.KillWorkers,
    background.ArchiveAway,
    regions.KillRegion,
    mix.Mix,
    containers.Disconnect,
)


def type_name_of(kind: type[ChaosFault]) -> str:
    """Return the value of `fault:` that selects this class."""
    type_name: str = get_args(kind.model_fields["fault"].annotation)[0]
    return type_name


FAULTS: dict[str, type[ChaosFault]] = {type_name_of(kind): kind for kind in CLASSES}
mix.Mix.known = {type_name: kind for type_name, kind in FAULTS.items() if kind is not mix.Mix}
