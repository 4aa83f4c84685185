"""Builds the response of GetInsightRuleReport from the hot keys of each minute. Pure.

An observation is the total of one key in one minute. Only the heaviest keys of a minute are recorded, so all statistics
except the sums cover only those keys.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from runtime.json_type import Json
from services.capacity.minutes import KeyMinute, Ranking
from services.cloudwatch.periods import Window, timestamp
from services.cloudwatch.rules import Rule

# DynamoDB counts a write unit as three read units.
_WRITE_WEIGHT: Final = 3
# Maps a rule's (has_sort_key, is_throttled) to the rankings that it sums and their weights.
_RANKINGS: Final[dict[tuple[bool, bool], dict[Ranking, int]]] = {
    (False, False): {"reads": 1, "writes": _WRITE_WEIGHT},
    (True, False): {"item_reads": 1, "item_writes": _WRITE_WEIGHT},
    (False, True): {"throttled": 1},
    (True, True): {"item_throttled": 1},
}
Aggregate = Callable[[Sequence[float]], float]
ORDERS: Final[dict[str, Aggregate]] = {"Sum": sum, "Maximum": max}

_Key = tuple[str, ...]


@dataclass(slots=True)
class _Period:
    # The total of all keys, including those that were not recorded.
    total: float = 0.0
    observations: dict[_Key, list[float]] = field(default_factory=dict)

    @property
    def values(self) -> list[float]:
        return [value for values in self.observations.values() for value in values]


METRICS: Final[dict[str, Callable[[_Period], float]]] = {
    "UniqueContributors": lambda period: len(period.observations),
    "MaxContributorValue": lambda period: max(map(sum, period.observations.values())),
    "SampleCount": lambda period: len(period.values),
    "Sum": lambda period: period.total,
    "Minimum": lambda period: min(period.values),
    "Maximum": lambda period: max(period.values),
    "Average": lambda period: sum(period.values) / len(period.values),
}


def report(
    rule: Rule, minutes: Sequence[KeyMinute], window: Window, order: str, count: int, metrics: Sequence[str]
) -> Json:
    """Build the report for a rule. `minutes` must lie within the window, oldest first."""
    periods, aggregate = _periods(rule, minutes, window), ORDERS[order]
    series: dict[_Key, dict[int, float]] = {}
    for start_ms, period in periods.items():
        for key, values in period.observations.items():
            series.setdefault(key, {})[start_ms] = aggregate(values)
    totals = {key: aggregate(list(values.values())) for key, values in series.items()}
    contributors = [
        {
            "Keys": list(key),
            "ApproximateAggregateValue": totals[key],
            "Datapoints": [
                {"Timestamp": timestamp(start_ms), "ApproximateValue": value} for start_ms, value in series[key].items()
            ],
        }
        for key in sorted(totals, key=lambda key: (-totals[key], key))[:count]
    ]
    return {
        "KeyLabels": list(rule.keys),
        "AggregationStatistic": order,
        "AggregateValue": float(sum(period.total for period in periods.values())),
        "ApproximateUniqueCount": len(series),
        "Contributors": contributors,
        "MetricDatapoints": [
            {"Timestamp": timestamp(start_ms), **{name: float(METRICS[name](period)) for name in metrics}}
            for start_ms, period in periods.items()
            if metrics and period.observations
        ],
    }


def _periods(rule: Rule, minutes: Sequence[KeyMinute], window: Window) -> dict[int, _Period]:
    names = list(rule.keys.values())
    periods: dict[int, _Period] = {}
    for minute in minutes:
        period = periods.setdefault(window.period_of(minute.start_ms), _Period())
        weights: dict[_Key, float] = {}
        for ranking, factor in _RANKINGS[rule.has_sort_key, rule.is_throttled].items():
            period.total += factor * minute.totals.get(ranking, 0.0)
            for hot in minute.keys.get(ranking, ()):
                # Skip keys that lack an attribute. The key recorded for a Query has no sort key.
                if all(name in hot.attributes for name in names):
                    key = tuple(str(text) for name in names for text in hot.attributes[name].values())
                    weights[key] = weights.get(key, 0.0) + factor * hot.weight
        for key, weight in weights.items():
            period.observations.setdefault(key, []).append(weight)
    return periods
