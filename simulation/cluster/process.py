"""The process of a simulated storage node, which runs on its machine between two crashes.

The process runs the real node.hosting.host.NodeHost with a simulated clock, links, event loop and store, whose syncs
take time.
"""

import asyncio
import random
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from node.base.disk_space import Gauge
from node.base.interfaces import HostSettings, outcome_of
from node.encryption.keys import StoreKeys
from node.encryption.rows import is_encrypted
from node.encryption.store import EncryptedStore
from node.hosting.host import NodeHost
from node.hosting.syncs import SYNC_STUCK_S
from node.hosting.timer import HostTimer
from node.machine.state import PartitionState
from node.membership.founding import FirstDirectories
from node.process.grpc_service import transfer_all
from node.storage.errors import StoreError
from node.storage.identity import DataMismatch
from replication.messages import PeerMessage
from runtime.root_key import RootKey
from runtime.steady_clock import SteadyClock
from simulation.base.incarnation import Incarnation
from simulation.base.knobs import Encryption, Knobs
from simulation.base.situations import EMPTIED_FOUNDER_STOPPED
from simulation.base.world import Violation
from simulation.safety.majorities import log_ends
from simulation.safety.plaintext import WatchedStore
from topology.placement.assignment import CATALOG_PARTITION
from topology.settings.partitions import SplitSettings
from wire import data_pb2

if TYPE_CHECKING:
    from simulation.cluster.machine import Machine

# The time for which a turn waits on the event loop.
TURN_DELAY_S = (0.00002, 0.0003)
SPACED_TURN_DELAY_S = (0.0003, 0.0008)
DRAIN_S = 2.0
DRAIN_GRACE_S = 0.01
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
                cluster_id=machine.cluster_id,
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
