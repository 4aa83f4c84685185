"""Conversion between Python values and DynamoDB's JSON."""

from collections import OrderedDict
from decimal import Decimal
from enum import IntEnum
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from trizone.values import decode, decode_item, encode, encode_item

pytestmark = pytest.mark.unit


class Level(IntEnum):
    HIGH = 7


@pytest.mark.parametrize(
    ("value", "encoded"),
    [
        ("", {"S": ""}),
        (b"\x00\xff", {"B": "AP8="}),
        (True, {"BOOL": True}),
        (0, {"N": "0"}),
        (-(10**37), {"N": "-1" + "0" * 37}),
        (Decimal("1.50"), {"N": "1.50"}),
        (None, {"NULL": True}),
        ([1, "a", []], {"L": [{"N": "1"}, {"S": "a"}, {"L": []}]}),
        ({"a": {"b": False}}, {"M": {"a": {"M": {"b": {"BOOL": False}}}}}),
        ({"x"}, {"SS": ["x"]}),
        (frozenset([b"x"]), {"BS": ["eA=="]}),
        ({Decimal("0.5")}, {"NS": ["0.5"]}),
    ],
    ids=lambda given: repr(given)[:30],
)
def test_value_is_encoded_and_decoded_with_its_type(value: Any, encoded: dict[str, Any]) -> None:
    assert encode(value) == encoded
    back = decode(encoded)
    assert (back, type(back)) == (value, set if isinstance(value, frozenset) else type(value))


@pytest.mark.parametrize(
    ("value", "encoded"),
    [
        (Level.HIGH, {"N": "7"}),
        (OrderedDict(a=1), {"M": {"a": {"N": "1"}}}),
        ((1, 2), {"L": [{"N": "1"}, {"N": "2"}]}),
        (bytearray(b"x"), {"B": "eA=="}),
    ],
    ids=["an enumeration", "a subclass of dict", "a tuple", "a bytearray"],
)
def test_enums_tuples_and_other_variants_are_encoded_like_the_basic_python_types(
    value: Any, encoded: dict[str, Any]
) -> None:
    assert encode(value) == encoded


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        (1.5, "use decimal.Decimal"),
        (set(), "does not support empty sets"),
        ({1, "a"}, "all strings, all numbers or all bytes"),
        ({True}, "all strings, all numbers or all bytes"),
        (object(), "does not support the type object"),
        ([1.5], "use decimal.Decimal"),
    ],
    ids=["a float", "an empty set", "a mixed set", "a set of booleans", "an object", "a nested float"],
)
def test_unsupported_value_is_refused(value: Any, reason: str) -> None:
    with pytest.raises(TypeError, match=reason):
        encode(value)


numbers = st.integers(-(10**37), 10**37) | st.decimals(-(10**9), 10**9, places=3)
scalars = st.none() | st.booleans() | st.text() | st.binary() | numbers
sets = st.sets(st.text(), min_size=1) | st.sets(numbers, min_size=1) | st.sets(st.binary(), min_size=1)
values = st.recursive(
    scalars | sets, lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(), inner, max_size=4)
)


@given(st.dictionaries(st.text(), values, max_size=5))
def test_any_item_survives_a_round_trip(item: dict[str, Any]) -> None:
    assert decode_item(encode_item(item)) == item
