"""Memoised comparisons give the same results as naive ones, and read each value only a few times."""

from base64 import b64encode
from binascii import a2b_base64
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.expressions import Bindings, comparing, evaluation, matches, parse_condition
from dynamo.expressions.comparing import Memo, begins_with, comparable, compare, contains, equal
from dynamo.queries.legacy import translate_filter
from dynamo.values import AttributeValue, compare_values, equal_values

pytestmark = pytest.mark.unit

WORDS = st.sampled_from(["", "a", "b", "ab", 'S":[', "ba"])
NUMBERS = st.sampled_from(["0", "1", "-1", "2.5"])
BYTES = st.binary(max_size=5).map(lambda raw: b64encode(raw).decode())
SCALARS = st.one_of(
    st.builds(lambda word: {"S": word}, WORDS),
    st.builds(lambda number: {"N": number}, NUMBERS),
    st.builds(lambda text: {"B": text}, BYTES),
    st.builds(lambda flag: {"BOOL": flag}, st.booleans()),
    st.just({"NULL": True}),
    st.builds(lambda words: {"SS": words}, st.lists(WORDS, min_size=1, max_size=3, unique=True)),
    st.builds(lambda numbers: {"NS": numbers}, st.lists(NUMBERS, min_size=1, max_size=3, unique=True)),
    st.builds(lambda texts: {"BS": texts}, st.lists(BYTES, min_size=1, max_size=3, unique=True)),
)
VALUES: st.SearchStrategy[AttributeValue] = st.recursive(
    SCALARS,
    lambda below: st.one_of(
        st.builds(lambda elements: {"L": elements}, st.lists(below, max_size=4)),
        st.builds(lambda members: {"M": members}, st.dictionaries(WORDS, below, max_size=3)),
    ),
    max_leaves=8,
)


@pytest.fixture(autouse=True)
def _memoise_short_values_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(comparing, "_SHORT_ELEMENTS_MAX", 1)
    monkeypatch.setattr(comparing, "_SHORT_CHARACTERS_MAX", 1)
    # The tests below cover both code paths, with fewer and with more candidates than this.
    monkeypatch.setattr(evaluation, "_LINEAR_CANDIDATES_MAX", 2)


def naive_contains(container: AttributeValue, element: AttributeValue) -> bool:
    ((kind, inner),) = container.items()
    ((element_kind, searched),) = element.items()
    if kind == "L":
        return any(equal_values(candidate, element) for candidate in inner)
    if kind == element_kind == "B":
        return a2b_base64(searched) in a2b_base64(inner)
    if kind == element_kind == "S" or kind in ("SS", "NS", "BS"):
        return kind[0] == element_kind and searched in inner
    return False


def naive_begins_with(value: AttributeValue, prefix: AttributeValue) -> bool:
    if "S" in value and "S" in prefix:
        return bool(value["S"].startswith(prefix["S"]))
    return "B" in value and "B" in prefix and a2b_base64(value["B"]).startswith(a2b_base64(prefix["B"]))


@given(st.lists(VALUES, min_size=2, max_size=5))
def test_memoised_comparisons_agree_with_naive_ones(values: list[AttributeValue]) -> None:
    memo: Memo = {}
    for _ in range(3):
        for first in values:
            for second in values:
                assert equal(first, second, memo) is equal_values(first, second)
                assert (comparable(first, memo) == comparable(second, memo)) is equal_values(first, second)
                assert contains(first, second, memo) is naive_contains(first, second)
                assert compare(first, second, memo) == compare_values(first, second)
                assert begins_with(first, second) is naive_begins_with(first, second)


@given(st.lists(VALUES, max_size=6), VALUES, st.booleans())
def test_contains_function_accepts_a_list_placeholder_as_its_first_operand(
    elements: list[AttributeValue], item: Any, twice: bool
) -> None:
    expected = any(equal_values(element, item) for element in elements)
    text = "contains(:l, a) OR contains(:l, a)" if twice else "contains(:l, a)"
    bindings = Bindings(None, {":l": {"L": elements}})
    assert [matches(parse_condition(text), item and {"a": item}, bindings) for _ in range(2)] == [expected] * 2


