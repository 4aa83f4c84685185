"""The background jobs that must make progress: for each one, a function that samples it, and a time limit.

A job is excused only while `trizone status` reports that it waits for a failed part, or under a known limit that needs
several faults at once (docs/chaos/operating_under_fault.md).

tests/simulation/test_simulation_job_progress.py fails if a task or job kind is neither listed here nor exempted.
"""

import math
from collections.abc import Callable, Hashable, Iterator
from copy import copy
from typing import NamedTuple

import orjson

from dynamo.streams.names import sequence_number
from node.background.expiry import expiring, majority_time_s, sweep_slice
from node.background.leaders import RETRY_S, SETTLED_S, has_backlog
from node.background.lifecycle import BEING_BUILT, REPORT_TIMEOUT_S, is_unsettled
from node.background.move_steps import preferred_leader
from node.machine.stream import StreamRecords
from node.membership.planner import SIZES_TIMEOUT_S
from node.membership.stalls import stall_timeout_s
from node.storage import keyspace
from services.auto_scaling.scaler import Scaler
from services.auto_scaling.tracking import can_scale_out
from services.jobs.table import LEASE_S, Job
from services.jobs.worker import FAILURE_PAUSE_S
from services.triggers.lineage import ENDED
from simulation.base.knobs import Knobs
from simulation.liveness.stalls import Sample
from simulation.liveness.view import ClusterSnapshot
from simulation.network.peers import HELLO_TIMEOUT_S, NOTICED_LATE_S
from topology.base import job_kinds as kinds
from topology.catalog.global_tables import REPLICATION
from topology.catalog.streams import arn_of
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.balance import MOVES_MAX
from topology.placement.nodes import is_outage, is_serving
from topology.settings.cluster import ClusterSettings
from topology.status.waiting import BUILDING_AN_INDEX
from wire import catalog_pb2 as pb

Samples = Iterator[Sample]
_ONE_OFF = (kinds.TAKE_BACKUP, *kinds.TRANSFERS, kinds.ENCRYPT_ARCHIVE)
_LOADS = (kinds.RESTORE, kinds.IMPORT)
_CONSUMERS = ("mapping", "kinesis")
_ENDLESS = (kinds.RECOVERY, REPLICATION, *_CONSUMERS)
_TIMED = (kinds.SCHEDULE, kinds.UPKEEP, kinds.KEY_CHECKS, kinds.KMS_DELETION)


# ------------------------------------------------------------------ replicas
def _catch_up(view: ClusterSnapshot, group_id: int) -> Hashable:
    """Return a progress measure for a group's membership changes and for the catch-up of its members."""
    if group_id not in view.leaders:
        return None
    group = view.group(group_id)
    behind = tuple(pair for pair in group.status().match_index.items() if not group.is_nearly_caught_up(pair[0]))
    return group.membership.index, tuple(group.snapshot_progress().items()), behind


def _snapshot(view: ClusterSnapshot, group_id: int, nodes: tuple[str, ...]) -> Hashable:
    """Return an identifier of the snapshot that is being sent to one of `nodes`, or None."""
    leader = view.group(group_id).leader
    senders = {} if leader is None else leader.replicator.snapshots._senders
    return next(((node_id, senders[node_id].index) for node_id in nodes if node_id in senders), None)


def _can_progress(view: ClusterSnapshot, job: str, group_id: int) -> bool:
    return view.is_healthy(view.relatives(group_id)) and not view.is_waiting(job, group_id)


def _arriving(view: ClusterSnapshot, partition: pb.Partition) -> set[str]:
    """Return the nodes that a move needs: its new replicas, and all of them if the leader has to leave."""
    leader, targets = view.leaders.get(partition.id), set(partition.target_replicas)
    return targets - set(partition.replicas) if leader is not None and leader.node_id in targets else targets


def _moves(view: ClusterSnapshot) -> Samples:
    for one in (one for one in view.partitions if one.target_replicas):
        snapshot = _snapshot(view, one.id, view.group(one.id).membership.learners)
        subject = f"partition {one.id} to {tuple(one.target_replicas)}"
        is_healthy = _can_progress(view, "move", one.id)
        yield Sample(subject, _catch_up(view, one.id), is_healthy, snapshot, needs=_arriving(view, one))


