"""Sends and receives snapshots, for followers whose next entry has been truncated.

A snapshot is one consistent scan of the state, sent in checksummed chunks within a flow-control window. The receiver
stages it alongside the old state, and switches in the write batch that also resets the journal.

Invariants: a crash at any point leaves either the old state or the new one. Chunks are accepted only in order, and only
from one leader and term.
"""

import math
import struct
from collections.abc import Iterator
from typing import Final

from replication.group import ReplicationSettings
from replication.membership import Membership
from replication.messages import Kind, Message
from replication.ports import StateInstaller, StateMachine

_PAIR: Final = struct.Struct("<II")
# A snapshot that makes no progress for this long is started again.
SNAPSHOT_STALL_S: Final = 5.0
# A sender with a speed limit may catch up on this much delay, because timers fire late.
_CATCH_UP_S: Final = 0.02


def encode_pairs(pairs: Iterator[tuple[bytes, bytes]], chunk_bytes: int) -> Iterator[bytes]:
    """Encode pairs into chunks of about `chunk_bytes`. There is always a last chunk, which may be empty."""
    parts: list[bytes] = []
    size = 0
    for key, value in pairs:
        parts += (_PAIR.pack(len(key), len(value)), key, value)
        size += _PAIR.size + len(key) + len(value)
        if size >= chunk_bytes:
            yield b"".join(parts)
            parts, size = [], 0
    yield b"".join(parts)


def decode_pairs(chunk: bytes) -> Iterator[tuple[bytes, bytes]]:
    position = 0
    while position < len(chunk):
        key_length, value_length = _PAIR.unpack_from(chunk, position)
        position += _PAIR.size
        key = chunk[position : position + key_length]
        position += key_length
        yield key, chunk[position : position + value_length]
        position += value_length


