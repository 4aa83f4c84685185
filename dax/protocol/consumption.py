"""Encodes the ConsumedCapacity and ItemCollectionMetrics members of responses.

All amounts are 64-bit floats, because the Go client reads nothing else there.
"""

from collections.abc import Mapping
from typing import Any, Final

from dax.protocol.cbor import encode_sequence
from dax.protocol.values import cbor_value

_UNITS: Final = {"CapacityUnits": 1, "ReadCapacityUnits": 2, "WriteCapacityUnits": 3}
_TABLE_NAME: Final = 4
_TABLE: Final = 5
_INDEXES: Final = {"GlobalSecondaryIndexes": 6, "LocalSecondaryIndexes": 7}


def capacity_bytes(consumed: Mapping[str, Any]) -> bytes:
    """Encode the capacity that a non-transactional request consumed in one table."""
    table = _total(consumed["Table"]) if "Table" in consumed else None
    indexes = [
        {name: _total(units) for name, units in consumed[kind].items()} if kind in consumed else None
        for kind in _INDEXES
    ]
    return encode_sequence([consumed["TableName"], _total(consumed), table, *indexes])


def capacity_map(consumed: Mapping[str, Any]) -> dict[int, Any]:
    """The capacity that a transaction consumed in one table."""
    fields = _units(consumed)
    fields[_TABLE_NAME] = consumed["TableName"]
    if "Table" in consumed:
        fields[_TABLE] = _units(consumed["Table"])
    for kind, number in _INDEXES.items():
        if kind in consumed:
            fields[number] = {name: _units(units) for name, units in consumed[kind].items()}
    return fields


def metrics_bytes(metrics: Mapping[str, Any]) -> bytes:
    """The size estimate of one item collection."""
    (partition_key,) = metrics["ItemCollectionKey"].values()
    low, high = metrics["SizeEstimateRangeGB"]
    return encode_sequence([cbor_value(partition_key), float(low), float(high)])


def _total(capacity: Mapping[str, Any]) -> float:
    return float(capacity["CapacityUnits"])


def _units(capacity: Mapping[str, Any]) -> dict[int, Any]:
    return {number: float(capacity[name]) for name, number in _UNITS.items() if name in capacity}
