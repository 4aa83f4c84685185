"""The log of one group, kept in memory and written through the node's shared write batch.

It implements pysyncobj's journal interface. It does no I/O after it is loaded: entries, term and vote are added to the
batch, which the node writes once per turn and syncs in a thread.

Invariant: `durable_index` never includes an entry that no completed sync covers.

Records:
- LOG `group(4) index(8)` -> `version(1) crc(4) term(8) payload`
- META `h group(4)` -> `version(1) crc(4) term(8) vote`: the hard state
- META `b group(4)` -> `version(1) crc(4) index(8) term(8)`: the base, which is the entry before the first one kept.
  The entry's `checksum(4)` follows if it is known.
- META `l group(4)` -> `version(1) crc(4) ms(8)`: the time since which writes may be missing
"""

import _socket
import socket
import struct
import zlib
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Final, overload

from google.protobuf.message import DecodeError
from pysyncobj.journal import Journal

from replication.invariants import broken
from replication.log.group_records import put_membership, read_floor, read_membership
from replication.log.marks import clear_mark, has_lost_tail_mark, mark_rebuilding, read_mark
from replication.log.records import (
    LOG_KEY,
    RECORD_VERSION,
    SEALED_TERM,
    JournalCorrupt,
    base_key,
    checksum_of,
    decode_base,
    decode_base_checksum,
    decode_hard_state,
    decode_log_entry,
    decode_loss,
    hard_state_key,
    log_range,
    loss_key,
    seal,
)
from replication.log.spill import Segment, Spill
from replication.membership import Membership, first_membership, from_entry
from replication.messages import LogEntry
from replication.ports import Family, Host, Store

# Undo a patch: importing pysyncobj replaces this function, process-wide, with a version that works only on Windows.
socket.inet_ntop = _socket.inet_ntop

_TERM: Final = struct.Struct("<Q")
_BASE: Final = struct.Struct("<QQ")
_LOG: Final = Family.LOG
_crc32: Final = zlib.crc32
# The first byte of a payload is pysyncobj's command type. This type marks a membership entry.
MEMBERSHIP: Final = 2
MEMBERSHIP_TYPE: Final = bytes((MEMBERSHIP,))
# Limits for `last_containing`, which keep it to microseconds. Only a lagging follower has more unapplied entries.
SEARCHED_ENTRIES_MAX: Final = 64
SEARCHED_BYTES_MAX: Final = 64 * 1024
# The value of `_replaced_from` if no entry has been removed since the sync started. Larger than any index.
_NONE_REPLACED: Final = 1 << 62


def put_base(store: Store, group_id: int, index: int, term: int, checksum: int = 0) -> None:
    key = base_key(group_id)
    store.put(Family.META, key, seal(key, _BASE.pack(index, term) + checksum.to_bytes(4 if checksum else 0, "little")))


def put_hard_state(store: Store, group_id: int, term: int, vote: str | None) -> None:
    key = hard_state_key(group_id)
    store.put(Family.META, key, seal(key, _TERM.pack(term) + (vote or "").encode()))


