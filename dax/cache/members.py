"""The leader's view of its replicas: their leases, and which invalidations they have acknowledged.

Invariant: a write waits for every member. An unresponsive member is dropped only after its lease has ended and the
leadership record no longer lists it.
"""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from dax.cache.links import LEASE_S, LEASE_WAIT_S, Link
from wire.dax_pb2 import DaxInvalidation, DaxMessage


@dataclass(slots=True, eq=False)
class Member:
    """The leader's record of one cache replica. It is created when the replica joins with an empty cache."""

    name: str
    # On the leader's clock: when its lease has certainly ended.
    lease_ends_s: float
    # When the replica joined, or when the leader sent the latest grant that the replica has confirmed.
    heard_s: float
    node_id: str = ""
    link: Link | None = None
    acknowledged: int = 0
    # When the leader sent the latest confirmed grant. The replica had not started a takeover by then.
    supported_s: float = 0.0
    is_draining: bool = False
    is_leaving: bool = False


class Members:
    """The leader's replicas. `inherited` names the previous leader's members, whose leases may still be valid."""

    def __init__(self, epoch: int, inherited: Iterable[str], now_s: float) -> None:
        self.by_name = {name: Member(name, now_s + LEASE_WAIT_S, now_s) for name in inherited}
        self.sequence = 0
        self._epoch = epoch
        self._joins = 0
        self._waiting: deque[tuple[int, Callable[[], None]]] = deque()

    def join(self, node_id: str, name: str, link: Link, now_s: float) -> Member:
        """Resume the membership with this name, or begin a new one."""
        member = self.by_name.get(name)
        if member is None or member.is_leaving:
            self._joins += 1
            name = f"{node_id}/{self._epoch}/{self._joins}"
            member = self.by_name[name] = Member(name, now_s, now_s)
        if member.link is not None:
            member.link.close()
        member.node_id, member.link, member.heard_s = node_id, link, now_s
        return member

    def links(self) -> list[Link]:
        return [member.link for member in self.by_name.values() if member.link is not None]

    def live_nodes(self) -> list[str]:
        return [one.node_id for one in self.by_name.values() if one.link is not None and not one.is_draining]

    def supported_s(self, node_ids: Iterable[str], now_s: float) -> float:
        """The latest time up to which none of these nodes can have started to take over as leader."""
        latest: dict[str, float] = {}
        for member in self.by_name.values():
            latest[member.node_id] = max(latest.get(member.node_id, 0.0), member.supported_s)
        return min((latest.get(node_id) or -LEASE_S for node_id in node_ids), default=now_s)

    def invalidate(self, invalidation: DaxInvalidation, then: Callable[[], None]) -> None:
        """Number and send an invalidation. `then` is called once every member has acknowledged it."""
        self.sequence = invalidation.sequence = self.sequence + 1
        message = DaxMessage(invalidation=invalidation)
        for link in self.links():
            link.send(message)
        self._waiting.append((self.sequence, then))
        self._release()

    def acknowledge(self, member: Member, sequence: int) -> None:
        member.acknowledged = sequence
        self._release()

    def expire(self, now_s: float) -> None:
        """Dismiss the members that have been unresponsive for longer than their leases."""
        for member in self.by_name.values():
            if now_s >= max(member.lease_ends_s, member.heard_s + LEASE_WAIT_S):
                self.dismiss(member)

    def dismiss(self, member: Member) -> None:
        """Mark a member as leaving, and close its link. The member must no longer hold a lease."""
        member.is_leaving = True
        if member.link is not None:
            member.link.close()
            member.link = None

    def staying(self) -> tuple[str, ...]:
        return tuple(name for name, member in self.by_name.items() if not member.is_leaving)

    def leaving(self) -> list[str]:
        return [name for name, member in self.by_name.items() if member.is_leaving]

    def remove(self, names: Iterable[str]) -> None:
        """Stop waiting for members that the leadership record no longer lists."""
        for name in names:
            del self.by_name[name]
        self._release()

    def _release(self) -> None:
        acknowledged = min((member.acknowledged for member in self.by_name.values()), default=self.sequence)
        while self._waiting and self._waiting[0][0] <= acknowledged:
            self._waiting.popleft()[1]()
