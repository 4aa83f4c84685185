"""A simulated storage node: a machine with its disk, and the process that runs on it between two crashes.

The process runs the real node.hosting.host.NodeHost with a simulated clock, links, event loop and store, whose syncs
take time. A power loss can discard any write that no completed sync covers.
"""

import asyncio
import math
import random
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

from prometheus_client import CollectorRegistry

from node.base.counters import NodeMetrics
from node.base.disk_space import Gauge
from node.base.interfaces import HostSettings, outcome_of
from node.encryption.keys import StoreKeys
from node.encryption.rows import is_encrypted
from node.encryption.store import EncryptedStore
from node.hosting.host import NodeHost
from node.hosting.syncs import SYNC_STUCK_S
from node.hosting.timer import HostTimer
from node.machine.state import PartitionState
from node.membership.founding import FirstDirectories, identify_directory
from node.process.grpc_service import transfer_all
from node.storage.boots import has_lost_power, record_boot
from node.storage.errors import StoreError
from node.storage.identity import DataMismatch, claim, identity_in
from node.storage.recent_loads import KEPT_MS, RecentLoads
from replication.log import marks as rebuild
from replication.messages import PeerMessage
from runtime.root_key import RootKey
from runtime.secret_files import MemorySecretFile
from runtime.steady_clock import SteadyClock
from simulation.base.clock import DriftingClock
from simulation.base.incarnation import Incarnation
from simulation.base.knobs import ZONES, Encryption, Knobs
from simulation.base.situations import EMPTIED_FOUNDER_STOPPED
from simulation.base.world import Violation, World
from simulation.cluster.disk import SimulatedStore
from simulation.network.peers import Network
from simulation.safety.checks import Checks
from simulation.safety.majorities import log_ends
from simulation.safety.plaintext import WatchedStore
from topology.placement.assignment import CATALOG_PARTITION
from topology.settings.partitions import SplitSettings
from wire import catalog_pb2, data_pb2

CLUSTER_ID = "simulated"
# The time for which a turn waits on the event loop.
TURN_DELAY_S = (0.00002, 0.0003)
SPACED_TURN_DELAY_S = (0.0003, 0.0008)
SLOW_SYNC_S = (0.01, 0.3)
DRAIN_S = 2.0
DRAIN_GRACE_S = 0.01
# Restart delays: short under a supervisor, and longer if an operator restarts the process.
RESTART_S = ((0.01, 0.1), (0.1, 2.0))
# While its disk is full, a process exits at its first write, and its supervisor keeps restarting it.
_FULL_RESTART_S = (0.1, 0.5)


class SyncFailed(Exception):
    """The error of a sync that was hit by the FAILED_SYNC fault."""


