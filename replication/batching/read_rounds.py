"""Read rounds of all groups of a node in one message for each other node, and the answers in another.

Driven by node.leader.reads. A leader must hear from a majority that it still leads before it answers a strong read. For
each group that would be a message, its answer and a turn, though in one turn all groups of a node ask the same node.

Invariants: an answer names the groups whose replicas follow the sender, each in the term and with the round that was
asked for; silence about a group means nothing. What an answer proves is judged by the group
(replication.raft.read_barrier). A question that says when it left asks for short leases, and an answer that repeats
that time grants them: a program that knows none does not repeat it.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Mapping, Set
from typing import Final

from replication.batching.heartbeats import ALL_GROUPS
from replication.messages import Kind, Message
from replication.raft.replica import RaftReplica

# Group, the leader's term, the number of the round within the group.
_ROUND: Final = struct.Struct("<IQQ")


class ReadRounds:
    def __init__(
        self,
        groups: Mapping[int, RaftReplica],
        send: Callable[[str, int, Message], None],
        *,
        asks_for_leases: bool = False,
        other_clocks: Set[str] = frozenset(),
    ) -> None:
        """`other_clocks` is a live set of the nodes on other hosts. Their promises would not be safe to rely on."""
        self._other_clocks = other_clocks
        self._groups = groups
        self._send = send
        self._asks_for_leases = asks_for_leases

    def begin(self, group_ids: Iterable[int], now: float) -> None:
        """Begin the rounds that reads of these groups wait for, and repeat those that may be lost."""
        requests: dict[str, list[bytes]] = {}
        for group_id in group_ids:
            group = self._groups[group_id]
            due = None if group.leader is None else group.leader.next_read_round(now)
            if due is not None:
                number, followers = due
                read_round = _ROUND.pack(group_id, group.term, number)
                for follower in followers:
                    requests.setdefault(follower, []).append(read_round)
        for follower, rounds in requests.items():
            sent_at = now if self._asks_for_leases and follower not in self._other_clocks else 0.0
            self._send(follower, ALL_GROUPS, Message(Kind.READ_ROUNDS, 0, sent_at=sent_at, chunk=b"".join(rounds)))

    def on_request(self, sender: str, message: Message) -> None:
        """Confirm the leaders on another node, as far as they are followed here."""
        confirmed: list[bytes] = []
        for group_id, term, number in _ROUND.iter_unpack(message.chunk):
            group = self._groups.get(group_id)
            if group is not None and group.follower.confirms(sender, term):
                if message.sent_at:
                    group.election.grant_short_lease()
                confirmed.append(_ROUND.pack(group_id, term, number))
        if confirmed:
            response = Message(Kind.READ_ROUNDS_CONFIRMED, 0, sent_at=message.sent_at, chunk=b"".join(confirmed))
            self._send(sender, ALL_GROUPS, response)

    def on_response(self, sender: str, message: Message, now: float) -> list[int]:
        """Let reads go on that a majority has confirmed; returns the groups in which others wait for a round."""
        groups = self._groups
        return [
            group_id
            for group_id, term, number in _ROUND.iter_unpack(message.chunk)
            if (group := groups.get(group_id)) is not None
            and group.leader is not None
            and group.leader.on_read_round_confirmed(sender, term, number, now, message.sent_at)
        ]
