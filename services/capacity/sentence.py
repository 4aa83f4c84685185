"""Formats the result of services.capacity.diagnosis as one sentence. Pure.

Invariant: the text has no control characters, whatever a key contains.
"""

from __future__ import annotations

from typing import Final

from dynamo.keys import key_text
from dynamo.throttling import Limit
from dynamo.values import Item
from runtime.plurals import counted
from runtime.texts import printable
from services.capacity.diagnosis import Finding

# The displayed length of each key attribute.
ATTRIBUTE_CHARACTERS_MAX: Final = 48
# Above this share, a reader would suspect the key, so the sentence says why it is not the cause.
_SUSPICIOUS_SHARE: Final = 0.2
_LIMITS: Final = {
    Limit.PROVISIONED: "provisioned capacity",
    Limit.MAX_ON_DEMAND: "maximum on-demand throughput",
    Limit.KEY_RANGE: "current on-demand throughput",
    Limit.ACCOUNT: "throughput quota",
}


def short_key(key: Item) -> str:
    """Format a key for display. Long attributes lose their middle, because keys often differ only at the end."""
    texts = [printable(key_text({name: value})) for name, value in key.items()]
    half = ATTRIBUTE_CHARACTERS_MAX // 2
    return " ".join(one if len(one) <= 2 * half else f"{one[:half]}...{one[3 - half :]}" for one in texts)


def percent(share: float) -> str:
    return "less than 1%" if share < 0.01 else f"{share:,.0%}"


def sentence(finding: Finding, table: str, index: str | None, since_s: int) -> str:
    """Summarize a diagnosis in one sentence. `index` is the index that the user requested, if any."""
    if finding.state == "idle":
        subject = f"Table {table}" if index is None else f"Index {index}"
        return f"{subject} had no reads or writes in the last {_duration(since_s)}."
    first = _closest(finding, table) if finding.state == "within_limits" else _throttled(finding, table)
    return f"{first}{_key(finding)}{_conclusion(finding)}."


def _duration(seconds: int) -> str:
    size, unit = next(one for one in ((3600, "hour"), (60, "minute"), (1, "second")) if seconds % one[0] == 0)
    return unit if seconds == size else counted(seconds // size, unit)


def _requests(finding: Finding, table: str) -> str:
    target = f"table {table}" if finding.index is None else f"index {finding.index}"
    return f"writes to {target}" if finding.is_write else f"reads from {target}"


def _units(units: float) -> str:
    return f"{units:,.10g} {'unit' if units == 1 else 'units'}"


def _frozen(units: float) -> str:
    return f"the {_units(units)} that `trizone throttle --frozen` left it"


def _limit(finding: Finding) -> str:
    assert finding.limit is not None, "only an idle table has no limit"
    if finding.rate is None:
        return f"its earlier {_LIMITS[finding.limit]}"
    if finding.is_range:
        return f"the limit of {_units(finding.rate)} per second for one key range"
    return f"its {_LIMITS[finding.limit]} of {_units(finding.rate)} per second"


def _closest(finding: Finding, table: str) -> str:
    requests = _requests(finding, table)
    if finding.frozen_units is not None:
        return f"No limit was reached: {requests} have not exceeded {_frozen(finding.frozen_units)}"
    burst = ", which burst capacity covered" if finding.utilization > 1 else ""
    return f"No limit was reached: {requests} peaked at {percent(finding.utilization)} of {_limit(finding)}{burst}"


def _throttled(finding: Finding, table: str) -> str:
    verb = "were throttled" if finding.state == "throttled" else "would have been throttled"
    if finding.cause != "frozen":
        limit = _limit(finding)
    elif finding.frozen_units is None:
        limit = "the units that `trizone throttle --left` had set"
    else:
        limit = _frozen(finding.frozen_units)
    action = "used up" if finding.cause == "frozen" else "exceeded"
    if finding.index is not None and finding.is_write:
        return f"Writes to table {table} {verb} by back-pressure from index {finding.index}, which {action} {limit}"
    requests = _requests(finding, table)
    return f"{requests[0].upper()}{requests[1:]} {verb} because they {action} {limit}"


def _key(finding: Finding) -> str:
    if (key := finding.key) is None:
        return ""
    where = "" if finding.is_hottest else " in that range"
    owner = "the" if finding.index is None else "the index's"
    units = f"{'write' if finding.is_write else 'read'} units{' at that time' if finding.is_partial else ''}"
    return f"; {owner} hottest key{where}, {short_key(key.attributes)}, took {percent(key.share)} of the {units}"


def _conclusion(finding: Finding) -> str:
    key = finding.key
    if finding.cause == "hot_key" and finding.is_range:
        return ", so the cause is that key, not the capacity"
    if finding.cause == "hot_key":
        return ", which is over the limit for one key, so more capacity alone will not help"
    if finding.cause == "hot_range":
        return ", so the cause is a hot key " + ("or key range" if key is None else "range, not a single key")
    if finding.cause != "capacity" or key is None:
        return ""
    if key.share >= _SUSPICIOUS_SHARE:
        return " but did not reach the limit for one key, so the cause is the capacity"
    return ", so the cause is the capacity, not a hot key"
