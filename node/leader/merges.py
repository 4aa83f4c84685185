"""Handles MERGE: decides which writes from other regions of a global table replace the local items.

Invariants: an item converges to the write with the highest version, regardless of reordering and duplicates. A row that
cannot be decided yet is left for the sender's next attempt, and never delays a client.
"""

from typing import Final

from node.evaluation.writes import OK, Decision
from node.indexing.changes import Effects
from node.leader.pending import Draft
from node.leader.proposals import Proposal
from node.leader.write_context import WriteContext, add_effects, unconditional_effects
from node.machine.region_outbox import RegionOutbox
from node.sessions.router import RouterSession
from node.storage import keyspace
from wire import data_pb2
from wire.versions import encode_version, newest_time, time_of

# Once a merge reaches this size, its other rows wait for the next attempt. With indexes and old images, a few deletes
# can produce megabytes.
MERGE_BYTES_MAX: Final = 1024 * 1024


class _Winners:
    """Collects the winning rows of one merge, without modifying the proposal or the pending values."""

    def __init__(self, context: WriteContext, outbox: RegionOutbox) -> None:
        self.keys: list[bytes] = []
        self.items: list[bytes] = []
        self.versions: list[bytes] = []
        self.effects: list[Effects] = []
        # The items and versions that the winning rows write, by logical key.
        self.newest: dict[bytes, bytes] = {}
        self.size_bytes = 0
        self.is_complete = True
        self._context = context
        self._outbox = outbox
        self._draft = Draft(context.pending)
        self._table_id = outbox.stored.table_id
        self._items_start = keyspace.item_key(self._table_id, b"")
        self._versions_start = keyspace.item_key(outbox.stream_id, b"")
        self._implied_version = outbox.implied_version
        self._first_unknown = encode_version(outbox.stored.horizon + 1, 0, 0) if outbox.stored.horizon else b""

    def offer(self, key: bytes, item: bytes, version: bytes) -> None:
        """Evaluate one row: keep it if it wins, drop it if it loses, or clear `is_complete` if it has to wait."""
        context, item_key, version_key = self._context, self._items_start + key, self._versions_start + key
        if not self._beats_known(item_key, version_key, version):
            return
        in_flight = context.pending.in_flight
        if item_key in in_flight:
            # The local write in flight gets its version when it is applied, with a time of at least `time_min`. An
            # older row therefore loses, and a newer row has to wait. This merge advances the clock before the next
            # attempt, so a constantly written item cannot stall the sender.
            time_min = max(in_flight[item_key][1].hybrid_time, self._outbox.last_position + 1)
            if version_key in in_flight or time_of(version) >= time_min:
                self.is_complete = False
        elif self.size_bytes >= MERGE_BYTES_MAX or (
            context.guards and context.transactions.locks.announce_write(item_key)
        ):
            self.is_complete = False
        else:
            context.require_old_image(self._table_id, item_key)
            if not item or self._table_id in context.state.indexes:
                self._replace(key, item_key, item)
            self.keys.append(key)
            self.items.append(item)
            self.versions.append(version)
            self.newest[item_key], self.newest[version_key] = item, version
            self.size_bytes += len(key) + len(item) + len(version)

    def _beats_known(self, item_key: bytes, version_key: bytes, version: bytes) -> bool:
        if version < self._first_unknown:
            # The row is older than the outbox's horizon, so it was already merged. Its stored version may be gone.
            return False
        pending = self._context.pending
        if known := self.newest.get(version_key) or pending.newest(version_key):
            return version > known
        return version > self._implied_version or not pending.newest(item_key)

    def _replace(self, key: bytes, item_key: bytes, item: bytes) -> None:
        old = self.newest[item_key] if item_key in self.newest else self._draft.newest(item_key) or b""
        self.size_bytes += len(old)
        effects = unconditional_effects(self._context, self._draft, self._table_id, key, old, item)
        if effects is not None:
            self.effects.append(effects)
            self.size_bytes += effects.size


def _refusal(context: WriteContext, outbox: RegionOutbox, merge: data_pb2.Merge) -> data_pb2.ResultStatus:
    table_id = outbox.stored.table_id
    if merge.epoch < outbox.epoch or not context.cluster.is_known:
        return data_pb2.UNAVAILABLE
    if not merge.rows.keys:
        return OK
    if context.state.history.refuses(table_id):
        return data_pb2.HISTORY_FULL
    space = context.cluster.space
    if context.cluster.is_loading(table_id) and not space.admit("copying a global table", space.cluster_shortage()):
        return data_pb2.OVERLOADED
    return data_pb2.OVERLOADED if table_id in context.state.indexes and context.indexing.is_behind else OK


def handle_merge(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle MERGE. A mutation is logged even if no row wins, because it carries the clock and the epoch."""
    outbox, merge = context.state.history.open_outbox(operation.table_id), data_pb2.Merge.FromString(operation.item)
    status = data_pb2.UNAVAILABLE if outbox is None else _refusal(context, outbox, merge)
    if outbox is None or status != OK:
        proposal.readers.append((session, operation.id, Decision(status)))
        return
    winners, rows = _Winners(context, outbox), merge.rows
    for key, item, version in zip(rows.keys[:], rows.items[:], rows.versions[:], strict=True):
        winners.offer(key, item, version)
    outbox.epoch, merge.clock = merge.epoch, max(merge.clock, newest_time(rows))
    merge.is_load = context.cluster.is_loading(outbox.stored.table_id)
    if len(winners.keys) < len(rows.keys):
        rows.CopyFrom(data_pb2.VersionedRows(keys=winners.keys, items=winners.items, versions=winners.versions))
    mutation = proposal.mutations.add(table_id=outbox.stored.table_id, merge=merge)
    for effects in winners.effects:
        add_effects(context.pending, proposal, mutation, effects)
    for key, value in winners.newest.items():
        proposal.keys.append(key)
        context.pending.in_flight[key] = (value, proposal)
    proposal.size += winners.size_bytes
    answer = data_pb2.MergeAnswer(is_complete=winners.is_complete).SerializeToString()
    proposal.writers.append((session, operation.id, Decision(OK, returned=answer)))
