"""Chooses the random settings of a DAX run from its seed. Pure.

Each seed has few kinds of fault, few keys and small limits, so that requests overlap and limits are reached.
"""

import enum
import random
from dataclasses import dataclass

# One in this many seeds runs on a simulated storage cluster, which is much slower than the model.
_STORED_EVERY = 5
# The margin between LEASE_S and LEASE_WAIT_S allows clocks to be up to a seventh fast or slow.
DRIFT_MAX = 0.14


class DaxFault(enum.Enum):
    KILL = "dax_kill"
    POWER_LOSS = "dax_power_loss"  # peers do not notice that its links have closed
    KILL_ALL = "dax_kill_all"
    STOP = "dax_stop"  # a graceful stop
    STOP_ALL = "dax_stop_all"
    PAUSE = "dax_pause"
    RESET = "dax_reset"  # a node's links break
    CUT = "dax_cut"  # one direction between two nodes delivers nothing
    ISOLATE = "dax_isolate"  # a node reaches the database, but no other node
    SLOW_LINK = "dax_slow_link"
    CONGESTION = "dax_congestion"
    CLOCK_RATE = "dax_clock_rate"
    FLUSH = "dax_flush"
    DATABASE_SLOW = "database_slow"
    DATABASE_FLAKY = "database_flaky"  # requests are refused, or end with an unknown outcome
    DATABASE_CUT = "database_cut"  # one node cannot reach the database
    DATABASE_DOWN = "database_down"
    RECORD_READ_ONLY = "record_read_only"  # one node cannot write the leadership record
    LATE_WRITES = "late_writes"  # writes take effect seconds late, and a node exits in the meantime


_FAILOVERS = (DaxFault.KILL, DaxFault.PAUSE, DaxFault.ISOLATE, DaxFault.DATABASE_SLOW)
_PARTITIONS = (DaxFault.CUT, DaxFault.ISOLATE, DaxFault.DATABASE_CUT, DaxFault.RECORD_READ_ONLY, DaxFault.CLOCK_RATE)
_RESTARTS = (DaxFault.STOP, DaxFault.STOP_ALL, DaxFault.KILL_ALL, DaxFault.DATABASE_FLAKY, DaxFault.LATE_WRITES)
_LINKS = (DaxFault.RESET, DaxFault.SLOW_LINK, DaxFault.CONGESTION, DaxFault.FLUSH)
_MIXES = (_FAILOVERS, _PARTITIONS, _RESTARTS, _LINKS)


@dataclass(frozen=True, slots=True, kw_only=True)
class DaxPlan:
    is_stored: bool
    nodes: int
    keys: int
    # The mean pause between two bursts of requests.
    pause_s: float
    write_share: float
    bypass_share: float
    cache_bytes: int
    ttl_ms: int
    link_latency_s: float
    database_latency_s: float
    clock_drift: float
    # Overrides for dax.cache.doubts. By default, one unknown outcome would keep a key uncached for the whole run.
    doubt_s: float
    doubted_keys_max: int
    faults: tuple[DaxFault, ...]
    fault_interval_s: float
    faults_s: float
    # Whether the last scenario cuts the leader off from the database, instead of stopping, killing or pausing it.
    ends_with_cut_leader: bool

    @property
    def node_ids(self) -> list[str]:
        return [f"d{number}" for number in range(1, self.nodes + 1)]


def draw_plan(seed: int, rng: random.Random) -> DaxPlan:
    faults = rng.choice(_MIXES) if rng.random() < 0.4 else tuple(rng.sample(list(DaxFault), rng.randint(1, 5)))
    return DaxPlan(
        is_stored=seed % _STORED_EVERY == 0,
        nodes=rng.choice((1, 2, 2, 3, 3, 3, 3, 4, 5)),
        keys=rng.choice((2, 5, 12, 30)),
        pause_s=rng.choice((0.06, 0.12, 0.25)),
        write_share=rng.choice((0.1, 0.3, 0.6)),
        bypass_share=rng.choice((0.0, 0.0, 0.05)),
        cache_bytes=rng.choice((4096, 1 << 20, 1 << 20)),
        ttl_ms=rng.choice((0, 500, 3000, 300_000, 300_000)),
        link_latency_s=rng.choice((0.0003, 0.003, 0.02)),
        database_latency_s=rng.choice((0.002, 0.01, 0.04)),
        clock_drift=rng.choice((0.0, 0.0, DRIFT_MAX)),
        doubt_s=rng.choice((2.0, 6.0, 6.0, 12.0)),
        doubted_keys_max=rng.choice((3, 1000, 1000, 1000)),
        faults=faults,
        fault_interval_s=rng.choice((1.0, 2.5, 5.0)),
        faults_s=25.0,
        ends_with_cut_leader=rng.random() < 0.15,
    )
