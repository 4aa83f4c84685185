"""The cluster's control loop: a node acts on the catalog, and reports its own state to the catalog's leader.

In the partitions that it leads, a node proposes the entries that the catalog calls for, such as starting an index or
dropping rows. It reports their progress, their settled replica sets, and the catalog versions of itself and its
routers. The catalog's leader advances a table or index once all partitions are ready, and records the replica sets. The
decisions are made in node.background.lifecycle, node.background.move_steps and node.background.streams.

Invariant: reports are soft state, repeated until they take effect. Only log entries change durable state.
"""

import asyncio
import math
from collections.abc import Callable, Collection, Sequence

import grpc
import grpc.aio

from node.background.lifecycle import (
    REPORT_TIMEOUT_S,
    ReportBook,
    add_dropped_retired,
    add_progress,
    commands_for,
    drops_of_retired,
    entries_for,
    has_changes,
    is_routine,
    is_unsettled,
    without_tables,
)
from node.background.move_steps import missing_from_catalog, movable, replica_commands, settled
from node.background.reports import Call, ReportSender
from node.background.streams import StreamUpkeep, has_rollovers, is_unsettled_stream
from node.background.upgrades import UpgradeWatch, processes_behind
from node.encryption import steps
from node.encryption.upkeep import EncryptionUpkeep
from node.hosting.host import NodeHost
from node.machine.state import PartitionState
from node.membership.duties import MembershipDuties
from node.splitting.duties import split_commands, start_splits, unrecorded
from node.splitting.watch import SplitWatch, granted_splits
from node.storage.replica_sizes import NO_DISK, Disk
from replication.membership import first_membership
from runtime.clock import Clock
from runtime.logs import get_logger
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.splits import has_plans
from wire import catalog_pb2, data_pb2, log_pb2
from wire.detours import Detours
from wire.http2.unary import UnaryChannel
from wire.levels import LEVEL

log = get_logger()

REPORT_INTERVAL_S = 0.5
# Used while a partition that this node leads is backfilling, because the end of a backfill does not wake this loop.
BACKFILL_INTERVAL_S = 0.05
# No request waits for the rows of retired ids to be dropped, so the drops of many resets are batched.
RETIRED_INTERVAL_S = 0.5
# The disk is measured at most this often.
DISK_INTERVAL_S = 0.2


