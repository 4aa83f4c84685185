"""The rebuild of a replica that lost its disk: the state kept by that replica, and by its leader.

The replica may vote again once it has every entry that a leader had at some moment after the loss. After the loss,
every other voter must also have confirmed that it follows this leader. docs/decisions/0012 has the protocol and proof.
"""

from collections.abc import Iterable
from dataclasses import dataclass

# A request is repeated at this interval, because the request, a check or the response may be lost.
REQUEST_RETRY_S = 0.3
# A rebuild that is waiting for confirmations is logged at this interval.
REPORT_EVERY_S = 10.0


@dataclass(frozen=True, slots=True)
class Grant:
    """A leader's statement of what a replica must have to end its rebuild.

    The leader of `term` issues it once every other voter has confirmed that it follows this leader.
    """

    term: int
    # The leader's last index at the grant. It covers every acknowledged entry that is or may become committed.
    index: int
    # The commit index at the grant. Once it is applied, eventual reads return nothing older than before the loss.
    commit_index: int


class Rebuild:
    """The progress of the replica that is being rebuilt. It is not persisted, so a restart resets it."""

    def __init__(self, now: float) -> None:
        self.started_at = now
        self.received_bytes = 0
        self._requested_at = 0.0
        self._requested_term = 0
        self._matched_term = 0
        self._matched_index = 0
        self._grant: Grant | None = None

    def received(self, size_bytes: int) -> None:
        self.received_bytes += size_bytes

    def start_request(self, now: float, term: int) -> bool:
        """Return whether a request to the leader of `term` is due, and if so record it as sent."""
        if self._grant is not None and self._grant.term == term:
            return False
        if self._requested_term == term and now - self._requested_at < REQUEST_RETRY_S:
            return False
        self._requested_term, self._requested_at = term, now
        return True

    def matched(self, term: int, index: int) -> None:
        """Record that this replica's log matches the log of the leader of `term` up to `index`."""
        if term != self._matched_term:
            self._matched_term, self._matched_index = term, 0
        self._matched_index = max(self._matched_index, index)

    def granted(self, grant: Grant) -> None:
        self._grant = grant

    def complete_index(self, term: int, applied_index: int) -> int | None:
        """Return the index up to which the log matches the leader's, if the rebuild can end now. Otherwise None.

        The rebuild can end once the replica has reached the indexes in the leader's grant. A grant is valid only in its
        own term, because another leader's log may end before the granted index.
        """
        grant = self._grant
        if grant is None or grant.term != term or self._matched_term != term:
            return None
        if self._matched_index < grant.index or applied_index < grant.commit_index:
            return None
        return self._matched_index


@dataclass(frozen=True, slots=True)
class _Request:
    nonce: int
    check_round: int
    requested_at: float
    confirmed_by: set[str]


class RebuildRequests:
    """The rebuilds that one leader has been asked for, and the members that have confirmed the leader since."""

    def __init__(self, last_round: int = 0) -> None:
        self.last_round = last_round
        self._requests: dict[str, _Request] = {}
        self._grants: dict[str, Grant] = {}
        self._reported_at: dict[str, float] = {}

    def drop(self, peer: str) -> None:
        self._requests.pop(peer, None)

    def requested(self, peer: str, nonce: int, now: float) -> int:
        """Record a request, and return the number of the REBUILD_CHECK round that must confirm the leader for it.

        Retries with the same nonce share a round, because the round only has to start after the disk was lost.
        """
        request = self._requests.get(peer)
        if request is None or request.nonce != nonce:
            self.last_round += 1
            request = self._requests[peer] = _Request(nonce, self.last_round, now, set())
            self._grants.pop(peer, None)
            self._reported_at[peer] = now
        return request.check_round

    def confirmed(self, member: str, check_round: int) -> None:
        """Record that `member` confirmed, in the REBUILD_CHECK round `check_round`, that it follows this leader."""
        for request in self._requests.values():
            if request.check_round <= check_round:
                request.confirmed_by.add(member)

    def missing(self, peer: str, members: Iterable[str]) -> list[str]:
        """Return the members, other than `peer`, that have not confirmed this leader since `peer` made its request."""
        return sorted(set(members) - self._requests[peer].confirmed_by - {peer})

    def grant(self, peer: str, term: int, index: int, commit_index: int) -> tuple[int, Grant]:
        """Return the nonce of `peer`'s rebuild request, and a grant. Every other voter must have confirmed this leader.

        A repeated request gets the same grant.
        """
        return self._requests[peer].nonce, self._grants.setdefault(peer, Grant(term, index, commit_index))

    def waiting(self) -> list[str]:
        return [peer for peer in self._requests if peer not in self._grants]

    def report_due(self, peer: str, now: float) -> float | None:
        """If another log line about the waiting `peer` is due, return the seconds that it has waited. Otherwise
        None.
        """
        if now - self._reported_at[peer] < REPORT_EVERY_S:
            return None
        self._reported_at[peer] = now
        return now - self._requests[peer].requested_at
