"""Adds up the hot keys of several minutes or processes. Pure."""

from collections.abc import Sequence
from heapq import nlargest
from operator import attrgetter
from typing import Final

import orjson

from services.capacity.minutes import HotKey, KeyMinute, Ranking

MERGED_KEYS_MAX: Final = 1024


def merged_keys(minutes: Sequence[KeyMinute], keys_max: int = MERGED_KEYS_MAX) -> KeyMinute:
    """Sum the minutes into one with the earliest start time. Each ranking keeps its `keys_max` heaviest keys."""
    merged = KeyMinute(min((minute.start_ms for minute in minutes), default=0))
    sums: dict[Ranking, dict[bytes, HotKey]] = {}
    for minute in minutes:
        for ranking, total in minute.totals.items():
            merged.totals[ranking] = merged.totals.get(ranking, 0.0) + total
        for ranking, keys in minute.keys.items():
            known = sums.setdefault(ranking, {})
            for key in keys:
                identity = orjson.dumps(key.attributes, option=orjson.OPT_SORT_KEYS)
                same = known.get(identity)
                known[identity] = HotKey(key.ring_hash, key.attributes, key.weight + same.weight) if same else key
    for ranking, known in sums.items():
        if known:
            merged.keys[ranking] = nlargest(keys_max, known.values(), key=attrgetter("weight"))
    return merged