class Process(Incarnation):
    """One incarnation of a node. Implements node.base.interfaces.Links and node.base.interfaces.Loop."""

    def __init__(self, machine: Machine, number: int) -> None:
        randomness = machine.world.random_stream(f"{machine.node_id}/{number}")
        super().__init__(machine.node_id, machine.world, randomness, machine.clock)
        self.node_id: str = machine.node_id
        self.machine = machine
        self.is_restarting = False
        self.accepted_epochs: dict[str, int] = {}
        # The peers to which this process has a link, connected or not.
        self.dialled: set[str] = set()
        # Steps of store rewrites with a new key, counted by simulation.cluster.services.
        self.rewrite_steps = 0
        # The response to Admin.Status and the clock of TTL sweeps, once the daemons have started.
        self.status: Callable[[], data_pb2.NodeStatus] | None = None
        self.expiry_clock = SteadyClock(machine.clock)
        keys = StoreKeys(machine.keys_file, RootKey(machine.root_key_file, machine.key_randomness.randbytes))
        if machine.knobs.cache_misses or machine.are_reads_hung:
            machine.empty_cache()
        raw: Any = machine.store
        if machine.knobs.encryption is not Encryption.NONE:
            raw = WatchedStore(raw, partial(machine.checks.plaintext.check_pair, f"{self.node_id} writes"))
        self.store = EncryptedStore(raw, keys)
        self.store.on_damage = self._stop
        assert machine.store.sums is not None
        machine.store.sums.decode = self._decrypted
        self.host = NodeHost(
            HostSettings(
                node_id=machine.node_id,
                az=machine.az,
                address=machine.address,
                founders=machine.founders,
                partitions=dict(machine.placement),
                replication=machine.knobs.replication,
                proposals_in_flight_max=machine.knobs.proposals_in_flight_max,
                durable=machine.knobs.is_durable,
                busy_arrivals=machine.knobs.busy_arrivals,
                replica_delay_ms=machine.knobs.replica_delay_ms,
                index_wait_ms=machine.knobs.index_wait_ms,
                streams=machine.knobs.streams,
                membership=machine.knobs.membership,
                vectors=machine.knobs.vectors,
                # About ten blocks, so that some seeds evict them.
                vector_cache_bytes=50_000,
                **_automatic_splits(machine.knobs),
            ),
            store=self.store,
            links=self,
            loop=self,
            clock=machine.clock,
            randomness=random.Random(self._randomness.random()),
            metrics=machine.metrics,
            stop_process=self._stop,
            keep_copy=machine.keep_copy,
        )
        self.directories = FirstDirectories(self.node_id, machine.founders, self.store, self._stop)
        self.host.space.gauge = Gauge(self.node_id, lambda: machine.free_bytes, total_bytes=lambda: machine.disk_bytes)
        machine.checks.watch(self)
        HostTimer(self.host, self.later, machine.knobs.timer_interval_s)

    def _decrypted(self, key: bytes, stored: bytes) -> tuple[bytes, bytes]:
        cipher = self.store.cipher
        return cipher.decrypt_row(key, stored) if cipher is not None and is_encrypted(stored) else (key, stored)

    def _stop(self, error: BaseException) -> None:
        if isinstance(error, SyncFailed) or (type(error) is TimeoutError and self.machine.sync_delay_s > SYNC_STUCK_S):
            self.machine.crash(power_loss=False)
        elif isinstance(error, StoreError) and self.machine.store.is_full:
            self.machine.crash(power_loss=False, restart_after_s=self._randomness.uniform(*_FULL_RESTART_S))
        elif isinstance(error, DataMismatch) and self.machine.is_stand_in:
            self.machine.checks.situations.add(EMPTIED_FOUNDER_STOPPED)
            self.later(0.0, self.machine.retire)
        elif isinstance(error, Violation):
            raise error
        else:
            raise self._world.violation(f"{self.node_id} exited with an error: {error!r}") from error

    def logged(self, event: str, fields: Mapping[str, Any]) -> None:
        if self.is_alive:
            self._world.trace_event("{} logs {} {}", self.node_id, event, fields, group=fields.get("partition"))
            self.machine.checks.event(self, event, fields)

    def follow_directory(self) -> None:
        """Update the links to match the directory of nodes, and shut down if this node was removed."""
        self.machine.network.follow_directory(self)
        if self.host.directory.is_removed:
            self.later(0.0, self.drain_and_stop)

    def restart_gracefully(self) -> None:
        self.is_restarting = True
        self.post(self.drain_and_stop)

    def drain_and_stop(self) -> None:
        """Transfer all leaderships and exit, as on SIGTERM. The process restarts unless the node was removed."""

        async def drain() -> None:
            self.host.refuse_leadership()
            await transfer_all(self.host, self.host.led_groups(), None, DRAIN_S)
            self.host.refuse_held()
            # Let the refusals reach the routers before the process exits.
            await asyncio.sleep(DRAIN_GRACE_S)
            if self.host.directory.is_removed:
                self.machine.retire()
            else:
                self.machine.stop_cleanly()

        self.loop.create_task(drain(), name="drain")

    def data_states(self) -> dict[int, PartitionState]:
        partitions = self.host.replicas
        return {group_id: one.state for group_id, one in partitions.items() if group_id != CATALOG_PARTITION}

    # ------------------------------------------------------------------ Links and Loop
    def send(self, target: str, group_id: int, message: PeerMessage) -> None:
        if self.is_alive:
            self.machine.network.send(self, target, group_id, message)

    def flush(self) -> None:
        """Do nothing: a simulated turn takes no time, so sending early gains nothing."""

    def call_soon(self, callback: Callable[[], None]) -> None:
        self._later_turn(TURN_DELAY_S, callback)

    def call_spaced(self, callback: Callable[[], None]) -> None:
        self._later_turn(SPACED_TURN_DELAY_S, callback)

    def _later_turn(self, bounds: tuple[float, float], callback: Callable[[], None]) -> None:
        self._world.at(self._randomness.uniform(*bounds), lambda: self._turn_due(callback))

    def _turn_due(self, callback: Callable[[], None]) -> None:
        if not self.is_alive:
            return
        if self._world.now < self._paused_until:
            self._deferred.append(lambda: self._turn(callback))
        else:
            # Bypass the backlog of a resumed process, so that turns interleave with the deferred arrivals.
            self.run(lambda: self._turn(callback))

    def _turn(self, callback: Callable[[], None]) -> None:
        turns_before = self.machine.metrics.turns
        callback()
        if self.is_alive and not self.machine.knobs.is_durable:
            # The operating system has the writes, which `SimulatedStore.as_of` can still take away.
            self.machine.store.sync_first(self.machine.store.unsynced_batches)
            self.machine.checks.majorities.synced(self.node_id, log_ends(self.host.replicas.groups))
        # Check only after real turns. Range reads also run here, possibly before a snapshot install is written.
        if self.is_alive and self.machine.metrics.turns != turns_before:
            self.machine.checks.turn_ended(self)

    def sync_in_thread(self, _sync: Callable[[], None], ended: Callable[[BaseException | None], None]) -> None:
        """Simulate a sync that covers the batches written so far and completes after a random delay."""
        machine = self.machine
        covered, ends = machine.store.unsynced_batches, log_ends(self.host.replicas.groups)
        seconds = machine.sync_seconds(self._randomness)

        def finished() -> None:
            if machine.next_sync_fails:
                machine.next_sync_fails = False
                ended(SyncFailed("input/output error"))
                return
            machine.store.sync_first(covered)
            machine.checks.majorities.synced(self.node_id, ends)
            ended(None)

        self.later(seconds, finished)

    def compute_in_thread(self, _thread: str, work: Callable[[], object], ended: Callable[[object], None]) -> None:
        """Simulate a thread by running `work` after a delay of `compute_s`."""
        self.later(self.machine.compute_s, lambda: ended(outcome_of(work)))

    def read_in_thread(self, work: Callable[[], object], ended: Callable[[object], None]) -> None:
        machine = self.machine

        def finished() -> None:
            if machine.are_reads_hung:
                machine.hung_reads.append(partial(self.post, finished))
            else:
                ended(outcome_of(work))

        self.later(self._randomness.uniform(*machine.disk_read_s), finished)


def _automatic_splits(knobs: Knobs) -> dict[str, Any]:
    if not knobs.automatic_split_bytes:
        return {}
    splits = SplitSettings(rest_ms=1000).model_copy(update={"size_bytes": knobs.automatic_split_bytes})
    return {"splits": splits, "partitions_max": knobs.children[-1]}


class Machine:
    """A node's disk and clock, and its process while one is running."""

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
        self.crashes = self._boots = 0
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
            identify_directory(store, self.node_id, self._randomness.getrandbits(63), is_new=is_new)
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
        self.slow_syncs_until, self.slow_sync_s = self.world.now + seconds, (delay_s, delay_s)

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
