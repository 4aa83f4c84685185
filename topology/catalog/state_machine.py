"""The catalog's state machine. Tables, partitions and nodes change only through commands in the catalog group's log.

Invariants: `apply` is deterministic and total. It returns a rejection as a result and never raises, because one
poisoned entry would halt the catalog permanently. The version increases by one exactly when the state changes. Table
ids are never reused.
"""

from collections import Counter
from collections.abc import Callable

from google.protobuf.message import DecodeError

from topology.base import tunables
from topology.catalog import encryption, global_tables, reset, table_changes, throttling
from topology.catalog.founding import is_complete
from topology.catalog.records import CatalogRecords
from topology.catalog.region_links import with_link
from topology.catalog.stream_changes import Streams
from topology.catalog.tables import JOBS_TABLE, SYSTEM_REGION
from topology.placement import moves, nodes, splits
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2 as pb
from wire.levels import MEMBERSHIP_LEVEL

# An upper bound on the number of catalog changes between two syncs to disk.
LOST_CHANGES_MAX = 1 << 20


class CatalogState:
    """The catalog, with its tables indexed by id and name. Not thread-safe."""

    def __init__(self) -> None:
        # Unlike in a copy of the catalog, commands modify the head in place.
        self.records = CatalogRecords()
        self._streams = Streams(self.records)
        self._by_id = self.records.tables.by_id
        self._by_name: dict[tuple[str, str], pb.Table] = {}
        self._count_by_region: Counter[str] = Counter()

    @property
    def _base(self) -> pb.Catalog:
        return self.records.head

    @property
    def version(self) -> int:
        """The catalog's version, which is 0 before bootstrap and increases with every change."""
        return self._base.version

    @property
    def catalog(self) -> pb.Catalog:
        """The whole catalog. It is cached until the next change, so do not modify it."""
        return self.records.whole()

    def table_by_name(self, region: str, name: str) -> pb.Table | None:
        """Return the table, whatever its state, or None. Do not modify the result."""
        return self._by_name.get((region, name))

    def table_by_id(self, table_id: int) -> pb.Table | None:
        """Return the table, whatever its state, or None. Do not modify the result."""
        return self._by_id.get(table_id)

    def apply(self, command: pb.CatalogCommand) -> pb.CatalogResult:
        """Apply one command. A malformed command changes nothing and returns CATALOG_OUTCOME_UNSPECIFIED."""
        which = command.WhichOneof("command")
        if which == "bootstrap":
            return self._bootstrap(command.bootstrap.catalog)
        if self.version == 0:
            return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED)
        match which:
            case "create_table":
                return self._create(command.create_table)
            case "delete_table":
                return self._delete(command.delete_table)
            case "activate_table":
                return self._activate(command.activate_table)
            case "forget_table":
                return self._forget(command.forget_table)
            case "change_table":
                return self._change(command.change_table)
            case "set_index_state":
                return self._set_index_state(command.set_index_state)
            case "forget_index":
                return self._forget_index(command.forget_index)
            case "set_index_delay":
                return self._set_index_delay(command.set_index_delay)
            case "tune":
                return self._tune(command.tune)
            case "move_partition":
                move = command.move_partition
                return self._place(move.partition, lambda one: moves.with_target(one, move, self._base.nodes))
            case "advance_stream":
                return self._advance_stream(command.advance_stream)
            case "roll_over_stream":
                return self._roll_over(command.roll_over_stream)
            case "end_recording":
                return self._end_recording(command.end_recording)
            case "end_load":
                return self._end_load(command.end_load)
            case "set_region_link":
                return self._set_region_link(command.set_region_link)
            case "set_membership":
                return self._set_membership(command.set_membership)
            case "set_level":
                return self._set_level(command.set_level)
            case "set_replicas":
                report = command.set_replicas
                return self._place(report.partition, lambda one: moves.with_replicas(one, report, self._base.nodes))
            case "add_node" | "change_node" | "set_preferred_leaders":
                return self._change_nodes(command)
            case "split_partition" | "set_split":
                return self._split(command)
            case "request_encryption":
                self._base.encryption.request.CopyFrom(command.request_encryption)
                return self._done(has_changed=True)
            case "confirm_encryption":
                return self._confirm_encryption(command.confirm_encryption)
            case "advance_encryption":
                return self._advance_encryption(command.advance_encryption)
            case "set_key_problem":
                return self._set_key_problem(command.set_key_problem)
            case "end_plaintext_archive":
                return self._end_plaintext_archive(command.end_plaintext_archive)
            case "reset":
                return self._reset(command.reset)
            case "forget_retired":
                return self._done(has_changed=reset.forget_retired(self._base, command.forget_retired))
            case "skip_forgotten":
                return self.skip_forgotten()
            case "set_throttling":
                return self._set_throttling(command.set_throttling)
        return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED)

    def snapshot(self) -> bytes:
        """Serialize the state deterministically, so that equal states give equal bytes."""
        return self.catalog.SerializeToString(deterministic=True)

    def restore(self, data: bytes) -> None:
        """Replace the state with a snapshot. Raises ValueError, and changes nothing, if `data` cannot be parsed."""
        try:
            catalog = pb.Catalog.FromString(data)
        except DecodeError as error:
            raise ValueError(f"not a catalog snapshot: {error}") from error
        self._load(catalog)

    def skip_forgotten(self, newest: pb.Catalog | None = None) -> pb.CatalogResult:
        """Skip all versions and ids that lost changes may have used, so that a recovered catalog never reuses them.

        `newest` is the newest copy that has survived in memory. It is far ahead if an earlier recovery was lost too.
        """
        newest = newest or self.catalog
        if newest.version:
            if not self.version:
                self._load(newest)
            self._base.version = max(self.version, newest.version) + LOST_CHANGES_MAX
        self._base.next_table_id = max(self._base.next_table_id, newest.next_table_id) + LOST_CHANGES_MAX
        splits.skip_forgotten_ids(self._base, newest)
        return self._result(pb.CATALOG_OK)

    def _load(self, catalog: pb.Catalog) -> None:
        self.records.load(catalog)
        self._streams = Streams(self.records)
        self._by_name = {(table.region, table.name): table for table in self._by_id.values()}
        self._count_by_region = Counter(table.region for table in self._by_id.values())

    def _put(self, table: pb.Table) -> None:
        self.records.tables.set(table.table_id, table)
        self._by_name[table.region, table.name] = table

    def _changed(self) -> None:
        self._base.version += 1

    def _result(self, outcome: pb.CatalogOutcome, table: pb.Table | None = None, reason: str = "") -> pb.CatalogResult:
        return pb.CatalogResult(outcome=outcome, table=table, version=self.version, reason=reason)

    def _done(self, *, has_changed: bool) -> pb.CatalogResult:
        if has_changed:
            self._changed()
        return self._result(pb.CATALOG_OK)

    def _bootstrap(self, catalog: pb.Catalog) -> pb.CatalogResult:
        if self.version != 0:
            return self._result(pb.CATALOG_ALREADY_BOOTSTRAPPED)
        if not is_complete(catalog):
            return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED)
        forgotten_id = self._base.next_table_id
        self._load(catalog)
        ids = [*self._by_id, *(index.index_id for table in self._by_id.values() for index in table.indexes)]
        highest = max(ids, default=0)
        self._base.next_table_id = max(catalog.next_table_id, highest + 1, forgotten_id)
        if forgotten_id:
            splits.skip_forgotten_ids(self._base)
        self._base.version = 0
        return self._done(has_changed=True)

    def _create(self, command: pb.CreateTable) -> pb.CatalogResult:
        lacks_root_key = (command.is_encrypted or command.key.arn) and not self._base.encryption.root_key_id
        if lacks_root_key or not table_changes.is_valid_create(command):
            return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED)
        if self._has_departed(command.global_table):
            return self._result(pb.CATALOG_CONFLICT)
        existing = self._by_name.get((command.region, command.name))
        if existing is not None:
            return self._result(pb.CATALOG_TABLE_EXISTS, existing)
        if self._count_by_region[command.region] >= command.tables_max:
            return self._result(pb.CATALOG_LIMIT_EXCEEDED)
        table = table_changes.new_table(command, self._base.next_table_id)
        if command.is_encrypted or encryption.must_encrypt(self._base.encryption, table):
            encryption.start_new(self._base.encryption, table)
        if command.has_one_router and table_changes.needs_no_preparation(table):
            table.state = pb.TABLE_ACTIVE
        self._base.next_table_id += 1 + len(table.indexes)
        self._streams.enable(table, command.streams)
        self._put(table)
        self._count_by_region[table.region] += 1
        self._changed()
        return self._result(pb.CATALOG_OK, table)

    def _delete(self, command: pb.DeleteTable) -> pb.CatalogResult:
        table = self._by_name.get((command.region, command.name))
        if table is None:
            return self._result(pb.CATALOG_TABLE_NOT_FOUND)
        is_settled = table.state == pb.TABLE_ACTIVE and table_changes.has_settled_indexes(table)
        if not is_settled and not table_changes.is_loading(table):
            return self._result(pb.CATALOG_TABLE_NOT_ACTIVE, table)
        if not table_changes.is_deletable_by(table, command):
            return self._result(pb.CATALOG_CONFLICT, table)
        deleting = table_changes.in_state(table, pb.TABLE_DELETING)
        if command.has_one_router and not self._streams.of(table.table_id) and reset.retire(self._base, table):
            return self._remove(deleting)
        return self._replace(table, deleting)

    def _activate(self, command: pb.ActivateTable) -> pb.CatalogResult:
        table = self._by_id.get(command.table_id)
        if table is None:
            return self._result(pb.CATALOG_TABLE_NOT_FOUND)
        if table.state == pb.TABLE_ACTIVE:
            # Idempotent, because a new catalog leader may propose the command again.
            return self._result(pb.CATALOG_OK, table)
        if table.state != pb.TABLE_CREATING:
            return self._result(pb.CATALOG_TABLE_NOT_ACTIVE, table)
        return self._replace(table, table_changes.in_state(table, pb.TABLE_ACTIVE))

    def _forget(self, command: pb.ForgetTable) -> pb.CatalogResult:
        table = self._by_id.get(command.table_id)
        if table is None:
            # Idempotent: the table has already been removed.
            return self._result(pb.CATALOG_OK)
        if table.state != pb.TABLE_DELETING or table.recordings:
            # Removing a table that is still in use would orphan its items.
            return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED, table)
        # Disable the streams only now. Partitions record until they drop the table, so no acknowledged write is missed.
        self._streams.disable_for_deleted_table(table)
        return self._remove(table)

    def _remove(self, table: pb.Table) -> pb.CatalogResult:
        self.records.tables.set(table.table_id, None)
        del self._by_name[table.region, table.name]
        self._count_by_region[table.region] -= 1
        throttling.remove_stale_switches(self._base, self._by_id)
        self._changed()
        return self._result(pb.CATALOG_OK, table)

    def _change(self, command: pb.ChangeTable) -> pb.CatalogResult:
        table = self._by_id.get(command.table_id)
        if table is None:
            return self._result(pb.CATALOG_TABLE_NOT_FOUND)
        if command.change_id in table.change_ids:
            return self._result(pb.CATALOG_OK, table)
        if table.state != pb.TABLE_ACTIVE:
            return self._result(pb.CATALOG_TABLE_NOT_ACTIVE, table)
        if table.revision != command.if_revision or self._has_departed(command.global_table):
            return self._result(pb.CATALOG_CONFLICT, table)
        changed = table_changes.changed(table, command, self._base.next_table_id)
        recording = self._streams.recording_ids(table.table_id)
        lacks_root_key = (command.is_encrypted or command.key.arn) and not self._base.encryption.root_key_id
        if changed is None or lacks_root_key or not recording.issuperset(command.disable_streams):
            return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED, table)
        if (command.is_encrypted and not table.encryption) or encryption.must_encrypt(self._base.encryption, changed):
            self._start_encryption(changed)
        encryption.give_hash_keys(self._base.encryption, changed, self._base.next_table_id)
        self._base.next_table_id += len(command.add_indexes)
        self._streams.disable(command.disable_streams)
        self._streams.enable(table, command.enable_streams)
        return self._replace(table, changed)

    def _confirm_encryption(self, command: pb.ConfirmEncryption) -> pb.CatalogResult:
        if encryption.confirm(self._base.encryption, command):
            for table in list(self._by_id.values()):
                if encryption.must_encrypt(self._base.encryption, table):
                    changed = table_changes.next_revision(table)
                    self._start_encryption(changed)
                    self._put(changed)
            self._changed()
        return self._result(pb.CATALOG_OK)

    def _start_encryption(self, table: pb.Table) -> None:
        encryption.start_existing(self._base.encryption, table, has_jobs=(SYSTEM_REGION, JOBS_TABLE) in self._by_name)

    def _end_plaintext_archive(self, command: pb.EndPlaintextArchive) -> pb.CatalogResult:
        table = self._by_id.get(command.table_id)
        if table is None or not table.has_plaintext_archive:
            return self._result(pb.CATALOG_OK, table)
        return self._replace(table, table_changes.without_plaintext_archive(table))

    def _advance_encryption(self, command: pb.AdvanceEncryption) -> pb.CatalogResult:
        table = self._by_id.get(command.table_id)
        if table is None or table.revision != command.if_revision or not encryption.is_encrypting(table):
            return self._result(pb.CATALOG_CONFLICT, table)
        changed = table_changes.next_revision(table)
        encryption.advance(self._base.encryption, changed, self._base.next_table_id)
        self._base.next_table_id += len(changed.indexes) - len(table.indexes)
        return self._replace(table, changed)

    def _set_key_problem(self, command: pb.SetKeyProblem) -> pb.CatalogResult:
        table = self._by_id.get(command.table_id)
        if table is None or (changed := table_changes.with_key_problem(table, command)) is None:
            return self._result(pb.CATALOG_CONFLICT, table)
        return self._replace(table, changed)

    def _advance_stream(self, command: pb.AdvanceStream) -> pb.CatalogResult:
        table_id = self._streams.advance(command)
        table = self._by_id.get(table_id)
        if table is not None and table.has_unsettled_stream and self._streams.are_settled(table_id):
            return self._replace(table, table_changes.with_settled_streams(table))
        return self._done(has_changed=bool(table_id))

    def _end_recording(self, command: pb.EndRecording) -> pb.CatalogResult:
        stream = self._streams.remove_recording(command.stream_id)
        if stream is None:
            return self._result(pb.CATALOG_OK)
        # The table still exists, because `_forget` refuses to remove a table that has recordings.
        table = self._by_id[stream.table_id]
        return self._replace(table, table_changes.without_recording(table, stream.consumer))

    def _end_load(self, command: pb.EndLoad) -> pb.CatalogResult:
        table = self._by_id.get(command.table_id)
        if table is None:
            return self._result(pb.CATALOG_TABLE_NOT_FOUND)
        return self._replace(table, table_changes.loaded(table))

    def _has_departed(self, group: pb.GlobalTable) -> bool:
        return bool(group.own_id) and global_tables.find_departure(self._base.departures, group.own_id) is not None

    def _set_membership(self, command: pb.SetMembership) -> pb.CatalogResult:
        group = command.group
        own = global_tables.find_member(group, group.own_id)
        departs = own is not None and own.state == pb.MEMBER_GONE
        if own is None or not own.id or not (departs or command.table_id):
            return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED)
        name = global_tables.outbox_name(group)
        outbox = self._streams.read_by(name)
        if outbox is None:
            if command.table_id:
                return self._result(pb.CATALOG_TABLE_NOT_FOUND)
            if not self._has_departed(group):
                global_tables.add_departure(self._base, group)
                self._changed()
            return self._result(pb.CATALOG_OK)
        table = self._by_id.get(outbox.table_id)
        if table is None or (table.table_id, table.revision) != (command.table_id, command.if_revision):
            return self._result(pb.CATALOG_CONFLICT, table)
        if departs:
            global_tables.add_departure(self._base, group)
            self._streams.remove_recording(outbox.stream_id)
        return self._replace(table, table_changes.with_membership(table, command, departs=departs))

    def _roll_over(self, command: pb.RollOverStream) -> pb.CatalogResult:
        table = self._by_name.get((command.region, command.table_name))
        if table is None or not self._streams.roll_over(table.table_id):
            return self._result(pb.CATALOG_TABLE_NOT_FOUND)
        return self._done(has_changed=True)

    def _set_index_state(self, command: pb.SetIndexState) -> pb.CatalogResult:
        table = self._by_id.get(command.table_id)
        if table is None:
            return self._result(pb.CATALOG_TABLE_NOT_FOUND)
        changed = table_changes.with_index_state(table, command.index_id, command.state)
        if changed is None:
            return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED, table)
        return self._replace(table, changed)

    def _forget_index(self, command: pb.ForgetIndex) -> pb.CatalogResult:
        table = self._by_id.get(command.table_id)
        if table is None:
            # Idempotent: the index was removed with its table.
            return self._result(pb.CATALOG_OK)
        changed = table_changes.without_index(table, command.index_id)
        if changed is None:
            return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED, table)
        return self._replace(table, changed)

    def _set_index_delay(self, command: pb.SetIndexDelay) -> pb.CatalogResult:
        before, self._base.index_delay_ms = self._base.index_delay_ms, command.index_delay_ms
        return self._done(has_changed=before != command.index_delay_ms)

    def _set_region_link(self, link: pb.RegionLink) -> pb.CatalogResult:
        links = with_link(self._base.region_links, link)
        if links is None:
            return self._result(pb.CATALOG_LIMIT_EXCEEDED)
        if links != list(self._base.region_links):
            self._base.ClearField("region_links")
            self._base.region_links.extend(links)
            self._changed()
        return self._result(pb.CATALOG_OK)

    def _set_level(self, command: pb.SetLevel) -> pb.CatalogResult:
        if command.level < self._base.level:
            return self._result(pb.CATALOG_CONFLICT)
        before, self._base.level = self._base.level, command.level
        return self._done(has_changed=before != command.level)

    def _tune(self, command: pb.Tuning) -> pb.CatalogResult:
        name = tunables.FIELDS.get(command.tunable)
        if name is None:
            return self._result(pb.CATALOG_OUTCOME_UNSPECIFIED)
        return self._done(has_changed=tunables.tune(self._base, name, command))

    def _set_throttling(self, command: pb.SetThrottling) -> pb.CatalogResult:
        if not throttling.is_for_existing(command.entry, self._by_id):
            return self._result(pb.CATALOG_TABLE_NOT_FOUND)
        return self._done(has_changed=throttling.apply(self._base, command))

    def _reset(self, command: pb.Reset) -> pb.CatalogResult:
        if command.number == self._base.resets + 1:
            self._load(reset.after_reset(self.catalog, command))
            self._changed()
        return self._result(pb.CATALOG_OK)

    def _place(self, partition_id: int, change: Callable[[pb.Partition], moves.MoveResult]) -> pb.CatalogResult:
        partition = moves.find(self._base, partition_id)
        if partition is None:
            return self._result(pb.CATALOG_PARTITION_NOT_FOUND, reason=f"there is no partition {partition_id}")
        if partition_id == CATALOG_PARTITION and self._base.level < MEMBERSHIP_LEVEL:
            # Older versions reject this command, and all replicas must reach the same result.
            return self._result(pb.CATALOG_REPLICAS_REFUSED)
        placed = change(partition)
        if placed.partition is not None:
            partition.CopyFrom(placed.partition)
            self._changed()
        return self._result(placed.outcome, reason=placed.reason)

    def _change_nodes(self, command: pb.CatalogCommand) -> pb.CatalogResult:
        try:
            return self._done(has_changed=nodes.apply(self._base, command))
        except nodes.Refused as refusal:
            return self._result(pb.CATALOG_NODE_REFUSED, reason=str(refusal))

    def _split(self, command: pb.CatalogCommand) -> pb.CatalogResult:
        try:
            return self._done(has_changed=splits.apply(self._base, command))
        except splits.Refused as refusal:
            return self._result(pb.CATALOG_SPLIT_REFUSED, reason=str(refusal))

    def _replace(self, table: pb.Table, changed: pb.Table) -> pb.CatalogResult:
        """Replace `table` with `changed`. If both are the same object, the catalog and its version stay unchanged."""
        if changed is not table:
            self._put(changed)
            throttling.remove_stale_switches(self._base, self._by_id)
            self._changed()
        return self._result(pb.CATALOG_OK, changed)
