"""Connections between regions that are delayed or paused on purpose. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from wire import catalog_pb2 as pb

LINKS_MAX: Final = 1024
DELAY_MS_MAX: Final = 60_000


def link_between(links: Iterable[pb.RegionLink], one: str, other: str) -> pb.RegionLink:
    """That of two regions, in any order. Do not modify it."""
    first, second = sorted((one, other))
    found = (link for link in links if (link.first, link.second) == (first, second))
    return next(found, pb.RegionLink(first=first, second=second))


def with_link(links: Iterable[pb.RegionLink], changed: pb.RegionLink) -> list[pb.RegionLink] | None:
    """Those that are disturbed after a command; None: they would be too many."""
    by_pair = {(link.first, link.second): link for link in (*links, changed)}
    disturbed = [link for link in by_pair.values() if link.delay_ms or link.is_paused]
    return disturbed if len(disturbed) <= LINKS_MAX else None
