"""Measures replication lag between regions, and checks that regions keep working while another is down. Pure.

Each region increments a heartbeat item, which the other regions read. All values are measured by clients, and none is
reported by the cluster.
"""

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from chaos.metrics import longest_s
from chaos.result import RegionLag, Verdict
from chaos.workloads.base import verdict


class Beat(NamedTuple):
    number: int
    began_s: float
    ended_s: float


class Outage(NamedTuple):
    """A period during which no process of a region was running."""

    region: str
    began_s: float
    ended_s: float


def behind_ms(beats: Sequence[Beat], seen: int, at_s: float) -> float:
    """Return the age at `at_s` of the first acknowledged heartbeat after number `seen`, or 0 if there is none."""
    first = bisect_right(beats, seen, key=lambda beat: beat.number)
    return round(max(0.0, at_s - beats[first].ended_s) * 1000, 1) if first < len(beats) else 0.0


def by_pair(lags: Iterable[RegionLag]) -> dict[tuple[str, str], list[RegionLag]]:
    """Group the samples by (source, target), sorted by region names."""
    pairs: dict[tuple[str, str], list[RegionLag]] = {}
    for lag in lags:
        pairs.setdefault((lag.source, lag.target), []).append(lag)
    return dict(sorted(pairs.items()))


def _complete_until_s(lag: RegionLag) -> float:
    return lag.at_s - lag.behind_ms / 1000


def still_behind(lags: Iterable[RegionLag], moment_s: float) -> str:
    """Describe the regions that are not known to have all writes up to `moment_s`. Return "" if there are none."""
    last = [own[-1] for own in by_pair(lags).values()]
    late = [one for one in last if not one.is_answered or _complete_until_s(one) < moment_s]
    return ", ".join(f"{one.target} is behind {one.source}" for one in late)


def check_outages(outages: Sequence[Outage], beats: Mapping[str, Sequence[Beat]], lags: Sequence[RegionLag]) -> Verdict:
    """Check that during each outage, the surviving regions accepted writes and replicated them to each other."""
    wrong, gaps_s = [], []
    pairs = by_pair(lags)
    for lost, began_s, ended_s in outages:
        away = {one.region for one in outages if one.began_s <= ended_s and began_s <= one.ended_s}
        left = sorted(beats.keys() - away)
        for source in left:
            done_s = [beat.ended_s for beat in beats[source] if began_s <= beat.began_s and beat.ended_s <= ended_s]
            gaps_s.append(longest_s(done_s, began_s, ended_s))
            if not done_s:
                wrong.append(f"{source} accepted no writes while {lost} was down")
                continue
            for target in left:
                samples = [one for one in pairs.get((source, target), ()) if one.is_answered and one.at_s <= ended_s]
                # A target that lacks the first heartbeat is complete up to exactly `done_s[0]`. 0.01 covers rounding.
                if target != source and not any(_complete_until_s(one) > done_s[0] + 0.01 for one in samples):
                    wrong.append(f"{target} received no writes from {source} while {lost} was down")
    detail = f"longest time without a write: {max(gaps_s) * 1000:.0f} ms" if gaps_s else "all regions were down"
    return verdict("other regions went on", wrong, detail)