class GroupJournal(Journal):
    """The log of one group. `entries[0]` is a placeholder for the base."""

    def __init__(
        self, store: Store, host: Host, group_id: int, first_voters: Iterable[str], release: Callable[[int], None]
    ) -> None:
        """Open the log of a group, or create it. Raises JournalCorrupt.

        `first_voters` is used only if no membership is stored. It is empty for a replica that will get its members from
        a leader. `release` is StateMachine.release_entries, and is called whenever applied entries are dropped.
        """
        self._store = store
        self._host = host
        self._group_id = group_id
        self._release = release
        self._term = 0
        self._vote: str | None = None
        self._replaced_from = _NONE_REPLACED
        self.entries: list[LogEntry] = []
        self.payload_bytes = 0
        self.spill = Spill(store, group_id)
        # The index of the base, and the position of the last entry. They are cached because each turn reads them
        # several times, and with many groups each access to the list misses the CPU cache.
        self.first_index = self.last_index = self.last_term = 0
        # Not None while this replica is being rebuilt (replication.log.marks).
        self.rebuild_nonce = read_mark(store, group_id)
        self.is_rebuilding = self.rebuild_nonce is not None
        self.has_lost_tail = has_lost_tail_mark(store, group_id)
        self._floor = read_floor(store, group_id)
        stored = read_membership(store, group_id)
        # The membership at the base, followed by those of the entries in the log. The last one is in effect.
        self._memberships = [first_membership(first_voters) if stored is None else stored]
        if stored is None:
            put_membership(store, group_id, self._memberships[0])
            host.journal_changed(group_id)
        # After a recovery from quorum loss, the Unix time in ms since which writes may be missing. Otherwise 0.
        self.missing_since_ms = decode_loss(store.get(Family.META, loss_key(group_id)), group_id)
        self.base_checksum = 0
        self._load()
        self._cache_ends()
        self.durable_index = self.last_index

    def _load(self) -> None:
        store, group_id = self._store, self._group_id
        self._term, self._vote = decode_hard_state(store.get(Family.META, hard_state_key(group_id)), group_id)
        base = store.get(Family.META, base_key(group_id))
        self.base_checksum = decode_base_checksum(base, group_id)
        self.entries.append(LogEntry(b"\x01", *decode_base(base, group_id)))
        base_index = self.entries[0].index
        self.spill.delete_leftovers(base_index)
        for key, record in store.scan(Family.LOG, LOG_KEY.pack(group_id, base_index + 1), log_range(group_id)[1]):
            command, index, term = decode_log_entry(key, record)
            last = self.entries[-1].index
            if index != last + 1:
                raise JournalCorrupt(f"group {group_id}: gap in the log: entry {index} follows {last}")
            self.entries.append(LogEntry(command, index, term))
            self.payload_bytes += len(command)
            if command[0] == MEMBERSHIP:
                self._add_membership(command, index)

    def _cache_ends(self) -> None:
        self.first_index = self.entries[0].index
        _, self.last_index, self.last_term = self.entries[-1]

    @property
    def highest_position(self) -> tuple[int, int]:
        """The term and index of the newest entry that any replica of this group has had on this node."""
        return max(self._floor, (self.last_term, self.last_index))

    @property
    def covers_previous_replica(self) -> bool:
        """Whether the log is at least as new as the log of any deleted replica of the group on this node."""
        return (self.last_term, self.last_index) >= self._floor

    def previous_replica_reached(self, index: int) -> bool:
        """Whether this node's previous, deleted replica of the group had a log that reached `index`."""
        return self._floor[1] >= index

    def ends_with(self, index: int, term: int) -> bool:
        return index == self.last_index and term == self.last_term

    def term_at(self, index: int) -> int:
        """The term of the entry at `index`, which must be between the base and the last entry."""
        if index == self.last_index:
            return self.last_term
        if not self.first_index <= index < self.last_index:
            raise broken(self._group_id, f"entry {index} is outside the log {self.first_index}..{self.last_index}")
        return self.entries[index - self.first_index].term

    def checksum_at(self, index: int) -> int:
        """The checksum of the entry at `index`, or 0 if it is unknown."""
        if index == self.first_index:
            return self.base_checksum
        return checksum_of(self.entries[index - self.first_index].command)

    def spilled_checksum(self, entry: LogEntry) -> int:
        """Like `checksum_at`, for an entry that `spill.read` has returned."""
        if entry.index == self.spill.segments[0].base.index:
            return self.spill.segments[0].base_checksum
        return checksum_of(entry.command)

    def has(self, index: int, term: int, checksum: int) -> bool:
        """Whether the log has this entry, counting the base. An unknown checksum matches any other."""
        if not self.first_index <= index <= self.last_index or self.term_at(index) != term:
            return False
        return not checksum or self.checksum_at(index) in (0, checksum)

    def last_containing(self, part: bytes, after_index: int) -> int:
        """The index of the newest entry after `after_index` that contains `part`, or 0. Searches only the last few."""
        if not part:
            return 0
        size = 0
        for payload, index, _ in islice(reversed(self.entries), SEARCHED_ENTRIES_MAX):
            if index <= after_index or size > SEARCHED_BYTES_MAX:
                break
            if part in payload:
                return index
            size += len(payload)
        return 0

    # ------------------------------------------------------------------ members
    @property
    def membership(self) -> Membership:
        """The newest membership in the log, which is in effect whether or not it is committed."""
        return self._memberships[-1]

    def membership_at(self, index: int) -> Membership:
        """The membership in effect at `index`, which must not be below the base."""
        return next(membership for membership in reversed(self._memberships) if membership.index <= index)

    def memberships_since(self, index: int) -> list[Membership]:
        """Return the membership in effect at `index`, followed by all later memberships."""
        return [self.membership_at(index), *[one for one in self._memberships if one.index > index]]

    def _add_membership(self, command: bytes, index: int) -> None:
        try:
            self._memberships.append(from_entry(command[1:], index))
        except DecodeError as error:
            raise JournalCorrupt(f"group {self._group_id}: entry {index} has an invalid membership") from error

    def _fold_memberships(self, membership: Membership) -> None:
        """Record `membership` as the one in effect at the log's base, and drop the memberships up to its index."""
        if membership != self._memberships[0]:
            put_membership(self._store, self._group_id, membership)
        self._memberships = [membership, *[one for one in self._memberships[1:] if one.index > membership.index]]

    # ------------------------------------------------------------------ durability
    def sync_starts(self) -> int:
        """Note that a sync is starting, and return the last index that it will cover."""
        self._replaced_from = _NONE_REPLACED
        return self.last_index

    def sync_ended(self, covered_index: int) -> None:
        """Mark the entries up to `covered_index` as durable, except those that were replaced during the sync."""
        self.durable_index = max(self.durable_index, min(covered_index, self._replaced_from - 1, self.last_index))

    def set_rebuild_mark(self, nonce: int) -> None:
        """Treat the replica as if it had lost its disk, as part of the current write batch."""
        self.clear_rebuild_mark()
        self.rebuild_nonce, self.is_rebuilding = nonce, True
        mark_rebuilding(self._store, [self._group_id], nonce)

    def clear_rebuild_mark(self) -> None:
        """End the rebuild, as part of the current write batch."""
        self.rebuild_nonce = None
        self.is_rebuilding = self.has_lost_tail = False
        clear_mark(self._store, self._group_id)
        self._host.journal_changed(self._group_id)

    def record_loss(self, since_ms: int) -> None:
        """Record that writes since this wall-clock time may be missing on all replicas."""
        key = loss_key(self._group_id)
        self.missing_since_ms = since_ms
        self._store.put(Family.META, key, seal(key, _TERM.pack(since_ms)))
        self._host.journal_changed(self._group_id)

    # ------------------------------------------------------------------ the engine's interface
    def add(self, command: bytes, idx: int, term: int) -> None:
        if idx != self.last_index + 1 or term < self.last_term:
            last = f"entry {self.last_index} of term {self.last_term}"
            raise broken(self._group_id, f"entry {idx} of term {term} cannot follow {last}")
        self.entries.append(LogEntry(command, idx, term))
        self.last_index, self.last_term = idx, term
        self.payload_bytes += len(command)
        if command[0] == MEMBERSHIP:
            self._add_membership(command, idx)
            old, new = self._memberships[-2:]
            if not new.may_follow(old):
                raise broken(self._group_id, f"a membership in which {new.describe()} follows {old.describe()}")
        key = LOG_KEY.pack(self._group_id, idx)
        checksum = _crc32(command, _crc32(key + _TERM.pack(term)))
        self._store.put(_LOG, key, SEALED_TERM.pack(RECORD_VERSION, checksum, term) + command)
        self._host.journal_changed(self._group_id)

    def clear(self) -> None:
        raise broken(self._group_id, "the log was to be cleared")

    def deleteEntriesFrom(self, entryFrom: int) -> None:
        """Remove the tail of the log. `entryFrom` is a position in `entries`, not a log index."""
        if entryFrom >= len(self.entries):
            return
        index = self.entries[entryFrom].index
        self.payload_bytes -= sum(len(entry.command) for entry in self.entries[entryFrom:])
        start, end = LOG_KEY.pack(self._group_id, index), LOG_KEY.pack(self._group_id, self.last_index + 1)
        self._store.delete_range(Family.LOG, start, end)
        del self.entries[entryFrom:]
        self._cache_ends()
        while self._memberships[-1].index >= index:
            self._memberships.pop()
        # A sync in progress covers the removed entries, but not their replacements.
        self.durable_index = min(self.durable_index, self.last_index)
        self._replaced_from = min(self._replaced_from, index)
        self._host.journal_changed(self._group_id)

    def deleteEntriesTo(self, entryTo: int) -> None:
        """Drop the entries before position `entryTo`, which becomes the base."""
        if entryTo <= 0:
            return
        _, index, term = self.entries[entryTo]
        self._release(index)
        dropped_bytes = sum(len(entry.command) for entry in self.entries[1 : entryTo + 1])
        self.spill.add(Segment(self.entries[0], self.base_checksum, index, dropped_bytes))
        self.base_checksum = self.checksum_at(index)
        put_base(self._store, self._group_id, index, term, self.base_checksum)
        self._fold_memberships(self.membership_at(index))
        self.payload_bytes -= dropped_bytes
        self.entries[: entryTo + 1] = [LogEntry(b"\x01", index, term)]
        self._cache_ends()

    def reset(self, index: int, term: int, membership: Membership, checksum: int = 0) -> None:
        """Restart the log after a snapshot at (`index`, `term`). Later entries are kept if the log has that entry."""
        if self.has(index, term, checksum):
            self.deleteEntriesTo(index - self.first_index)
        else:
            self._release(index)
            self.deleteEntriesFrom(1)
            self.entries[0] = LogEntry(b"\x01", index, term)
            self._cache_ends()
            self.payload_bytes, self.base_checksum = 0, checksum
            put_base(self._store, self._group_id, index, term, checksum)
            self._fold_memberships(membership)
            self.durable_index = index
        self._host.journal_changed(self._group_id)

    @overload
    def __getitem__(self, item: int) -> LogEntry: ...
    @overload
    def __getitem__(self, item: slice) -> list[LogEntry]: ...
    def __getitem__(self, item: int | slice) -> LogEntry | list[LogEntry]:
        return self.entries[item]

    def __len__(self) -> int:
        return len(self.entries)

    def _destroy(self) -> None:
        pass

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:
        """Do nothing, because a separately stored commit index could outlive the entries that it covers."""

    def getRaftCommitIndex(self) -> int:
        """Return the lowest index. After a restart, the engine raises the commit index to the applied index."""
        return 1

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:
        """Add the term and vote to the write batch. Messages that depend on them are held until the sync."""
        if term < self._term:
            raise broken(self._group_id, f"the term falls from {self._term} to {term}")
        # The end of a rebuild replaces a vote that the replica cast in a recovery.
        if term == self._term and self._vote not in (None, votedForNodeId) and not self.is_rebuilding:
            raise broken(self._group_id, f"the vote in term {term} changes from {self._vote} to {votedForNodeId}")
        self._term, self._vote = term, votedForNodeId
        put_hard_state(self._store, self._group_id, term, votedForNodeId)
        self._host.journal_changed(self._group_id)

    def getCurrentTerm(self) -> int:
        return self._term

    def getVotedForNodeId(self) -> str | None:
        return self._vote

    def onOneSecondTimer(self) -> None:
        """Do nothing. Only pysyncobj's own file journal needs this hook."""
