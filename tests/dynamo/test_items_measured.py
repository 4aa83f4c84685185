"""The fast path for flat items agrees with `canonical_item` and `item_size`."""

from collections.abc import Callable
from copy import deepcopy
from itertools import product
from typing import Any

import pytest

from dynamo.errors import DynamoError
from dynamo.items import measured_item
from dynamo.values import canonical_item, item_size

pytestmark = pytest.mark.unit

INNER = ["", "text", "ü", "12", "1.50", "1e999", 1, None, []]
VALUES = [None, "x", {}, {"S": "a", "N": None}, *({kind: inner} for kind in "SNL" for inner in INNER)]


def result_or_error(measure: Callable[[Any], object], raw: dict[str, Any]) -> object:
    try:
        return measure(deepcopy(raw))
    except DynamoError as error:
        return error.code, error.message


@pytest.mark.parametrize(
    "name", ["b", "", "ü", "n" * 65_535, "n" * 65_536], ids=["plain", "empty", "not ASCII", "longest", "too long"]
)
def test_flat_item_fast_path_gives_the_same_size_or_error_as_the_general_path(name: str) -> None:
    for first, second in product(VALUES, repeat=2):
        raw = {"a": first, name: second}
        assert result_or_error(measured_item, raw) == result_or_error(
            lambda item: (canonical_item(item), item_size(item)), raw
        )
