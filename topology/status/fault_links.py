"""Finds the links that fault rules affect, and names the two sides that those links connect. Pure."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import product

from runtime.plurals import listed
from wire import faults_pb2 as pb

# One direction of a link: the sender and the receiver.
Link = tuple[str, str]


@dataclass(frozen=True, slots=True)
class Sides:
    """The two sides of some links, in words. One-way traffic goes from `near` to `far`."""

    near: str
    far: str
    is_two_way: bool
    victims: tuple[str, ...]

    @property
    def where(self) -> str:
        return f"between {self.near} and {self.far}" if self.is_two_way else f"from {self.near} to {self.far}"


@dataclass(frozen=True, slots=True)
class Network:
    """The AZ of each node and of each router, by id. Cache nodes count as routers, and routers have no mutual links."""

    nodes: Mapping[str, str]
    routers: Mapping[str, str]

    def links_of(self, node: str, fault: pb.LinkFault) -> Iterator[Link]:
        peers = self.nodes.keys() - {node} if fault.peer == "*" else {fault.peer}
        for other in (peers | (self.routers.keys() if fault.router == "*" else {fault.router})) - {""}:
            if fault.direction != pb.FAULT_DIRECTION_IN:
                yield node, other
            if fault.direction != pb.FAULT_DIRECTION_OUT:
                yield other, node

    def _from(self, senders: Iterable[str], receivers: Iterable[str]) -> set[Link]:
        return {link for link in product(senders, receivers) if not all(end in self.routers for end in link)}

    def sides_of(self, links: set[Link], preferred: str = "") -> Sides:
        """Name the sides of one or more links. `preferred` names a likely victim."""
        zones, ends = {**self.nodes, **self.routers}, {end for link in links for end in link}
        # Nodes come first, so that they are named before routers.
        groups = {name: {name} for name in (*zones, *sorted(ends - zones.keys())) if name in ends}
        groups |= {az: {name for name in zones if zones[name] == az} for az in sorted(set(zones.values()) - {""})}
        for name in sorted(groups, key=lambda name: name != preferred):
            victims = groups[name]
            if any((sender in victims) == (receiver in victims) for sender, receiver in links):
                continue
            outgoing, others = self._from(victims, ends - victims), ends - victims
            incoming = {(receiver, sender) for sender, receiver in outgoing}
            if links in (outgoing, incoming, outgoing | incoming):
                named = {"the rest of the cluster": set(zones), "the other nodes": set(self.nodes)}
                named |= {"the routers": set(self.routers), **groups}
                matching = (text for text, far in named.items() if self._from(victims, far - victims) == outgoing)
                far = listed(sorted(others)) if len(others) == 1 else next(matching, listed(sorted(others)))
                near, far = (far, name) if links == incoming else (name, far)
                return Sides(near, far, links == outgoing | incoming, tuple(sorted(victims)))
        # Parts of a fault are missing, for example because a node has restarted.
        senders, receivers = (listed(sorted(set(side))) for side in zip(*links, strict=True))
        return Sides(senders, f"some of {receivers}", False, ())
