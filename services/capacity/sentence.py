"""Formats the result of services.capacity.diagnosis as one sentence. Pure.

Invariant: the text has no control characters, whatever a key contains.
"""

from typing import Final

from dynamo.keys import key_text
from dynamo.throttling import Limit
from dynamo.values import Item
from runtime.plurals import counted
from runtime.texts import printable
from services.capacity.diagnosis import Diagnosis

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


def sentence(diagnosis: Diagnosis, table: str, index: str | None, since_s: int) -> str:
    """Summarize a diagnosis in one sentence. `index` lists the indexes that the user requested, if any."""
    if diagnosis.state == "idle":
        subject = f"Table {table}" if index is None else f"{'Indexes' if ',' in index else 'Index'} {index}"
        return f"{subject} had no reads or writes in the last {_duration(since_s)}."
    first = _closest(diagnosis, table) if diagnosis.state == "within_limits" else _throttled(diagnosis, table)
    return f"{first}{_key(diagnosis)}{_conclusion(diagnosis)}."


def _duration(seconds: int) -> str:
    size, unit = next(one for one in ((3600, "hour"), (60, "minute"), (1, "second")) if seconds % one[0] == 0)
    return unit if seconds == size else counted(seconds // size, unit)


def _requests(diagnosis: Diagnosis, table: str) -> str:
    target = f"table {table}" if diagnosis.index is None else f"index {diagnosis.index}"
    return f"writes to {target}" if diagnosis.is_write else f"reads from {target}"


def _units(units: float) -> str:
    return f"{units:,.10g} {'unit' if units == 1 else 'units'}"


def _frozen(units: float) -> str:
    return f"the {_units(units)} that `trizone throttle --frozen` left it"


def _limit(diagnosis: Diagnosis) -> str:
    assert diagnosis.limit is not None, "only an idle table has no limit"
    if diagnosis.rate is None:
        return f"its earlier {_LIMITS[diagnosis.limit]}"
    if diagnosis.is_range:
        return f"the limit of {_units(diagnosis.rate)} per second for one key range"
    return f"its {_LIMITS[diagnosis.limit]} of {_units(diagnosis.rate)} per second"


def _closest(diagnosis: Diagnosis, table: str) -> str:
    requests = _requests(diagnosis, table)
    if diagnosis.frozen_units is not None:
        return f"No limit was reached: {requests} have not exceeded {_frozen(diagnosis.frozen_units)}"
    burst = ", which burst capacity covered" if diagnosis.utilization > 1 else ""
    return f"No limit was reached: {requests} peaked at {percent(diagnosis.utilization)} of {_limit(diagnosis)}{burst}"


def _throttled(diagnosis: Diagnosis, table: str) -> str:
    verb = "were throttled" if diagnosis.state == "throttled" else "would have been throttled"
    if diagnosis.cause != "frozen":
        limit = _limit(diagnosis)
    elif diagnosis.frozen_units is None:
        limit = "the units that `trizone throttle --left` had set"
    else:
        limit = _frozen(diagnosis.frozen_units)
    action = "used up" if diagnosis.cause == "frozen" else "exceeded"
    if diagnosis.index is not None and diagnosis.is_write:
        return f"Writes to table {table} {verb} by back-pressure from index {diagnosis.index}, which {action} {limit}"
    requests = _requests(diagnosis, table)
    return f"{requests[0].upper()}{requests[1:]} {verb} because they {action} {limit}"


def _key(diagnosis: Diagnosis) -> str:
    if (key := diagnosis.key) is None:
        return ""
    where = "" if diagnosis.is_hottest else " in that range"
    owner = "the" if diagnosis.index is None else "the index's"
    units = f"{'write' if diagnosis.is_write else 'read'} units{' at that time' if diagnosis.is_partial else ''}"
    return f"; {owner} hottest key{where}, {short_key(key.attributes)}, took {percent(key.share)} of the {units}"


def _conclusion(diagnosis: Diagnosis) -> str:
    key = diagnosis.key
    if diagnosis.cause == "hot_key" and diagnosis.is_range:
        return ", so the cause is that key, not the capacity"
    if diagnosis.cause == "hot_key":
        return ", which is over the limit for one key, so more capacity alone will not help"
    if diagnosis.cause == "hot_range":
        return ", so the cause is a hot key " + ("or key range" if key is None else "range, not a single key")
    if diagnosis.cause != "capacity" or key is None:
        return ""
    if key.share >= _SUSPICIOUS_SHARE:
        return " but did not reach the limit for one key, so the cause is the capacity"
    return ", so the cause is the capacity, not a hot key"
