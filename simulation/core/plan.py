"""Chooses the random settings (knobs) of a core run from its seed. Pure."""

import random
from dataclasses import replace

from replication.group import ReplicationSettings
from simulation.base.knobs import Encryption, Fault, Knobs
from simulation.base.log_events import AIMS
from topology.settings.cluster import MembershipSettings

FAULTS_S = 5.0
_MAY_LOSE_PROBABILITY = 0.2
_PARTIAL_LOSS_PROBABILITY = 0.1
_ENCRYPTION_PROBABILITY = 0.1
_POWER_CUT_PROBABILITY = 0.12
_SILENT_LOSS_PROBABILITY = 0.08
# Pairs of (machines, partitions). Three machines are cheapest, but leave no spare node to move a replica to.
_SHAPES = ((3, 1), (4, 1), (4, 1), (4, 1), (4, 2), (5, 1), (5, 3))
_DISK_FAULTS = (Fault.FORGETFUL_DISKS, Fault.FORGETFUL_DISKS, Fault.LOST_DISK, Fault.LOST_MACHINE)
_OTHER_FAULTS = (
    *(Fault.KILL, Fault.POWER_LOSS, Fault.BLACKOUT, Fault.PAUSE, Fault.RESET, Fault.CUT, Fault.ISOLATE, Fault.SILENCE),
    *(Fault.SLOW_LINK, Fault.LOSSY_LINK, Fault.SLOW_SYNC, Fault.FAILED_SYNC, Fault.FULL_DISK, Fault.LOW_SPACE),
    *(Fault.TRANSFER, Fault.ROLLING_RESTART, Fault.CLOCK_RATE, Fault.EMPTIED_FOUNDERS),
)


def draw_core_knobs(rng: random.Random, splits: bool | None) -> Knobs:
    """Choose the knobs of a core run. Every run has splits unless `splits` is False."""
    machines, partitions = rng.choice(_SHAPES)
    may_lose = rng.random() < _MAY_LOSE_PROBABILITY
    faults = (
        *rng.sample(_OTHER_FAULTS, rng.randint(1, 3)),
        *rng.sample(_DISK_FAULTS, may_lose + rng.choice((0, 1, 1))),
    )
    knobs = Knobs(
        replication=_draw_replication(rng),
        proposals_in_flight_max=rng.choice((6, 64)),
        latency_s=rng.choice((0.0005, 0.003)),
        sync_s=rng.choice((0.001, 0.004, 0.02)),
        slow_sync_probability=rng.choice((0.0, 0.02, 0.1)),
        clock_drift=rng.choice((0.0, 0.03)),
        fault_interval_s=rng.choice((0.4, 0.8, 2.0)),
        faults=faults,
        faults_end_s=FAULTS_S,
        timer_interval_s=0.04,
        request_rate=rng.choice((4.0, 12.0)),
        machines=machines,
        partitions=partitions,
        has_routers=False,
        may_lose=may_lose,
        aimed_at=rng.choice(AIMS),
        hurries_first_election=rng.random() < 0.8,
        replica_delay_ms=rng.choice((0, 0, 0, 150)),
        resend_probability=rng.choice((0.0, 0.3)),
        busy_arrivals=rng.choice((1, 4)),
        membership=MembershipSettings(replace_after_ms=rng.choice((2000, 5000))),
        split_report_delay_s=rng.choice((0.0, 0.0, 1.0)),
    )
    if (chance := rng.random()) < _PARTIAL_LOSS_PROBABILITY:
        knobs = _with_partial_loss(knobs)
    elif chance < _PARTIAL_LOSS_PROBABILITY + _ENCRYPTION_PROBABILITY:
        knobs = _with_encryption(knobs)
    if splits is False:
        return knobs
    return replace(knobs, splits=rng.randint(1, 2), automatic_split_bytes=rng.choice((0, 0, 0, 1000)))


def with_power_cuts(knobs: Knobs, rng: random.Random) -> Knobs:
    """In some runs, replace the faults of disks with one of the two in simulation.faults.power_cuts."""
    chance = rng.random()
    faults = tuple(fault for fault in knobs.faults if fault not in (*_DISK_FAULTS, Fault.EMPTIED_FOUNDERS))
    if chance < _POWER_CUT_PROBABILITY:
        faults = tuple(fault for fault in faults if fault not in (Fault.POWER_LOSS, Fault.BLACKOUT))
        return replace(knobs, faults=(*faults, Fault.POWER_CUT), is_durable=False, may_lose=True)
    if chance < _POWER_CUT_PROBABILITY + _SILENT_LOSS_PROBABILITY and knobs.encryption is Encryption.NONE:
        return replace(knobs, faults=(*faults, *[Fault.SILENT_LOSS] * 2), may_lose=True)
    return knobs


def _with_partial_loss(knobs: Knobs) -> Knobs:
    """Return knobs for a run that loses one of five machines and at most one disk.

    Some groups then lose their quorum and stop, while the other groups must heal.
    """
    faults = (*(fault for fault in knobs.faults if fault not in _DISK_FAULTS), *[Fault.LOST_MACHINE] * 3)
    return replace(knobs, machines=5, partitions=3, may_lose=True, faults=faults, fault_interval_s=0.8)


def _with_encryption(knobs: Knobs) -> Knobs:
    """Encrypt the table while space is low. Lose no machine, because a lost node blocks encryption until removed."""
    faults = (*(fault for fault in knobs.faults if fault is not Fault.LOST_MACHINE), *[Fault.LOW_SPACE] * 2)
    return replace(knobs, encryption=Encryption.ALL_LATER, faults=faults)


def _draw_replication(rng: random.Random) -> ReplicationSettings:
    return ReplicationSettings(
        election_timeout_min_s=0.3,
        election_timeout_max_s=0.6,
        heartbeat_s=0.095,
        append_bytes_max=rng.choice((300, 100_000)),
        append_window_entries=rng.choice((8, 4096)),
        log_entries_kept=rng.choice((2, 8, 40)),
        snapshot_chunk_bytes=rng.choice((600, 64 << 10)),
        snapshot_window_chunks=rng.choice((1, 3)),
        read_lease=(leases := rng.random()) < 0.3,
        short_lease=leases >= 0.6,
        shares_cores=rng.random() < 0.5,
    )
