"""The machine of a simulated storage node: its disk, its clock, and the starts and crashes of its process.

A power loss can discard any write that no completed sync covers.
"""

import math
import random
from collections.abc import Callable, Iterable, Mapping

from prometheus_client import CollectorRegistry

from node.base.counters import NodeMetrics
from node.membership.founding import identify_directory
from node.storage.boots import has_lost_power, record_boot
from node.storage.identity import claim, identity_in
from node.storage.recent_loads import KEPT_MS, RecentLoads
from replication.log import marks as rebuild
from runtime.secret_files import MemorySecretFile
from simulation.base.clock import DriftingClock
from simulation.base.knobs import ZONES, Knobs
from simulation.base.world import World
from simulation.cluster.disk import SimulatedStore
from simulation.cluster.process import Process
from simulation.network.peers import Network
from simulation.safety.checks import Checks
from wire import catalog_pb2

CLUSTER_ID = "simulated"
SLOW_SYNC_S = (0.01, 0.3)
# Restart delays: short under a supervisor, and longer if an operator restarts the process.
RESTART_S = ((0.01, 0.1), (0.1, 2.0))


class Machine:
    """A node's disk and clock, and its process while one is running."""

    cluster_id = CLUSTER_ID

    def __init__(
        self,
        node_id: str,
        world: World,
        network: Network,
        checks: Checks,
        knobs: Knobs,
        placement: Mapping[int, tuple[str, ...]],
        clock_speed: float = 1.0,
        *,
        is_stand_in: bool = False,
    ) -> None:
        """`placement` maps each partition of the cluster to its initial nodes."""
        # A stand-in runs in place of another machine, on an empty directory. That machine's `stand_in` refers to it.
        self.is_stand_in = is_stand_in
        self.stand_in: Machine | None = None
        self.node_id = node_id
        self.placement = placement
        self.founding = catalog_pb2.Catalog()
        self.az = ZONES.get(node_id, "")
        self.address = ""
        # The addresses of the founding nodes.
        self.founders = dict.fromkeys(knobs.nodes, "")
        self.world = world
        self.network = network
        self.checks = checks
        self.knobs = knobs
        self.store = SimulatedStore(world)
        self.disk_bytes = self.free_bytes = knobs.disk_bytes
        self.space_taken_at = 0.0
        self.keys_file = MemorySecretFile(name=f"{node_id}/keys")
        # `Cluster` replaces this file with the one that all its nodes and routers share.
        self.root_key_file = MemorySecretFile(name="root.key")
        self.key_randomness = world.random_stream(f"{node_id}/keys")
        self.metrics = NodeMetrics(CollectorRegistry())
        self.process: Process | None = None
        self.has_power = True
        self.is_kept_down = False
        # Set by a fault that is never healed. The replicas here may then stay behind, so workloads do not inspect them.
        self.is_faulty = False
        self.next_sync_fails = False
        # The duration of work that a real node does in a thread.
        self.compute_s = 0.02
        # The shortest and the longest duration of a disk read.
        self.disk_read_s = (0.0, knobs.cache_misses.read_s if knobs.cache_misses else 0.0)
        self.are_reads_hung = False
        self.hung_reads: list[Callable[[], None]] = []
        self.slow_syncs_until = 0.0
        # When the latest slow or hung disk operation ends.
        self.stalled_until = -math.inf
        self.slow_sync_s = SLOW_SYNC_S
        self.crashes = 0
        self._boots = 0
        # No run reads the copy of a store with a diverged replica, so only its name exists.
        self.keep_copy: Callable[[], str] | None = lambda: f"{node_id}.damaged"
        self.on_start: list[Callable[[Process], None]] = []
        self.on_crash: list[Callable[[Process], None]] = []
        self.on_retired: Callable[[], object] = lambda: None
        self._randomness = world.random_stream(f"{node_id} at {world.now}" if is_stand_in else node_id)
        self.clock = checks.clocks[node_id] = DriftingClock(world, self._randomness, knobs.clock_drift, clock_speed)

    def start(self) -> None:
        """Start the process, unless it is already running or the machine must stay down."""
        if self.process is not None or not self.has_power or self.is_kept_down or self.stand_in is not None:
            return
        self.world.trace_event(f"{self.node_id} starts")
        is_new = identity_in(self.store) is None
        try:
            self._claim(self.store)
            self.process = process = Process(self, self.crashes)
        except Exception as error:
            raise self.world.violation(f"{self.node_id} cannot start: {error!r}") from error
        if is_new and (self.is_stand_in or self.knobs.hurries_first_election):
            process.host.hurry_first_elections(self.founding)
        self.network.process_started(process)
        process.host.directory.on_changed = process.follow_directory
        process.follow_directory()
        for started in self.on_start:
            started(process)

    def _claim(self, store: SimulatedStore, **nonce: int) -> SimulatedStore:
        """Claim the store for this node, as node.process.wiring does at startup. Succeeds even on a full disk."""
        is_new, is_full, store.is_full = identity_in(store) is None, store.is_full, False
        boot_id = f"{self.node_id} boot {self._boots}"
        if has_lost_power(store, boot_id):
            nonce["cut_nonce"] = self._randomness.getrandbits(64)
        claim(store, node_id=self.node_id, cluster_id=CLUSTER_ID, partitions=dict(self.placement), **nonce)
        record_boot(store, None if self.knobs.is_durable else boot_id)
        if self.node_id in self.founders:
            identify_directory(store, self.node_id, self._randomness.getrandbits(63))
        if is_new or not self.knobs.is_durable:
            store.flush()
        store.is_full = is_full
        return store

    def crash(self, *, power_loss: bool, restart_after_s: float | None = None) -> None:
        """Kill the process and restart it after a delay. A power loss may also discard unsynced batches."""
        process = self.process
        if process is None:
            return
        written = kept = self.store.unsynced_batches
        if power_loss:
            # The write-ahead log is torn at a random byte, or in half of the cases where the last sync ended.
            torn_at = self._randomness.choice((0, self._randomness.randint(0, self.store.unsynced_bytes)))
            kept = self.store.batches_within(torn_at)
        self.world.trace_event(f"{self.node_id} crashes and keeps {kept} of {written} unsynced batches")
        process.die()
        self.process = None
        self.crashes += 1
        self.next_sync_fails = False
        self.store = self.store.crash(kept)
        self.network.process_died(process)
        self.checks.process_ended(self.node_id)
        for crashed in self.on_crash:
            crashed(process)
        seconds = (
            self._randomness.uniform(*self._randomness.choice(RESTART_S))
            if restart_after_s is None
            else restart_after_s
        )
        self.world.at(seconds, self.start)

    def stop_cleanly(self) -> None:
        """End the process as on SIGTERM, and restart it after a delay."""
        self.crash(power_loss=False)
        if not (self.knobs.is_durable or self.store.is_full):
            record_boot(self.store, None)
            self.store.flush()

    def retire(self) -> None:
        """Switch the machine off permanently."""
        self.crash(power_loss=True)
        self.world.trace_event(f"{self.node_id} is switched off permanently")
        self.has_power = False
        self.on_retired()

    def lose_disk(self, restart_after_s: float | None = None) -> None:
        """Kill the process, and restart it on an empty disk with --rebuild."""
        self.world.trace_event(f"{self.node_id} loses its disk")
        self.continue_with(self.replaced_store(), restart_after_s, is_replaced=True)

    def replaced_store(self) -> SimulatedStore:
        """Return an empty store with the rebuild marks that a start with --rebuild sets."""
        return self._claim(SimulatedStore(self.world), rebuild_nonce=self._randomness.getrandbits(64))

    def cut_store(self, moment: float) -> SimulatedStore:
        """Return the store as of an earlier `moment`, after its node has found the file SYNCED ahead of the log."""
        return self._claim(self.store.as_of(moment), cut_nonce=self._randomness.getrandbits(64))

    def reboot(self, moment: float) -> SimulatedStore:
        """Start a new boot, and return the store as of an earlier `moment`, after its node has opened it."""
        self._boots += 1
        store = self.store.as_of(moment)
        # A node that had stopped cleanly must not record the new boot before it runs.
        return self._claim(store) if has_lost_power(store, "") else store

    def continue_with(self, store: SimulatedStore, restart_after_s: float | None, *, is_replaced: bool) -> None:
        """Kill the process, and restart it with a store that has lost data."""
        self.crash(power_loss=True, restart_after_s=restart_after_s)
        self.checks.disk_failed(self.node_id)
        self.store = store
        if is_replaced:
            self.keys_file = MemorySecretFile(name=self.keys_file.name)

    def restore_directory(self) -> None:
        """Retire the stand-in, if there is one, and restart on the real directory."""
        if self.stand_in is not None:
            self.stand_in.retire()
            self.stand_in = None
            self.start()

    @property
    def possible_groups(self) -> list[int]:
        """The ids of all groups that may exist, including children with unexpected ids after a catalog recovery."""
        return sorted({*self.placement, *self.knobs.children, *self.checks.ranges.children})

    @property
    def rebuilding(self) -> list[int]:
        """The groups that have a durable rebuild mark on this disk, including those that have no replica here yet."""
        durable = self.store.crash()
        return [group_id for group_id in self.possible_groups if rebuild.read_mark(durable, group_id) is not None]

    def empty_cache(self) -> None:
        """Make the next read of every row a cache miss."""
        misses = self.knobs.cache_misses
        self.store.cached = RecentLoads(self.clock.wall_ms, misses.cached_ms if misses else KEPT_MS)

    def hang_reads(self) -> None:
        """Empty the cache, and complete no disk read until `resume_reads`, even after a restart."""
        self.world.trace_event(f"the disk reads of {self.node_id} hang")
        self.are_reads_hung = True
        self.empty_cache()

    def resume_reads(self) -> None:
        self.are_reads_hung = False
        while self.hung_reads:
            self.stalled_until = max(self.stalled_until, self.world.now)
            self.world.at(0.0, self.hung_reads.pop(0))

    def slow_down_syncs(self, seconds: float, delay_s: float) -> None:
        """Make every sync that starts within `seconds` take `delay_s`."""
        self.slow_syncs_until = self.world.now + seconds
        self.slow_sync_s = (delay_s, delay_s)

    @property
    def sync_delay_s(self) -> float:
        return self.slow_sync_s[1] if self.world.now < self.slow_syncs_until else 0.0

    def sync_seconds(self, randomness: random.Random) -> float:
        """Sample the duration of a sync that starts now."""
        is_slow = self.world.now < self.slow_syncs_until
        if is_slow or randomness.random() < self.knobs.slow_sync_probability:
            seconds = randomness.uniform(*(self.slow_sync_s if is_slow else SLOW_SYNC_S))
            self.stalled_until = self.world.now + seconds
            return seconds
        return self.knobs.sync_s * randomness.uniform(0.3, 1.7)


def newest_catalog(machines: Iterable[Machine]) -> catalog_pb2.Catalog | None:
    copies = [machine.process.host.manager.catalog for machine in machines if machine.process is not None]
    return max(copies, key=lambda copy: copy.version).whole() if copies else None
