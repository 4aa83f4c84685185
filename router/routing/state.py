"""Routing decisions: where each operation is sent, and when it is parked, retried or failed.

Pure: time is an argument, and operations are sent through the `Stream` interface. Invariants:
- A write that was sent is resent only if a node reported that it did not propose the write, or if the write is in doubt
  and safe to retry.
- A write is safe to retry if the partition records its request id and every attempt was addressed to the leader of one
  specific term. An earlier attempt is then evaluated before the retry or never, so the retry's result is valid.
- Transaction operations may be resent at any time, because the partition stores its responses.
- A write in doubt ends with a result or as UNKNOWN, never with an error that implies it had no effect.
- Every operation ends by its deadline, and the number of waiting operations is bounded.
docs/decisions/0018_request_ids.md has the proof.
"""

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import Protocol

from router import limits
from router.routing.partition_map import PartitionMap, read_order
from router.routing.pending import FINAL_STATUSES, Failure, Pending
from router.routing.route import Route
from router.routing.silent_nodes import SilentNodes
from runtime.memory import LARGE_BYTES_MIN
from topology.placement.assignment import CATALOG_PARTITION
from wire import data_pb2 as pb


class Stream(Protocol):
    def send(self, pending: Pending) -> bool:
        """Queue an operation for the next frame. Returns False if the queue is at its byte limit."""
        ...