class _PairCounter:
    """Counts pairs. This is a separate class, because a reference cycle would keep an abandoned scan open."""

    def __init__(self) -> None:
        self.count = 0

    def counted(self, pairs: Iterator[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
        for pair in pairs:
            self.count += 1
            yield pair


class SnapshotSender:
    def __init__(
        self,
        machine: StateMachine,
        settings: ReplicationSettings,
        *,
        index: int,
        log_term: int,
        membership: Membership,
        now: float,
        log_checksum: int = 0,
    ) -> None:
        self.index = index
        self.progress_at = now
        self._log_term = log_term
        self._log_checksum = log_checksum
        self._membership = membership
        self._window_chunks = settings.snapshot_window_chunks
        # Totals so far, for progress reports.
        self.sent_bytes = 0
        self.read_pairs = _PairCounter()
        # The speed limit postpones the next chunk until this time.
        self.due_at = now
        self._chunks = encode_pairs(self.read_pairs.counted(machine.snapshot()), settings.snapshot_chunk_bytes)
        self._next_chunk: bytes | None = next(self._chunks)
        self._sent = 0
        self._acknowledged = 0

    @property
    def can_send(self) -> bool:
        """Whether a chunk is left and the window allows it."""
        return self._next_chunk is not None and self._sent - self._acknowledged < self._window_chunks

    def next_messages(self, term: int, now: float = 0.0, bytes_per_s: int = 0) -> list[Message]:
        """Return the chunks that the window and the speed limit allow now. `bytes_per_s` of 0 means no limit."""
        messages: list[Message] = []
        while self._next_chunk is not None and self.can_send and (not bytes_per_s or now >= self.due_at):
            chunk, self._next_chunk = self._next_chunk, next(self._chunks, None)
            self.sent_bytes += len(chunk)
            if bytes_per_s:
                self.due_at = max(self.due_at, now - _CATCH_UP_S) + len(chunk) / bytes_per_s
                # Waiting for the limit is not a stall.
                self.progress_at = max(self.progress_at, self.due_at)
            messages.append(
                Message(
                    Kind.SNAPSHOT_CHUNK,
                    term,
                    index=self.index,
                    log_term=self._log_term,
                    log_checksum=self._log_checksum,
                    chunk_number=self._sent,
                    is_last_chunk=self._next_chunk is None,
                    chunk=chunk,
                    membership=self._membership if self._next_chunk is None else None,
                )
            )
            self._sent += 1
        return messages

    def acknowledged(self, chunks: int, now: float) -> None:
        """Record that the follower has received the first `chunks` chunks."""
        # A higher number than was sent is left over from an earlier snapshot at the same index.
        if self._acknowledged < chunks <= self._sent:
            self._acknowledged = chunks
            self.progress_at = max(self.progress_at, now)


class SnapshotSenders:
    """A leader's snapshots in progress, at most one for each follower."""

    def __init__(self, machine: StateMachine, settings: ReplicationSettings) -> None:
        self.requested: set[str] = set()
        # The earliest time at which the speed limit allows a waiting chunk to be sent.
        self.due_at = math.inf
        # The most that was sent of one snapshot, finished or not.
        self.largest_bytes = 0
        self._machine = machine
        self._settings = settings
        self._senders: dict[str, SnapshotSender] = {}

    def request(self, peer: str, now: float) -> bool:
        """Request a snapshot for `peer`, unless one is making progress. Returns whether it was requested."""
        sender = self._senders.get(peer)
        if sender is not None and now - sender.progress_at <= SNAPSHOT_STALL_S:
            return False
        self._senders.pop(peer, None)
        self.requested.add(peer)
        return True

    def start_requested(
        self, index: int, log_term: int, membership: Membership, now: float, checksum: int = 0
    ) -> list[str]:
        """Start the requested snapshots and return their recipients. The store must be applied to exactly `index`."""
        peers = sorted(self.requested)
        self.requested.clear()
        for peer in peers:
            self._senders[peer] = SnapshotSender(
                self._machine,
                self._settings,
                index=index,
                log_term=log_term,
                membership=membership,
                now=now,
                log_checksum=checksum,
            )
        return peers

    def index_of(self, peer: str) -> int | None:
        sender = self._senders.get(peer)
        return sender.index if sender is not None else None

    def next_messages(self, peer: str, term: int, now: float = 0.0, bytes_per_s: int = 0) -> list[Message]:
        sender = self._senders.get(peer)
        if sender is None:
            return []
        messages = sender.next_messages(term, now, bytes_per_s)
        self.largest_bytes = max(self.largest_bytes, sender.sent_bytes)
        if sender.can_send:
            self.due_at = min(self.due_at, sender.due_at)
        return messages

    def take_due(self, now: float) -> list[str]:
        """The followers whose chunks may be due. Call `next_messages` for each, which sets `due_at` again."""
        if now < self.due_at:
            return []
        self.due_at = math.inf
        return sorted(self._senders)

    def progress(self) -> dict[str, tuple[int, int]]:
        """The bytes sent and the pairs read so far, by follower."""
        return {peer: (sender.sent_bytes, sender.read_pairs.count) for peer, sender in self._senders.items()}

    def acknowledged(self, peer: str, message: Message, now: float) -> bool:
        """Handle a SNAPSHOT_ACK. Returns whether more chunks may be sent."""
        sender = self._senders.get(peer)
        if sender is None or sender.index != message.index:
            return False
        if not message.is_accepted:
            # The follower has lost the staged chunks. The next heartbeat starts a new snapshot.
            del self._senders[peer]
            return False
        sender.acknowledged(message.chunk_number, now)
        return True

    def drop(self, peer: str) -> None:
        """Abandon the snapshot in progress, because the follower has caught up or its link has changed."""
        self._senders.pop(peer, None)

    def forget(self, peer: str) -> None:
        """Stop sending a snapshot to a removed member, and discard any request that it made for a snapshot."""
        self.drop(peer)
        self.requested.discard(peer)


class SnapshotReceiver:
    def __init__(self, machine: StateMachine) -> None:
        self._machine = machine
        self._installer: StateInstaller | None = None
        self._source: tuple[str, int, int] | None = None
        self._received = 0

    def stage(self, sender: str, message: Message) -> tuple[Message, StateInstaller | None]:
        """Stage one chunk. Returns the acknowledgement to send and, after the last chunk, the installer to commit."""
        source = (sender, message.term, message.index)
        if message.chunk_number == 0:
            self.abort()
            self._installer = self._machine.begin_install()
            self._source = source
        installer = self._installer
        if installer is None or self._source != source or message.chunk_number != self._received:
            return Message(Kind.SNAPSHOT_ACK, message.term, index=message.index, is_accepted=False), None
        for key, value in decode_pairs(message.chunk):
            installer.put(key, value)
        self._received += 1
        response = Message(
            Kind.SNAPSHOT_ACK, message.term, index=message.index, chunk_number=self._received, is_accepted=True
        )
        if not message.is_last_chunk:
            return response, None
        self._installer, self._source, self._received = None, None, 0
        return response, installer

    @property
    def is_active(self) -> bool:
        return self._installer is not None

    def abort(self) -> None:
        """Discard the staged chunks, if any."""
        if self._installer is not None:
            self._installer.abort()
        self._installer, self._source, self._received = None, None, 0
