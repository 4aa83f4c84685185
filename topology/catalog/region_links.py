"""Injected faults on the links between regions: delays and pauses."""

from collections.abc import Iterable
from typing import Final

from wire import catalog_pb2 as pb

LINKS_MAX: Final = 1024
DELAY_MS_MAX: Final = 60_000


def link_between(links: Iterable[pb.RegionLink], one: str, other: str) -> pb.RegionLink:
    """Return the link between two regions, given in either order. Do not modify the result."""
    first, second = sorted((one, other))
    found = (link for link in links if (link.first, link.second) == (first, second))
    return next(found, pb.RegionLink(first=first, second=second))


def with_link(links: Iterable[pb.RegionLink], changed: pb.RegionLink) -> list[pb.RegionLink] | None:
    """Return the links that are delayed or paused after applying `changed`, or None if there would be too many."""
    by_pair = {(link.first, link.second): link for link in (*links, changed)}
    disturbed = [link for link in by_pair.values() if link.delay_ms or link.is_paused]
    return disturbed if len(disturbed) <= LINKS_MAX else None
