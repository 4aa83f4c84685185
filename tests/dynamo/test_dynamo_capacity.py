"""Capacity units at their boundaries, and the ConsumedCapacity member."""

import pytest

from dynamo.capacity import consumed_capacity_json, read_units, write_units

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("size", "strong", "eventual", "transactional"),
    [(0, 1, 0.5, 2), (1, 1, 0.5, 2), (4096, 1, 0.5, 2), (4097, 2, 1, 4), (409_600, 100, 50, 200)],
)
def test_read_units_round_up_to_4_kb_and_scale_with_consistency(
    size: int, strong: float, eventual: float, transactional: float
) -> None:
    assert read_units(size, consistent=True) == strong
    assert read_units(size, consistent=False) == eventual
    assert read_units(size, consistent=True, transactional=True) == transactional


@pytest.mark.parametrize(
    ("before", "after", "units"), [(0, 0, 1), (0, 1, 1), (1024, 0, 1), (0, 1025, 2), (5000, 10, 5), (10, 409_600, 400)]
)
def test_write_units_are_one_per_kb_of_the_larger_of_the_old_and_new_item(
    before: int, after: int, units: float
) -> None:
    assert write_units(before, after) == units
    assert write_units(before, after, transactional=True) == 2 * units


def test_consumed_capacity_has_the_requested_level_of_detail() -> None:
    assert consumed_capacity_json(None, "T", 1.0) is None
    assert consumed_capacity_json("NONE", "T", 1.0) is None
    assert consumed_capacity_json("TOTAL", "T", 0.5) == {"TableName": "T", "CapacityUnits": 0.5}
    assert consumed_capacity_json("INDEXES", "T", 2.0) == {
        "TableName": "T",
        "CapacityUnits": 2.0,
        "Table": {"CapacityUnits": 2.0},
    }


def test_consumed_capacity_of_a_write_transaction_includes_write_capacity_units() -> None:
    assert consumed_capacity_json("INDEXES", "T", 2.0, global_units={"by_g": 1.0}, kind="WriteCapacityUnits") == {
        "TableName": "T",
        "CapacityUnits": 3.0,
        "WriteCapacityUnits": 3.0,
        "Table": {"CapacityUnits": 2.0, "WriteCapacityUnits": 2.0},
        "GlobalSecondaryIndexes": {"by_g": {"CapacityUnits": 1.0, "WriteCapacityUnits": 1.0}},
    }