def _splits(view: ClusterSnapshot) -> Samples:
    for one in (one for one in view.partitions if one.split.child):
        membership, state = view.group(one.id).membership, view.states[one.id]
        is_settled = not one.target_replicas and set(membership.voters) == set(membership.members) == set(one.replicas)
        is_healthy = _can_progress(view, "split", one.id) and (not state.transactions.unfinished or view.can_serve)
        measure = len(state.lineage.record.children), None if is_settled else _catch_up(view, one.id)
        yield Sample(f"partition {one.id} into {one.split.child}", measure, is_healthy, needs=_arriving(view, one))


def _rebuilds(view: ClusterSnapshot) -> Samples:
    for group_id in view.leaders:
        for node_id in (process.node_id for process in view.rebuilding(group_id)):
            if node_id in view.group(group_id).membership.members:
                # A node that is down cannot report its own rebuild.
                is_healthy = view.is_healthy(nodes=[node_id]) and _can_progress(view, "rebuild", group_id)
                snapshot = _snapshot(view, group_id, (node_id,))
                subject, voters = f"group {group_id} on {node_id}", view.group(group_id).membership.voters
                # Every voter must confirm a rebuild.
                yield Sample(subject, _catch_up(view, group_id), is_healthy, snapshot, needs=(node_id, *voters))


def _hand_overs(view: ClusterSnapshot) -> Samples:
    for one in view.partitions:
        group = view.group(one.id)
        preferred = preferred_leader(one, group.membership)
        if preferred not in ("", view.leaders[one.id].node_id):
            is_healthy = _can_progress(view, "hand-over", one.id)
            measure = _catch_up(view, one.id), has_backlog(group, preferred) and group.status().match_index[preferred]
            yield Sample(f"partition {one.id} to {preferred}", measure, is_healthy, needs=[preferred])


def _losses(view: ClusterSnapshot) -> Samples:
    present = [node for node in view.catalog.nodes if not node.lost]
    gone = [node for node in present if any(node.id == one.node_id for one in view.cluster.retired)]
    # Known limit "Outage in several AZs".
    silent = [node for node in present if gone and not view.is_healthy(nodes=[node.id])]
    is_healthy = not is_outage(silent, len(present)) and view.is_healthy()
    for node in gone:
        # Each new catalog leader restarts the failure timer.
        yield Sample(node.id, view.group(CATALOG_PARTITION).term if is_healthy else None, is_healthy)


def _heals(view: ClusterSnapshot) -> Samples:
    """Sample the replicas that must leave lost or draining nodes. Their moves may be queued behind other moves."""
    nodes = {node.id: node for node in view.catalog.nodes}
    for old in (node.id for node in nodes.values() if not is_serving(node)):
        successors = [node.id for node in nodes.values() if node.az == nodes[old].az and is_serving(node)]
        is_cut_off = bool(successors) and all(map(view.is_too_slow_to_report, successors))
        for one in (one for one in view.partitions if old in one.replicas and not one.target_replicas):
            # The catalog's leader must hear from a majority of the replicas (known limit "No majority").
            has_majority = 2 * sum(view.is_healthy([one.id], [node_id]) for node_id in one.replicas) > len(one.replicas)
            is_waiting = view.is_waiting("repair" if nodes[old].lost else "drain", one.id)
            is_healthy = has_majority and not (is_cut_off or is_waiting)
            moving = [other for other in view.catalog.partitions if other.target_replicas]
            measure = tuple(
                (*other.target_replicas, other.is_move_stalled, _catch_up(view, other.id)) for other in moving
            )
            needs = {node_id for other in moving for node_id in _arriving(view, other)}
            yield Sample(f"partition {one.id} on {old}", measure, is_healthy, needs=needs)


# ------------------------------------------------------------------ tables
def _feeds(view: ClusterSnapshot) -> Samples:
    for group_id, state in view.states.items():
        # A new partition waits until its parent has delivered the older changes.
        first = view.states.get(state.lineage.parent, state) if state.lineage.waits_for_parent else None
        for target in (target for target, waiting in state.outbox.items() if waiting):
            heads = first.outbox.values() if first is not None else [state.outbox[target]]
            measure = tuple(waiting[0].sequence for waiting in heads if waiting)
            yield Sample(f"partition {group_id} to {target}", measure, view.can_serve)


