"""Names the slow disks, links, nodes and AZs, from the latencies that the nodes report. Pure.

Invariant: slow links that all lead to the same processes are reported once, as those processes or their AZ.
"""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence

from runtime.latency import SLOW_ANYWHERE_S, slow_above_s
from topology.status.problems import Problem
from wire.data_pb2 import LatencySpan, NodeStatus

Link = frozenset[str]


def slow_problems(nodes: Sequence[NodeStatus]) -> Iterator[Problem]:
    syncs = {node.node_id: node.latencies.syncs[node.node_id] for node in nodes if node.latencies.syncs}
    for node_id, seconds in slow_spans(syncs).items():
        yield Problem("slow disk", f"the disk of node {node_id} is slow", f"a sync takes {_ms(seconds)}")
    links = {Link((node.node_id, other)): span for node in nodes for other, span in node.latencies.round_trips.items()}
    slow = slow_spans(links)
    zones = {node.node_id: node.az for node in nodes}
    for side in _slow_sides(links, slow, zones):
        seconds = min(slow[link] for link in links if len(link & side) == 1)
        yield Problem(
            "slow network", f"the network of {_name(side, zones)} is slow", f"a round trip takes {_ms(seconds)}"
        )
        links = {link: span for link, span in links.items() if len(link & side) != 1}
    for link in sorted(slow.keys() & links, key=sorted):
        subject = f"the link between {' and '.join(sorted(link))} is slow"
        yield Problem("slow link", subject, f"a round trip takes {_ms(slow[link])}")


def slow_spans[Part](spans: Mapping[Part, LatencySpan]) -> dict[Part, float]:
    """Return the shortest recent sample of each part that is slow, in itself or in comparison with the fastest."""
    fastest_s = min((span.high_s for span in spans.values()), default=math.inf)
    limit_s = min(slow_above_s(fastest_s), SLOW_ANYWHERE_S)
    return {part: span.low_s for part, span in spans.items() if span.low_s > limit_s}


def _slow_sides(links: Collection[Link], slow: Collection[Link], zones: Mapping[str, str]) -> list[frozenset[str]]:
    """Return the sets of processes that have only slow links to a set with more AZs, or else more processes."""
    sides = {name: frozenset((name,)) for link in links for name in link}
    for link in (link for link in links if link not in slow):
        joined = frozenset().union(*(sides[name] for name in link))
        sides.update(dict.fromkeys(joined, joined))
    sizes = {side: (len({zones[name] for name in side if name in zones}), len(side)) for side in sides.values()}
    largest = max(sizes, key=sizes.__getitem__, default=frozenset())
    is_linked = {sides[name] for link in slow if link & largest for name in link}
    return sorted((side for side in is_linked if sizes[side] < sizes[largest]), key=sorted)


def _name(side: frozenset[str], zones: Mapping[str, str]) -> str:
    azs = {zones[name] for name in side if name in zones}
    if len(side) > 1 and len(azs) == 1 and all(name in side for name, az in zones.items() if az in azs):
        return f"AZ {min(azs)}"
    return " and ".join(f"{'node' if name in zones else 'router'} {name}" for name in sorted(side))


def _ms(seconds: float) -> str:
    return f"{seconds * 1000:,.0f} ms"
