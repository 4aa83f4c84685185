"""Combines the appends of a node's groups into one message per follower, and likewise the acknowledgements.

Under load, nearly every turn gives each group one new entry, for a follower that has all earlier entries.

Invariants: each record is equivalent to an APPEND of one entry, or to an APPEND_OK. The acknowledgement is sent after
the sync that covers the entries. A record that does not qualify for the fast path is handled as the equivalent message.
"""

from collections.abc import Callable, Mapping

from replication.batching.heartbeats import ALL_GROUPS
from replication.messages import SHARED_ACKNOWLEDGEMENT, SHARED_APPEND, Kind, LogEntry, Message
from replication.raft.replica import RaftReplica


class _Batch:
    __slots__ = ("headers", "payloads")

    def __init__(self) -> None:
        self.headers: list[bytes] = []
        self.payloads: list[bytes] = []


class SharedAppends:
    def __init__(
        self,
        groups: Mapping[int, RaftReplica],
        send: Callable[[str, int, Message], None],
        send_when_synced: Callable[[str, Message], None],
        deliver: Callable[[str, int, Message], None],
    ) -> None:
        """`deliver` passes an ordinary message to a group, for the records that cannot take the fast path."""
        self._groups = groups
        self._send = send
        self._send_when_synced = send_when_synced
        self._deliver = deliver
        self._batches: dict[str, _Batch] = {}

    def add(self, follower: str, header: bytes, payload: bytes) -> None:
        """Add an entry to this turn's message for `follower`."""
        batch = self._batches.get(follower)
        if batch is None:
            batch = self._batches[follower] = _Batch()
        batch.headers.append(header)
        batch.payloads.append(payload)

    def flush(self, now: float) -> None:
        """Send the added entries. Call this before their groups send anything else, so that the order is preserved."""
        if self._batches:
            batches, self._batches = self._batches, {}
            for follower, batch in batches.items():
                message = Message(Kind.APPENDS, 0, sent_at=now, chunk=b"".join(batch.headers), payloads=batch.payloads)
                self._send(follower, ALL_GROUPS, message)

    def arrived(self, sender: str, message: Message) -> list[int]:
        """Handle APPENDS or APPENDS_OK. Returns the groups that now have entries to commit or to apply."""
        return self._appended(sender, message) if message.kind is Kind.APPENDS else self._acknowledged(sender, message)

    def _appended(self, sender: str, message: Message) -> list[int]:
        groups, sent_at = self._groups, message.sent_at
        advancing: list[int] = []
        records: list[bytes] = []
        for (group_id, term, index, log_term, commit_index), payload in zip(
            SHARED_APPEND.iter_unpack(message.chunk), message.payloads, strict=True
        ):
            group = groups.get(group_id)
            if group is not None and group.follower.on_shared_append(
                sender, term, index, log_term, commit_index, payload
            ):
                serves_reads = group.follower.serves_reads
                records.append(SHARED_ACKNOWLEDGEMENT.pack(group_id, term, index + 1, serves_reads))
                # A follower that serves no reads applies after the sync, so that applying does not delay its response.
                if serves_reads and group.engine.commit_index > group.engine.applied_index:
                    advancing.append(group_id)
                continue
            append = Message(
                Kind.APPEND,
                term,
                index=index,
                log_term=log_term,
                commit_index=commit_index,
                sent_at=sent_at,
                entries=[LogEntry(payload, index + 1, term)],
            )
            self._deliver(sender, group_id, append)
        if records:
            self._send_when_synced(sender, Message(Kind.APPENDS_OK, 0, sent_at=sent_at, chunk=b"".join(records)))
        return advancing

    def _acknowledged(self, sender: str, message: Message) -> list[int]:
        groups, sent_at = self._groups, message.sent_at
        advancing: list[int] = []
        for group_id, term, index, serves_reads in SHARED_ACKNOWLEDGEMENT.iter_unpack(message.chunk):
            group = groups.get(group_id)
            if group is None:
                continue
            leader = group.leader
            if leader is None or not leader.on_shared_acknowledgement(sender, term, index, sent_at, serves_reads):
                response = Message(Kind.APPEND_OK, term, index=index, serves_reads=serves_reads, sent_at=sent_at)
                self._deliver(sender, group_id, response)
            elif group.can_advance():
                advancing.append(group_id)
        return advancing


def drop_group(message: Message, group_id: int) -> Message:
    """Return a copy of an APPENDS_OK without the record of one group."""
    kept = [one for one in SHARED_ACKNOWLEDGEMENT.iter_unpack(message.chunk) if one[0] != group_id]
    chunk = b"".join([SHARED_ACKNOWLEDGEMENT.pack(*one) for one in kept])
    return Message(message.kind, message.term, sent_at=message.sent_at, chunk=chunk)