def _backfills(view: ClusterSnapshot) -> Samples:
    for group_id, state in view.states.items():
        for index_id in state.unfinished_backfills:
            # A backfill waits while the outbox is full, and while another index is being built.
            measure = tuple(one.cursor for one in state.backfills.values()), tuple(one.measure for one in _feeds(view))
            is_healthy = view.can_serve and not view.is_waiting(BUILDING_AN_INDEX)
            yield Sample(f"index {index_id} in partition {group_id}", measure, is_healthy)


def _rewrites(view: ClusterSnapshot) -> Samples:
    for node_id, process in view.running.items():
        if process.store.to_rewrite or len(process.store.keys.keys) > 1:
            measure = tuple(pair for pair in process.store.to_rewrite.items() if pair[1])
            is_healthy = view.is_healthy(nodes=[node_id]) and not view.is_waiting("encryption", node=node_id)
            steps = process.rewrite_steps if view.lacks_space(process) else None
            yield Sample(node_id, measure, is_healthy, frozen_steps=steps, needs=[node_id])


def _table_work(view: ClusterSnapshot) -> Hashable:
    work = tuple(one.measure for row in (_backfills, _feeds, _rewrites) for one in row(view))
    return tuple(table.revision for table in filter(is_unsettled, view.catalog.tables)), work


def _is_left_to_worker(table: pb.Table) -> bool:
    """Whether the table's next step belongs to a job that has its own row."""
    is_ending_recordings = table.state == pb.TABLE_DELETING and table.recordings
    is_joining = table.state == pb.TABLE_CREATING and table.global_table.id
    is_encrypting_archive = table.encryption == pb.ENCRYPTION_PURGING and table.has_plaintext_archive
    return bool(table.load_job_json or is_ending_recordings or is_joining or is_encrypting_archive)


def _is_only_purging(table: pb.Table) -> bool:
    is_settled = table.state == pb.TABLE_ACTIVE and all(index.state == pb.INDEX_ACTIVE for index in table.indexes)
    return is_settled and table.encryption == pb.ENCRYPTION_PURGING


def _table_changes(view: ClusterSnapshot) -> Samples:
    """Sample the tables and indexes that are being created, deleted or encrypted."""
    for table in filter(is_unsettled, view.catalog.tables):
        if not (_is_left_to_worker(table) or _is_only_purging(table)):
            builds_index = table.state != pb.TABLE_DELETING and any(one.state in BEING_BUILT for one in table.indexes)
            is_healthy = view.can_serve and not (builds_index and view.is_waiting(BUILDING_AN_INDEX))
            # Each new catalog leader restarts the minimum duration of a vector index's state.
            is_timed = is_healthy and any(index.HasField("vector") for index in table.indexes)
            measure = _table_work(view), view.group(CATALOG_PARTITION).term if is_timed else None
            yield Sample(f"table {table.table_id}", measure, is_healthy, needs=view.running)


def _purges(view: ClusterSnapshot) -> Samples:
    """Sample the purges of plaintext, which also wait for every replica to catch up."""
    for table in view.catalog.tables:
        if _is_only_purging(table) and not _is_left_to_worker(table):
            measure = _table_work(view), tuple(_catch_up(view, group_id) for group_id in view.leaders)
            is_healthy = view.can_serve and not view.is_waiting("encryption")
            yield Sample(f"table {table.table_id}", measure, is_healthy, needs=view.running)


def _retired_ids(view: ClusterSnapshot) -> Samples:
    """Sample the ids whose rows must be dropped after a reset."""
    for retired_id in view.catalog.retired_ids:
        yield Sample(f"id {retired_id}", None, view.can_serve, needs=view.running)


def _transactions(view: ClusterSnapshot) -> Samples:
    for transaction_id, one in view.cluster.checks.transactions.open.items():
        yield Sample(transaction_id.hex(), (len(one.votes), len(one.ends)), view.is_healthy(one.partitions))


