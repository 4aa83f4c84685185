"""How far regions were behind each other, and whether they went on without a lost one, as clients saw it. Pure.

Each region counts an item of its own up (its *beats*), which the others read. Called by chaos.workloads.regions and the
report. Invariant: no figure comes from the cluster itself.
"""

from __future__ import annotations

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
    """A time in which no process of a region ran."""

    region: str
    began_s: float
    ended_s: float


def behind_ms(beats: Sequence[Beat], seen: int, at_s: float) -> float:
    """For how long the first of `beats` after number `seen` had been acknowledged at `at_s`; 0 without one."""
    first = bisect_right(beats, seen, key=lambda beat: beat.number)
    return round(max(0.0, at_s - beats[first].ended_s) * 1000, 1) if first < len(beats) else 0.0


def by_pair(lags: Iterable[RegionLag]) -> dict[tuple[str, str], list[RegionLag]]:
    """By source and target, in the order of their names."""
    pairs: dict[tuple[str, str], list[RegionLag]] = {}
    for lag in lags:
        pairs.setdefault((lag.source, lag.target), []).append(lag)
    return dict(sorted(pairs.items()))


def _complete_until_s(lag: RegionLag) -> float:
    return lag.at_s - lag.behind_ms / 1000


def still_behind(lags: Iterable[RegionLag], moment_s: float) -> str:
    """Who has not yet shown all that was written up to a moment, in words; empty for nobody."""
    last = [own[-1] for own in by_pair(lags).values()]
    late = [one for one in last if not one.is_answered or _complete_until_s(one) < moment_s]
    return ", ".join(f"{one.target} is behind {one.source}" for one in late)


def check_outages(outages: Sequence[Outage], beats: Mapping[str, Sequence[Beat]], lags: Sequence[RegionLag]) -> Verdict:
    """During each outage every region that was there took writes, and got those of the others that were."""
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
                # By more than rounding: one that lacks the first beat is complete until just then.
                if target != source and not any(_complete_until_s(one) > done_s[0] + 0.01 for one in samples):
                    wrong.append(f"{target} received no writes from {source} while {lost} was down")
    detail = f"longest time without a write: {max(gaps_s) * 1000:.0f} ms" if gaps_s else "all regions were down"
    return verdict("other regions went on", wrong, detail)