@given(st.lists(VALUES, min_size=1, max_size=6), st.lists(VALUES, min_size=1, max_size=4))
def test_in_operator_matches_both_placeholder_values_and_attribute_paths(
    candidates: list[AttributeValue], items: list[Any]
) -> None:
    values = {f":v{number}": value for number, value in enumerate(candidates)}
    bindings = Bindings(None, values)
    condition = parse_condition(f"a IN ({', '.join(values)}, b)", "a parameter name that keeps the cache entry private")
    for item in items:
        expected = any(equal_values(value, item) for value in candidates)
        assert matches(condition, {"a": item}, bindings) is expected
        assert matches(condition, {"a": item, "b": item}, bindings)


class Counted(list[Any]):
    """A list that counts how often it is traversed."""

    walks = 0

    def __iter__(self) -> Any:
        self.walks += 1
        return super().__iter__()

    def __contains__(self, element: object) -> bool:
        self.walks += 1
        return super().__contains__(element)


CLAUSES = 150


@pytest.mark.parametrize(
    ("kind", "elements", "searched"),
    [
        ("L", [{"N": str(number)} for number in range(40)], {"N": "-1"}),
        ("L", [{"M": {"a": {"N": str(number)}}} for number in range(40)], {"M": {"a": {"N": "-1"}}}),
        ("L", [{"SS": [str(number)]} for number in range(40)], {"SS": ["x"]}),
        ("SS", [str(number) for number in range(40)], {"S": "x"}),
    ],
    ids=["scalars", "documents", "sets", "a set"],
)
def test_attribute_used_in_many_clauses_is_traversed_at_most_twice(kind: str, elements: Any, searched: Any) -> None:
    stored = Counted(elements)
    condition = parse_condition(" OR ".join(["contains(l, :v)"] * CLAUSES))
    assert not matches(condition, {"l": {kind: stored}}, Bindings(None, {":v": searched}))
    assert stored.walks <= 2


def test_binary_value_used_in_many_clauses_is_base64_decoded_once(monkeypatch: pytest.MonkeyPatch) -> None:
    decoded = []

    def counted(text: str) -> bytes:
        decoded.append(text)
        return a2b_base64(text)

    monkeypatch.setattr(comparing, "a2b_base64", counted)
    stored, searched = ({"B": b64encode(letter * 300).decode()} for letter in (b"a", b"b"))
    text = " OR ".join(["contains(a, :v)", "a > :v", "a BETWEEN :v AND :v", "size(a) > :n"] * 30)
    assert not matches(parse_condition(text), {"a": stored}, Bindings(None, {":v": searched, ":n": {"N": "300"}}))
    assert sorted(decoded) == sorted([stored["B"], searched["B"]])


def test_legacy_in_operator_reads_its_value_list_once_rather_than_per_item() -> None:
    candidates = [{"N": str(number)} for number in range(2000)]
    translated = translate_filter({"n": {"ComparisonOperator": "IN", "AttributeValueList": candidates}}, None)
    assert translated is not None
    (name,) = translated.values
    listed = Counted(candidates)
    bindings = Bindings(translated.names, {name: {"L": listed}})
    condition = parse_condition(translated.text, "FilterExpression", may_be_translated=True)
    found = [matches(condition, {"n": {"N": str(number)}}, bindings) for number in range(-5, 5)]
    assert found == [False] * 5 + [True] * 5
    assert listed.walks == 1


def test_comparison_cache_is_cleared_after_each_item() -> None:
    bindings = Bindings(None, {":v": {"N": "1"}})
    condition = parse_condition("contains(l, :v) OR contains(l, :v)")
    for number in range(50):
        # A new list often reuses the address of the previous one, which would hit a stale memo entry.
        item = {"l": {"L": [{"N": str(number)}] * 20}}
        assert matches(condition, item, bindings) is (number == 1)
        assert bindings.memo == {}