class RoutingState:
    """Tracks every operation from `submit` until it completes or fails."""

    def __init__(
        self,
        *,
        streams: Mapping[str, Stream],
        own_az: str,
        node_ids: Iterable[str],
        in_flight_max: int,
        next_id: Callable[[], int],
        replica_delay_ms: int = 0,
    ) -> None:
        """The caller keeps a stream in `streams` for every node that comes up.

        `node_ids` are the nodes that serve catalog reads until the first catalog arrives. `next_id` gives each retry a
        new operation id, so that a late response to an earlier attempt is not mistaken for the retry's.
        """
        self._streams = streams
        self._own_az = own_az
        self._in_flight_max = in_flight_max
        self._replica_delay_ms = replica_delay_ms
        # A replica delay is meant to produce stale reads, so avoid the leader, which is never stale.
        self._avoids_leaders = replica_delay_ms > 0
        self._prefers_leaders = False
        self._next_id = next_id
        self._routes: dict[int, Route] = {}
        # For each connected node, the operations handed to its stream, keyed by id and in the order they were sent.
        self._outstanding: dict[str, dict[int, Pending]] = {}
        self._silent = SilentNodes()
        self.slow_nodes = self._silent.slow
        # The last hybrid time reported by each connected node. All its future timestamps are later.
        self.node_times: dict[str, int] = {}
        self._delayed: list[tuple[float, Pending]] = []
        self._waiting = 0
        self._scanned_at_s = 0.0
        # Called with a partition's children before any operation is rerouted to them.
        self.on_split: Callable[[int, pb.Moved], None] = lambda _partition, _moved: None
        self.retries = 0
        self.repeats = 0
        self.late_results = 0
        catalog = self._route(CATALOG_PARTITION)
        catalog.replicas = catalog.reads = tuple(node_ids)

    # --- events ----------------------------------------------------------------------------------------------------

    def map_changed(self, partition_map: PartitionMap, now_s: float) -> None:
        """Update the replicas of all routes from a new partition map, and resubmit the parked operations."""
        self._avoids_leaders = partition_map.delays_replicas(self._replica_delay_ms)
        self._prefers_leaders = partition_map.holds_followers
        for partition, replicas in partition_map.replicas.items():
            route = self._route(partition)
            route.replicas = replicas
            route.reads = read_order(partition, replicas, partition_map.azs, self._own_az)
            self._wake(route, now_s)

    def node_up(self, node_id: str, now_s: float, hybrid_time: int) -> None:
        """Register a node's newly opened stream. All the node's future timestamps are later than `hybrid_time`.

        `hybrid_time` is needed now, because the writes that wait for this node are sent immediately. A write that is
        sent before the node's time is known could not be retried on a partition that has evicted any request id.
        """
        self._outstanding.setdefault(node_id, {})
        self.node_responded(node_id, now_s, hybrid_time)
        for route in list(self._routes.values()):
            if route.parked and (node_id == route.leader or node_id in route.replicas):
                self._wake(route, now_s)

    def node_down(self, node_id: str, now_s: float) -> None:
        """Unregister a node whose stream was lost, and reroute or fail the operations that were on it."""
        lost = self._outstanding.pop(node_id, {})
        self._silent.forget(node_id)
        # After a restart, the node may report an earlier time.
        self.node_times.pop(node_id, None)
        for pending in lost.values():
            self._reroute_lost(pending, now_s)

    def node_removed(self, node_id: str) -> None:
        """Stop treating a removed node as a leader. The operations in flight on its stream can still complete."""
        for route in self._routes.values():
            if route.leader == node_id:
                route.leader = ""

    def node_responded(self, node_id: str, now_s: float, hybrid_time: int = 0) -> None:
        """Record that a frame arrived from the node, and the node's hybrid time if the frame has one. Hot path."""
        silent = self._silent
        silent.last_received_s[node_id] = now_s
        if silent.avoided:
            silent.avoided.discard(node_id)
        if hybrid_time:
            self.node_times[node_id] = hybrid_time

    def leader_hint(self, node_id: str, partition: int, leader: str, term: int, now_s: float) -> None:
        """Apply `node_id`'s report of who leads `partition` ("" if it knows no leader). Older terms are ignored."""
        route = self._route(partition)
        if term < route.term:
            return
        if not leader and term == route.term and route.leader != node_id:
            # Another node has lost contact with the leader of this term, but the leader has not stepped down.
            return
        before = route.leader
        route.term = route.leader_term = term
        route.leader = leader
        if leader:
            self._wake(route, now_s)
            if before != leader:
                # Check every other node, because a candidate's earlier hint may already have cleared `before`.
                for other in [node_id for node_id in self._outstanding if node_id != leader]:
                    self._move_reads(other, partition, now_s)

    def result(self, node_id: str, result: pb.Result, now_s: float) -> None:
        """Complete, retry or fail the operation that a node's result belongs to. Hot path."""
        outstanding = self._outstanding.get(node_id)
        pending = outstanding.pop(result.id, None) if outstanding is not None else None
        if pending is None:
            self.late_results += 1
            return
        status = result.status
        if status in FINAL_STATUSES:
            if pending.attempts > 1:
                self._learn_leader(node_id, pending, now_s)
            pending.done = True
            pending.complete(result)
            return
        pending.node = ""
        if status == pb.UNKNOWN and not pending.is_read:
            self._retry_in_doubt(pending, now_s)
            return
        if status in (pb.MOVED, pb.ASK_PARENT):
            moved = pb.Moved.FromString(result.item)
            self.on_split(pending.partition, moved)
            if pending.follow(moved, self._next_id()):
                self._resubmit(pending, now_s)
            else:
                self._give_up(pending, Failure.MOVED)
            return
        if status == pb.FORGOTTEN:
            # For a client's first attempt (CLIENT), FORGOTTEN only means that it arrived too late and was not applied.
            self._give_up(pending, Failure.FORGOTTEN if pending.owner == pb.CLIENT else Failure.UNKNOWN)
            return
        # From here on, the operation is a read or was never proposed, so it is safe to retry.
        pending.sent = False
        pending.overloaded = status == pb.OVERLOADED
        if pending.is_eventual:
            self._next_replica(node_id, pending, now_s)
        elif status in (pb.NOT_LEADER, pb.WRONG_PARTITION):
            self._not_leader(node_id, pending, result.leader, now_s)
        else:
            self._delay(pending, now_s)

    def tick(self, now_s: float) -> None:
        """Resubmit operations whose backoff has ended, enforce deadlines and send probes. Called every TICK_MS."""
        if self._delayed:
            due = [pending for at_s, pending in self._delayed if at_s <= now_s]
            if due:
                self._delayed = [entry for entry in self._delayed if entry[0] > now_s]
                for pending in due:
                    self._waiting -= 1
                    if not pending.done:
                        self._resubmit(pending, now_s)
        if (now_s - self._scanned_at_s) * 1000 >= limits.DEADLINE_SCAN_MS:
            self._scanned_at_s = now_s
            self._expire(now_s)
            self._reroute_deposed_writes(now_s)
            self._move_late_reads(now_s)
            if self._waiting:
                self._probe(now_s)

    # --- queries ---------------------------------------------------------------------------------------------------

    @property
    def waiting(self) -> int:
        """The number of operations that wait in the router for a leader, a replica or the end of a backoff."""
        return self._waiting

    @property
    def live_nodes(self) -> tuple[str, ...]:
        return tuple(self._outstanding)

    def outstanding(self) -> dict[str, int]:
        """Return the number of operations on each connected node's stream. Safe to call from the scrape's thread."""
        return {node_id: len(operations) for node_id, operations in list(self._outstanding.items())}

    def unresponsive_nodes(self, now_s: float) -> list[str]:
        return self._silent.unresponsive(self._outstanding, now_s)

    def can_reconnect(self, node_id: str) -> bool:
        """Whether every operation on the node's stream could be retried on a new one."""
        return all(pending.is_read or pending.is_retryable for pending in self._outstanding.get(node_id, {}).values())

    def leader_of(self, partition: int) -> tuple[str, int]:
        """Return the partition's presumed leader ("" if unknown) and the highest term seen."""
        route = self._routes.get(partition)
        return (route.leader, route.term) if route is not None else ("", 0)

    def have_one_leader(self, partitions: list[int]) -> bool:
        """Whether a single node is the presumed leader of all these partitions."""
        leader = self.leader_of(partitions[0])[0]
        return bool(leader) and all(self.leader_of(partition)[0] == leader for partition in partitions)

    @property
    def idle(self) -> bool:
        """Whether no operation is in flight or waiting."""
        return not self._waiting and not any(self._outstanding.values())

    # --- sending ---------------------------------------------------------------------------------------------------

    def _route(self, partition: int) -> Route:
        route = self._routes.get(partition)
        if route is None:
            route = self._routes[partition] = Route()
        return route

    def submit(self, pending: Pending, now_s: float, *, first: bool = True) -> None:
        """Hand an operation to a stream, or park it until one is available. `first` is False for a retry. Hot path."""
        route = self._routes.get(pending.partition)
        if route is None:
            route = self._route(pending.partition)
        if pending.is_eventual:
            node_id = self._replica_for(route, pending)
            if node_id:
                self._send(node_id, pending, now_s, first=first)
                return
        elif route.leader in self._outstanding:
            if pending.is_remembered:
                self._stamp_write(route.leader, pending, route.term if pending.in_doubt else route.leader_term)
            self._send(route.leader, pending, now_s, first=first)
            return
        self._park(route, pending)

    def _replica_for(self, route: Route, pending: Pending) -> str:
        """Return the preferred connected replica not yet tried, or "" if none. Silent or slow nodes come last."""
        fallback = ""
        if self._prefers_leaders:
            pending.prefers_leader = True
        for node_id in route.reads_of(pending, avoids_leader=self._avoids_leaders):
            if node_id in self._outstanding and node_id not in pending.tried:
                if node_id not in self._silent.avoided and node_id not in self.slow_nodes:
                    return node_id
                fallback = fallback or node_id
        return fallback

    def _stamp_write(self, node_id: str, pending: Pending, term: int) -> None:
        """Address a write to the leader of `term` (0 for any leader), and mark it as a retry if in doubt. Hot path."""
        pending.term = term
        node_time = self.node_times.get(node_id, 0)
        if pending.in_doubt:
            pending.prepare_retry(self._next_id(), node_time)
        else:
            pending.entries_after = node_time

    def _send(self, node_id: str, pending: Pending, now_s: float, *, first: bool) -> None:
        outstanding = self._outstanding[node_id]
        if len(outstanding) < self._in_flight_max:
            # Register before queueing, so that `node_down` finds the operation if the stream breaks immediately.
            outstanding[pending.id] = pending
            pending.node = node_id
            pending.placed_at_s = now_s
            pending.attempts += 1
            if self._streams[node_id].send(pending):
                if not first:
                    self.retries += 1
                return
            del outstanding[pending.id]
            pending.node = ""
        if first:
            # Apply backpressure at the source: reject a new operation immediately instead of letting it wait.
            self._give_up(pending, Failure.OVERLOADED)
        else:
            pending.overloaded = True
            self._delay(pending, now_s)

    def _reroute_lost(self, pending: Pending, now_s: float) -> None:
        """Reroute an operation whose stream will not deliver a result. A write that was sent is now in doubt."""
        pending.node = ""
        if pending.sent and not pending.is_read:
            self._retry_in_doubt(pending, now_s)
        else:
            pending.sent = False
            self._resubmit(pending, now_s)

    def _retry_in_doubt(self, pending: Pending, now_s: float) -> None:
        """Retry a write that may have been proposed, or fail it as UNKNOWN if a retry could apply it twice."""
        if not pending.is_retryable:
            self._give_up(pending, Failure.UNKNOWN)
            return
        pending.in_doubt = True
        pending.sent = False
        self.repeats += 1
        if pending.attempts >= 3:
            self._delay(pending, now_s)
        else:
            self._resubmit(pending, now_s)

    def _resubmit(self, pending: Pending, now_s: float) -> None:
        if pending.deadline_s <= now_s:
            self._give_up(pending, self._failure_at_deadline(pending))
        else:
            self.submit(pending, now_s, first=False)

    # --- waiting ------------------------------------------------------------------------------------------------

    def _park(self, route: Route, pending: Pending) -> None:
        if self._waiting >= self._in_flight_max:
            self._give_up(pending, Failure.OVERLOADED)
            return
        self._waiting += 1
        route.parked.append(pending)

    def _wake(self, route: Route, now_s: float) -> None:
        parked, route.parked = route.parked, deque()
        for pending in parked:
            self._waiting -= 1
            if not pending.done:
                self._resubmit(pending, now_s)

    def _delay(self, pending: Pending, now_s: float) -> None:
        wait_ms = min(limits.RETRY_MS_MAX, limits.RETRY_MS_MIN << min(max(pending.attempts - 2, 0), 8))
        remaining_ms = (pending.deadline_s - now_s) * 1000 - wait_ms
        # An overloaded node might not finish a late write in time, which would turn an accurate 503 into a 500.
        is_large = pending.queued_bytes >= LARGE_BYTES_MIN
        needed_ms = limits.FULL_QUEUE_LARGE_WRITE_MS if is_large else limits.FULL_QUEUE_WRITE_MS
        is_late = pending.overloaded and not pending.is_read and remaining_ms < needed_ms
        if self._waiting >= self._in_flight_max or (is_late and not pending.in_doubt):
            self._give_up(pending, Failure.OVERLOADED)
            return
        self._waiting += 1
        self._delayed.append((now_s + wait_ms / 1000, pending))

    def _not_leader(self, node_id: str, pending: Pending, hint: str, now_s: float) -> None:
        route = self._route(pending.partition)
        if 0 < pending.term < route.term:
            pass  # the rejection concerns an earlier term, and says nothing about the current leader
        elif route.leader == node_id:
            # This hint has no term, so it may only replace the node that has just rejected the operation.
            route.leader = hint if hint != node_id else ""
            route.leader_term = 0
            if route.leader:
                self._wake(route, now_s)
        elif not route.leader and hint == node_id:
            # A probe has found the leader in another term, which may even be lower after a recovery.
            route.leader_term = 0
        elif not route.leader and hint:
            route.leader = hint
            self._wake(route, now_s)
        if pending.attempts >= 3:
            # Back off, or the operation would bounce between nodes that name each other during an election.
            self._delay(pending, now_s)
        else:
            self._resubmit(pending, now_s)

    def _move_reads(self, old_leader: str, partition: int, now_s: float) -> None:
        """Reroute the strong reads that wait on a deposed leader, which may be paused with its stream still open."""
        outstanding = self._outstanding.get(old_leader, {})
        moved = [
            pending
            for pending in outstanding.values()
            if pending.is_read and pending.partition == partition and not pending.is_eventual
        ]
        for pending in moved:
            del outstanding[pending.id]
            pending.node = ""
            pending.sent = False
            self._resubmit(pending, now_s)

    def _move_late_reads(self, now_s: float) -> None:
        """Move overdue eventually consistent reads to the next replica. A late result is then ignored.

        A read with no other replica left stays where it is, because its result may still arrive before the deadline.
        """
        for pending in self._silent.late_reads(self._outstanding, now_s):
            node_id = pending.node
            if self._has_other_replica(node_id, pending):
                del self._outstanding[node_id][pending.id]
                pending.node = ""
                pending.sent = False
                pending.tried |= {node_id}
                self._resubmit(pending, now_s)

    def _has_other_replica(self, node_id: str, pending: Pending) -> bool:
        return any(
            other != node_id and other in self._outstanding and other not in pending.tried
            for other in self._route(pending.partition).reads
        )

    def _next_replica(self, node_id: str, pending: Pending, now_s: float) -> None:
        if self._has_other_replica(node_id, pending):
            pending.tried |= {node_id}
            self._resubmit(pending, now_s)
        else:
            pending.tried = frozenset()
            self._delay(pending, now_s)

    def _learn_leader(self, node_id: str, pending: Pending, now_s: float) -> None:
        """If the partition has no known leader, adopt the node that has just served a leader-only operation."""
        if pending.is_eventual:
            return
        route = self._route(pending.partition)
        if not route.leader:
            route.leader = node_id
            self._wake(route, now_s)

    def _probe(self, now_s: float) -> None:
        """For each partition with parked operations, send the first one to a connected replica to find the leader."""
        for route in list(self._routes.values()):
            if not route.parked or (now_s - route.probed_at_s) * 1000 < limits.PROBE_MS:
                continue
            live = [node_id for node_id in route.replicas if node_id in self._outstanding]
            if not live:
                continue
            route.probed_at_s = now_s
            route.probe_count += 1
            pending = route.parked.popleft()
            self._waiting -= 1
            if not pending.done:
                # Count it as a retry, so that a success identifies the leader and a rejection backs off.
                pending.attempts = max(pending.attempts, 2)
                node_id = live[route.probe_count % len(live)]
                if pending.is_remembered:
                    self._stamp_write(node_id, pending, route.term if pending.in_doubt else route.leader_term)
                self._send(node_id, pending, now_s, first=False)

    # --- deadlines -------------------------------------------------------------------------------------------------

    def _expire(self, now_s: float) -> None:
        for outstanding in self._outstanding.values():
            late = [pending for pending in outstanding.values() if pending.deadline_s <= now_s]
            for pending in late:
                del outstanding[pending.id]
                self._give_up(pending, self._failure_at_deadline(pending))
        self._expire_waiting(now_s)

    def _reroute_deposed_writes(self, now_s: float) -> None:
        """Retry the writes that are stuck on a silent, deposed leader, without waiting for their deadlines.

        Writes that are not safe to retry fail as UNKNOWN, so that the client can continue.
        """
        for node_id, pending in self._silent.deposed_writes(self._outstanding, self._route, now_s):
            if not pending.done:
                del self._outstanding[node_id][pending.id]
                self._reroute_lost(pending, now_s)

    def _expire_waiting(self, now_s: float) -> None:
        if not self._waiting:
            return
        late = [pending for _, pending in self._delayed if pending.deadline_s <= now_s]
        if late:
            self._delayed = [entry for entry in self._delayed if entry[1].deadline_s > now_s]
        for route in self._routes.values():
            expired = [pending for pending in route.parked if pending.deadline_s <= now_s]
            if expired:
                late += expired
                route.parked = deque([pending for pending in route.parked if pending.deadline_s > now_s])
        self._waiting -= len(late)
        for pending in late:
            self._give_up(pending, self._failure_at_deadline(pending))

    def _failure_at_deadline(self, pending: Pending) -> Failure:
        if pending.node and pending.sent and not pending.is_read:
            return Failure.UNKNOWN
        return Failure.OVERLOADED if pending.overloaded else Failure.NOT_DONE

    def _give_up(self, pending: Pending, failure: Failure) -> None:
        if not pending.done:
            pending.done = True
            pending.give_up(Failure.UNKNOWN if pending.in_doubt else failure)