def _expiries(view: ClusterSnapshot) -> Samples:
    clocks_s = {node: one.clock.wall_ms() // 1000 for node, one in view.cluster.machines.items() if one.process}
    for table in filter(None, map(expiring, view.catalog.tables)):
        for group_id, state in view.states.items():
            # Reading the clock would change it. It ignores a forward jump until the jump has lasted.
            own_s = copy(view.leaders[group_id].expiry_clock).wall_ms() // 1000
            now_s = majority_time_s(own_s, clocks_s, view.group(group_id).members.quorums)
            start = keyspace.table_range(table.table_id)[0]
            if expired := sweep_slice(state.scan, table, start, now_s, lambda: 0.0, math.inf).expired:
                # The status warns while a partition has no space for stream records.
                is_healthy = view.can_serve and not state.history.refuses(table.table_id)
                measure = tuple(expired), view.group(group_id).term
                yield Sample(f"table {table.table_id} in partition {group_id}", measure, is_healthy)


# ------------------------------------------------------------------ streams
def _records(view: ClusterSnapshot, age_ms: float = -math.inf) -> Iterator[tuple[str, int, pb.Stream, StreamRecords]]:
    """Yield each pair of a stream and a partition that has records at least `age_ms` old."""
    for stream in view.catalog.streams:
        for group_id, state in view.states.items():
            records, clock = state.history.streams.get(stream.stream_id), view.leaders[group_id].machine.clock
            if records is not None and records.oldest and clock.wall_ms() - (records.oldest >> 16) >= age_ms:
                yield f"stream {stream.stream_id} in partition {group_id}", group_id, stream, records


def _trims(view: ClusterSnapshot) -> Samples:
    for subject, group_id, stream, records in _records(view, view.cluster.knobs.streams.retention_ms):
        if not stream.consumer:
            yield Sample(subject, records.oldest, view.is_healthy([group_id]))


def _shipments(view: ClusterSnapshot) -> Samples:
    for subject, _, stream, records in _records(view):
        if stream.job_json and stream.state == pb.STREAM_ENABLED:
            job = Job.from_catalog(stream.job_json)
            if job.kind == kinds.RECOVERY:
                yield Sample(subject, records.oldest, view.can_run_workers and not view.waits_for_archive)


def _region_outboxes(view: ClusterSnapshot) -> Samples:
    for subject, _, stream, records in _records(view):
        if stream.view.member_id and not stream.view.is_strong:
            groups = [table.global_table for table in view.catalog.tables if table.table_id == stream.table_id]
            states = [member.state for group in groups for member in group.members if member.state != pb.MEMBER_GONE]
            if len(states) > 1 and set(states) == {pb.MEMBER_ACTIVE}:
                # The status reports a lost region, and replication that a link between regions has stalled.
                yield Sample(subject, records.oldest, view.cluster.progress.are_regions_healthy())


def _triggers(view: ClusterSnapshot) -> Samples:
    for job in (job for job in view.jobs if job.kind in _CONSUMERS):
        checkpoints = job.progress.get("checkpoints", {})
        reached = max((int(at) for at in checkpoints.values() if at != ENDED), default=0)
        newest = (one.newest for *_, stream, one in _records(view) if arn_of(stream) == job.spec["EventSourceArn"])
        if sequence_number(max(newest, default=0)) > reached:
            yield Sample(f"{job.kind} {job.id}", tuple(checkpoints.items()), view.can_run_workers)


# ------------------------------------------------------------------ workers and routers
def _one_off_jobs(view: ClusterSnapshot) -> Samples:
    """Sample backups and other one-off jobs, which may wait for each other and for index builds and encryption."""
    if jobs := [job for job in view.jobs if job.kind in _ONE_OFF]:
        saved = tuple(orjson.dumps(job.progress | {"problem": ""}) for job in jobs), _table_work(view)
        for job in jobs:
            # A job that loads a table ends only when the table's indexes are built.
            is_waiting = view.waits_for_space(job.kind) or (job.kind in _LOADS and view.is_waiting(BUILDING_AN_INDEX))
            is_healthy = view.can_run_workers and not (is_waiting or view.waits_for_archive)
            # ENCRYPT_ARCHIVE saves no progress, so use the last object written to the archive.
            written = next(reversed(view.cluster.objects.stored), "") if job.kind == kinds.ENCRYPT_ARCHIVE else ""
            yield Sample(f"{job.kind} {job.id}", (saved, written), is_healthy, job.lease_counter)


def _leases(view: ClusterSnapshot) -> Samples:
    """Sample long-running jobs. Each must be leased by a worker, which saves its progress with every renewal."""
    for job in (job for job in view.jobs if job.kind in (*_ENDLESS, *_TIMED)):
        uses_archive = job.kind not in (REPLICATION, *_CONSUMERS)
        is_healthy = view.can_run_workers and not (uses_archive and view.waits_for_archive)
        yield Sample(f"{job.kind} {job.id}/{job.revision}", job.renewals, is_healthy, job.lease_counter)


def _scalers(view: ClusterSnapshot) -> Samples:
    for router_id, router in view.cluster.routers.items():
        scaler = router.process.core.cluster.part(Scaler) if router.process is not None else None
        if scaler and any(scaler._evaluated_until_ms < used_ms for used_ms in scaler._last_used_ms.values()):
            targets = (scaler._targets[key] for key in scaler._last_used_ms)
            if all(map(can_scale_out, targets)):
                yield Sample(
                    router_id, scaler._evaluated_until_ms, router_id in view.running_routers and view.has_routers
                )


class WatchedJob(NamedTuple):
    job: str
    due: Callable[[ClusterSnapshot], Samples]
    bound_s: float
    # The names of the tasks and job kinds that do this work.
    done_by: tuple[str, ...]
    # Whether the phase in which only a majority is healed waits for this job to make progress.
    is_awaited: bool = True


def rows(knobs: Knobs, settings: ClusterSettings) -> list[WatchedJob]:
    """Return the watched jobs, with time limits derived from this cluster's timers."""
    replication = knobs.replication
    # Time to detect and replace a broken stream, find the catalog's leader, and finish elections and transfers.
    step_s = NOTICED_LATE_S[1] + HELLO_TIMEOUT_S + 2 * REPORT_TIMEOUT_S + 4 * replication.election_timeout_max_s
    # The rate limit adds a pause after each snapshot chunk.
    chunk_bytes = 2 * max(replication.snapshot_chunk_bytes, knobs.padding_bytes)
    copy_s = step_s + MOVES_MAX * chunk_bytes / replication.learner_bytes_per_s
    worker_s = step_s + LEASE_S + FAILURE_PAUSE_S + 2 * knobs.operation_ms / 1000
    capacity = settings.capacity
    return [
        WatchedJob("move", _moves, copy_s, ("replicas",)),
        WatchedJob("split", _splits, copy_s + knobs.split_report_delay_s, ("control",)),
        WatchedJob("rebuild", _rebuilds, copy_s, ()),
        WatchedJob("hand-over", _hand_overs, copy_s + SETTLED_S + RETRY_S, ("leaders",), is_awaited=False),
        WatchedJob("detection of the loss", _losses, step_s + knobs.membership.replace_after_ms / 1000, ("control",)),
        WatchedJob("heal", _heals, copy_s + SIZES_TIMEOUT_S + stall_timeout_s(replication), ("control",)),
        WatchedJob("index feed", _feeds, step_s, ()),
        WatchedJob("backfill", _backfills, step_s, ()),
        WatchedJob("rewrite", _rewrites, step_s, ("encryption",)),
        WatchedJob("change", _table_changes, step_s + knobs.split_report_delay_s + knobs.vector_states_s, ("control",)),
        WatchedJob("purge", _purges, copy_s + knobs.split_report_delay_s, ("encryption",)),
        WatchedJob("reset", _retired_ids, step_s + knobs.split_report_delay_s, ("control",)),
        WatchedJob("transaction recovery", _transactions, step_s, ()),
        WatchedJob("expiry", _expiries, step_s + knobs.ttl_sweep_interval_ms / 1000, ("expiry",)),
        WatchedJob("trim", _trims, step_s + knobs.streams.retention_ms / 1000, ("control",)),
        WatchedJob("shipping", _shipments, worker_s + 2 * knobs.archive.ship_interval_ms / 1000, (kinds.RECOVERY,)),
        WatchedJob("region outbox", _region_outboxes, worker_s, (REPLICATION,)),
        WatchedJob("trigger", _triggers, worker_s, _CONSUMERS),
        WatchedJob("job", _one_off_jobs, worker_s, _ONE_OFF),
        WatchedJob("lease", _leases, worker_s, ("job:{}", "worker", *_TIMED)),
        WatchedJob(
            "auto scaling",
            _scalers,
            worker_s + capacity.scaling_period_s + capacity.save_interval_ms / 1000,
            ("auto-scaling",),
        ),
    ]