class ControlLoop:
    """Proposes lifecycle entries and sends this node's reports. On the catalog's leader, acts on all reports."""

    def __init__(
        self,
        host: NodeHost,
        clock: Clock,
        encryption: EncryptionUpkeep,
        detours: Detours,
        open_channel: Callable[[str], grpc.aio.Channel | UnaryChannel] = UnaryChannel,
        shape_call: Callable[[str, Call], Call] = lambda _, call: call,
        disk: Disk = NO_DISK,
    ) -> None:
        """`shape_call` wraps each call to another node, for fault injection."""
        self._host = host
        self._clock = clock
        self._sender = ReportSender(host, detours, open_channel, shape_call)
        self.detours = detours
        self.membership = MembershipDuties(host, disk, self.changed)
        self.split_watch = SplitWatch(host, clock, self.membership.sizes, self.changed)
        self.encryption = encryption
        self._book = ReportBook()
        self._upgrade = UpgradeWatch()
        self._coordinator = steps.EncryptionCoordinator(encryption.secret_of)
        self._streams = StreamUpkeep(host.settings.streams, clock)
        self._wake = asyncio.Event()
        self._proposed: dict[bytes, float] = {}
        self._retired_dropped_at = -math.inf
        self._reported = data_pb2.NodeReport()
        self._reported_at = -REPORT_INTERVAL_S
        self._purge_round = 0.0
        # When this node's catalog was last known to be current: the send time of the last accepted report.
        self.confirmed_at = -math.inf
        # The last catalog version with a non-routine change (`is_routine`), and that catalog without its tables.
        self._notable = (0, catalog_pb2.Catalog())
        self._disk = (-math.inf, data_pb2.DiskReport())
        host.manager.on_catalog_changed = self._catalog_changed
        encryption.on_progress = host.manager.births.on_birth = self.changed

    def changed(self) -> None:
        """Run the next pass immediately, because the report may have changed."""
        self._wake.set()

    def _catalog_changed(self) -> None:
        """Wake up after a catalog change. Routine changes, which test suites make constantly, wake only leaders."""
        catalog = self._host.catalog or catalog_pb2.Catalog()
        rest, streams = without_tables(catalog), self._host.catalog_records.streams
        rest.streams.extend(streams.sorted_where(has_rollovers))
        if rest != self._notable[1] or not all(map(is_routine, self._unsettled)):
            self._notable = catalog.version, rest
            self.changed()
        elif (self._unsettled or streams.where(is_unsettled_stream)) and self._host.led_groups():
            self.changed()

    def router_advanced(self, before: int, version: int) -> None:
        """Note that a router's catalog version rose from `before` to `version`.

        Wakes this loop if it must fetch that catalog, or if a change of a table may be waiting for the router.
        """
        # The catalog's replicas are notified of each commit at once. Other nodes get a new catalog by reporting.
        must_ask = version > self._host.catalog_version and CATALOG_PARTITION not in self._host.replicas
        is_awaited = before < self._notable[0] or any(
            one.state == catalog_pb2.TABLE_CREATING for one in self._unsettled
        )
        if must_ask or not before or (is_awaited and self._leads_catalog()):
            self.changed()

    async def run(self) -> None:
        """Propose entries and send reports until cancelled."""
        try:
            interval_s = REPORT_INTERVAL_S
            quiescence_seen = 0
            while True:
                try:
                    async with asyncio.timeout(interval_s):
                        await self._wake.wait()
                except TimeoutError:
                    pass
                was_woken = self._wake.is_set()
                self._wake.clear()
                before, quiescence_seen = quiescence_seen, self._host.quiescence.number
                # A quiescent node with no pending work can skip the pass and resend its last report.
                is_waiting = bool(self._unsettled) or self._streams.has_streams or self.membership.is_changing
                is_waiting = is_waiting or self._is_root_key_requested or self._has_split_plans
                is_waiting = is_waiting or bool(self._retired_ids) or self._disk_report() != self._reported.disk
                may_have_changed = was_woken or not before or before != quiescence_seen or is_waiting
                if may_have_changed:
                    self._propose_entries()
                report = self._own_report() if may_have_changed else self._reported
                if self._is_worth_sending(report, was_woken=was_woken):
                    await self._report(report)
                if may_have_changed:
                    self._decide()
                self.encryption.follow(self._unsettled, is_catalog_confirmed=self.confirmed_at > -math.inf)
                now = self._clock.monotonic()
                self.membership.plan(self._book.alive(now), now)
                is_backfilling = any(not progress.backfilled for progress in report.indexes)
                interval_s = BACKFILL_INTERVAL_S if is_backfilling else REPORT_INTERVAL_S
        finally:
            await self._sender.close()

    @property
    def _unsettled(self) -> list[catalog_pb2.Table]:
        return self._host.catalog_records.tables.sorted_where(is_unsettled)

    @property
    def _retired_ids(self) -> Sequence[int]:
        return self._host.catalog.retired_ids if self._host.catalog is not None else ()

    @property
    def _is_root_key_requested(self) -> bool:
        catalog = self._host.catalog
        return catalog is not None and catalog.encryption.HasField("request")

    @property
    def _has_split_plans(self) -> bool:
        return self._host.catalog is not None and has_plans(self._host.catalog)

    # ------------------------------------------------------------------ on every node
    def _led_partitions(self) -> list[tuple[int, PartitionState]]:
        partitions, led = self._host.replicas, self._host.led_groups()
        return [(group_id, partitions[group_id].state) for group_id in led if group_id != CATALOG_PARTITION]

    def _propose_entries(self) -> None:
        """Propose the entries that the catalog calls for in each partition that this node leads."""
        catalog = self._host.catalog
        if catalog is None:
            return
        now = self._clock.monotonic()
        self._proposed = {known: at for known, at in self._proposed.items() if now - at < REPORT_TIMEOUT_S}
        self._streams.begin_pass(self._host.catalog_records)
        start_splits(self._host, catalog, now)
        if catalog.retired_ids and now - self._retired_dropped_at >= RETIRED_INTERVAL_S:
            self._retired_dropped_at = now
            for group_id, state in self._led_partitions():
                for entry in drops_of_retired(catalog, state):
                    self._propose_once(group_id, entry)
        unsettled = self._unsettled
        for group_id, state in self._led_partitions():
            # Encryption entries go first, because an index definition contains attribute names.
            for entry in steps.entries_for(unsettled, state.encryption.tables):
                self._propose_once(group_id, entry)
            for entry in entries_for(unsettled, state):
                self._propose_once(group_id, entry)
            for entry in self._streams.entries_for(group_id, state.history, self._host.replicas.history_bytes_max):
                self._propose_once(group_id, entry)

    def _propose_once(self, group_id: int, entry: log_pb2.LogEntry) -> None:
        """Propose `entry` unless an equal one was proposed recently. A duplicate would be harmless but wasteful."""
        key = group_id.to_bytes(4, "big") + entry.SerializeToString()
        now = self._clock.monotonic()
        if now - self._proposed.get(key, -REPORT_TIMEOUT_S) < REPORT_TIMEOUT_S:
            return
        self._proposed[key] = now
        # Report the result immediately, because CreateTable waits for it.
        self._host.replicas[group_id].propose_own(entry, lambda _: self.changed())
        self._host.wake(group_id)

    def _own_report(self) -> data_pb2.NodeReport:
        host = self._host
        report = data_pb2.NodeReport(node_id=host.settings.node_id, catalog_version=host.catalog_version, level=LEVEL)
        report.cluster_id, report.purge_round = host.settings.cluster_id, self._purge_round
        for session in host.sessions:
            router = report.routers.add(router_id=session.router_id, catalog_version=session.catalog_version)
            router.level, router.is_slow = session.level, host.latency_watch.is_slow_route(session)
        # Until the catalog lists the child of a split, the parent's progress would be taken to cover the child too.
        silent = set[int]()
        for group_id, replica in host.replicas.items():
            if replica.state.lineage.splits and (splits := unrecorded(host.catalog, group_id, replica.state.lineage)):
                silent.add(group_id)
                # The group may have lost this split and served the child's range since, so its leader must agree.
                report.splits.extend(splits if replica.group.is_confirmed else ())
        unsettled = self._unsettled
        for group_id, state in self._led_partitions():
            if group_id in silent:
                continue
            add_progress(report, unsettled, group_id, state)
            add_dropped_retired(report, self._retired_ids, group_id, state)
            steps.add_progress(report, unsettled, group_id, state.encryption.tables)
            self._streams.add_progress(report, group_id, state.history)
        self.membership.add_to(report)
        self.split_watch.add_to(report)
        self.encryption.add_to(report)
        if (disk := self._disk_report()).node_id:
            report.disk.CopyFrom(disk)
        for partition in movable(host.catalog):
            if partition.id not in silent and (replicas := self._replicas_to_report(partition)) is not None:
                report.settled.append(replicas)
        return report

    def _replicas_to_report(self, partition: catalog_pb2.Partition) -> data_pb2.SettledReplicas | None:
        host = self._host
        group = host.replicas.groups.get(partition.id)
        if group is not None and group.is_ready_leader:
            return settled(group.membership, partition, host.catalog, is_committed=group.members.is_committed)
        # Voters that have forgotten a move wait for the node that has left. That may be this node, which may also have
        # deleted its replica.
        may_be_stuck = host.settings.node_id in partition.replicas if group is None else group.leader_id is None
        return missing_from_catalog(host.replicas.known_membership(partition.id), partition) if may_be_stuck else None

    def _disk_report(self) -> data_pb2.DiskReport:
        host = self._host
        if (now := self._clock.monotonic()) - self._disk[0] >= DISK_INTERVAL_S:
            has_replicas = any(group_id != CATALOG_PARTITION for group_id in host.replicas)
            self._disk = now, host.space.report(has_replicas=has_replicas)
        return self._disk[1]

    def _is_worth_sending(self, report: data_pb2.NodeReport, *, was_woken: bool) -> bool:
        """Whether to send `report` now. Sending is expensive, and creating a table wakes this node many times."""
        silent_s = self._clock.monotonic() - self._reported_at
        if not was_woken:
            return silent_s >= REPORT_INTERVAL_S or report != self._reported
        # A wake-up restarts the interval, so send the periodic report early rather than late.
        is_due = silent_s >= REPORT_INTERVAL_S / 2 or self.confirmed_at < self._reported_at
        return is_due or self._leads_catalog() or has_changes(report, self._reported)

    async def _report(self, report: data_pb2.NodeReport) -> None:
        self._reported, self._reported_at = report, self._clock.monotonic()
        terms, own_reply = self._host.terms_awaiting_catalog(), self.take_report(report)
        if (reply := own_reply if own_reply.accepted else await self._sender.send(report)) is not None:
            self._host.confirm_catalog(terms)
            self.confirmed_at, self._purge_round = self._reported_at, reply.purge_round
            if reply.purge_round not in (0.0, report.purge_round):
                self.changed()

    # ------------------------------------------------------------------ on the catalog's leader
    def take_report(self, report: data_pb2.NodeReport) -> data_pb2.NodeReportReply:
        """Record a node's report if this node leads the catalog. Any newer catalog is returned in the reply."""
        # The sender can be too old, or belong to another cluster in which a node used to have this node's address.
        if report.cluster_id != self._host.settings.cluster_id or report.level < self._host.level:
            return data_pb2.NodeReportReply()
        for one in report.settled:
            self._host.take_reported_membership(one.partition, first_membership(one.replicas).at(one.generation))
        reply = data_pb2.NodeReportReply(accepted=self._leads_catalog(), purge_round=self._coordinator.purge_round)
        catalog = self._host.catalog
        if catalog is not None and catalog.version > report.catalog_version:
            known_version = 0 if report.wants_whole_catalog else report.catalog_version
            reply.catalog.CopyFrom(self._host.catalog_records.update_for(known_version))
        if not reply.accepted:
            replicas = self._host.replicas.items()
            reply.confirmed_terms.update({one: held.confirmed_term for one, held in replicas if held.confirmed_term})
        if reply.accepted and (catalog is None or report.node_id not in catalog.former_nodes):
            # A report that has crossed a slow link may have been sent before its node noticed that.
            latencies = self._host.latency_watch.latencies
            for router in report.routers if report.node_id in latencies.slow else ():
                router.is_slow = True
            self._book.note_response(report, self._clock.monotonic(), has_catalog=reply.HasField("catalog"))
            is_known = self._book.take(report, self._clock.monotonic(), latencies.round_trip_s([report.node_id]))
            if not is_known and report.node_id != self._host.settings.node_id:
                self._wake.set()
            reply.disks.extend(one.disk for one in self._book.alive(self._clock.monotonic()) if one.HasField("disk"))
            self._host.space.update_peers(reply.disks)
        return reply

    @property
    def notable_version(self) -> int:
        """The catalog version of the last non-routine change. Nodes and routers acknowledge such changes at once."""
        return self._notable[0]

    def is_only_router(self, router_id: str) -> bool:
        """Whether no other router is connected here or in any node's last report. Valid on the catalog's leader."""
        reported = {router.router_id for report in self._book.reports.values() for router in report.body.routers}
        return reported | {session.router_id for session in self._host.sessions} == {router_id}

    def served_version(self) -> int:
        """Return the lowest catalog version of any live node or router. Valid only on the catalog's leader."""
        return self._book.served_version(self._clock.monotonic())

    def processes_behind(self, without: Collection[str]) -> list[str]:
        """Describe each process that keeps the cluster's level below this release's. Call it on the catalog's
        leader.
        """
        catalog = self._host.catalog
        alive = self._book.alive(self._clock.monotonic())
        return (
            list(processes_behind(catalog, alive, LEVEL, without)) if catalog is not None else ["no catalog exists yet"]
        )

    def _leads_catalog(self) -> bool:
        partition = self._host.replicas.get(CATALOG_PARTITION)
        return partition is not None and partition.group.is_ready_leader

    def _has_lost_versions(self) -> bool:
        """Whether a node uses a later catalog than this leader has, so that the catalog has silently lost changes."""
        own = self._host.manager.catalog.replicated
        versions = [
            self._host.catalog_version,
            *(one.catalog_version for one in self._book.alive(self._clock.monotonic())),
        ]
        return own is not None and own.catalog.version < max(versions)

    def _decide(self) -> None:
        if not self._leads_catalog():
            self._book = ReportBook()
            self._upgrade = UpgradeWatch()
            self._coordinator = steps.EncryptionCoordinator(self.encryption.secret_of)
            return
        catalog = self._host.catalog
        if self._has_lost_versions():
            skip = catalog_pb2.CatalogCommand(skip_forgotten=catalog_pb2.SkipForgotten())
            self._propose_once(CATALOG_PARTITION, log_pb2.LogEntry(catalog_commands=[skip]))
        elif catalog is not None:
            now = self._clock.monotonic()
            level = self._upgrade.due_level(catalog, self._book.alive(now), now)
            commands = [catalog_pb2.CatalogCommand(set_level=catalog_pb2.SetLevel(level=level))] if level else []
            commands += split_commands(catalog, self._book.alive(now))
            commands += granted_splits(catalog, self._book.alive(now))
            commands += commands_for(catalog, self._unsettled, self._book, now, self._host.settings.vectors)
            self._book.drop_unknown_replicas(catalog)
            commands += replica_commands(catalog, self._book.settled)
            commands += self._streams.commands(self._book.alive(now))
            for command in commands:
                self._propose_once(CATALOG_PARTITION, log_pb2.LogEntry(catalog_commands=[command]))
            alive, served_version = self._book.alive(now), self._book.served_version(now)
            involved = self._host.catalog_records.tables.sorted_where(steps.is_involved)
            for entry in self._coordinator.entries(catalog, involved, alive, served_version, now):
                self._propose_once(CATALOG_PARTITION, entry)
