"""Combines the read index rounds of a node's groups into one message per follower, and likewise the responses.

A leader must confirm its leadership with a majority before it serves a strong read. In one turn, all groups of a node
usually ask the same follower.

Invariants: a response lists the groups in which the follower accepts the requester as leader, each with the requested
term and round. Omitting a group is not a rejection. Each group counts its own confirmations
(replication.raft.read_barrier).

A request that includes its send time also asks for a short lease: the follower's promise not to vote for a moment. The
follower grants the lease by echoing the time. Older Trizone versions, which have no short leases, never echo it.
"""

import struct
from collections.abc import Callable, Iterable, Mapping, Set
from typing import Final

from replication.batching.heartbeats import ALL_GROUPS
from replication.messages import Kind, Message
from replication.raft.replica import RaftReplica

# A record: the group, the leader's term and the group's round number.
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
        """`other_clocks` holds the nodes on other hosts, and may change. Their clocks differ, so they give no lease."""
        self._other_clocks = other_clocks
        self._groups = groups
        self._send = send
        self._asks_for_leases = asks_for_leases

    def begin(self, group_ids: Iterable[int], now: float) -> None:
        """Start the read rounds that these groups are waiting for, and resend any round that may have been lost."""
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
        """Confirm the sender's leadership for each requested group in which this node follows the sender."""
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
        """Release the reads that are now confirmed. Returns the groups in which other reads still need a round."""
        groups = self._groups
        return [
            group_id
            for group_id, term, number in _ROUND.iter_unpack(message.chunk)
            if (group := groups.get(group_id)) is not None
            and group.leader is not None
            and group.leader.on_read_round_confirmed(sender, term, number, now, message.sent_at)
        ]
