"""Comparison operators and functions on values, memoised so that repeated tests of a large value are cheap.

An item can hold a list of 200,000 elements, and a condition can test it 300 times. Invariant: data whose cost is
proportional to a value's size (element sets, decoded base64, normal forms) is computed at most once per value and
evaluation, and stored in a Memo. Equality agrees with dynamo.values.equal_values.
"""

from binascii import a2b_base64
from collections.abc import Hashable, Iterator
from typing import Final

import orjson

from dynamo.values import AttributeValue, compare_values, value_size

# Keyed by (purpose, id() of a value's content). The ids are valid for one evaluation, which keeps the values alive.
Memo = dict[tuple[str, int], Hashable]

_SCALARS: Final = frozenset({"S", "N", "B", "BOOL", "NULL"})
_SETS: Final = frozenset({"SS", "NS", "BS"})
# Collections of up to this many elements are searched linearly every time.
_SHORT_ELEMENTS_MAX: Final = 16
# Base64 strings of up to this length are decoded every time.
_SHORT_CHARACTERS_MAX: Final = 256
_SEARCHED_ONCE: Final = "asked once"


def equal(first: AttributeValue, second: AttributeValue, memo: Memo) -> bool:
    """Whether two canonical values are deeply equal. Order matters in lists, but not in sets or maps."""
    # Fast path for strings, the most common case. It halves the time.
    text = first.get("S")
    if text is not None:
        return bool(text == second.get("S"))
    ((kind, inner),) = first.items()
    other = second.get(kind)
    if other is None:
        return False
    if kind in _SCALARS:
        return bool(inner == other)
    if len(inner) != len(other):
        return False
    return inner is other or _cached_normal_form(first, memo) == _cached_normal_form(second, memo)


def comparable(value: AttributeValue, memo: Memo) -> Hashable:
    """Return a hashable key for a canonical value. Two keys are equal exactly when their values are equal."""
    ((kind, inner),) = value.items()
    return (kind, inner if kind in _SCALARS else _cached_normal_form(value, memo))


def comparable_elements(container: AttributeValue) -> Iterator[Hashable]:
    """Yield the `comparable` key of each element of a list or set, lazily so that other threads can run meanwhile."""
    ((kind, inner),) = container.items()
    if kind in _SETS:
        return ((kind[0], member) for member in inner)
    return (pair if pair[0] in _SCALARS else (pair[0], _normal_form(one)) for one in inner for pair in one.items())


def compare(first: AttributeValue, second: AttributeValue, memo: Memo) -> int | None:
    """Return -1, 0 or 1 like dynamo.values.compare_values, or None if the values cannot be compared."""
    if "B" not in first or "B" not in second:
        return compare_values(first, second)
    left, right = _decoded(first["B"], memo), _decoded(second["B"], memo)
    return (left > right) - (left < right)


def contains(container: AttributeValue, element: AttributeValue, memo: Memo) -> bool:
    """Whether `element` is a substring of a string or binary value, a member of a set, or an element of a list."""
    ((kind, inner),) = container.items()
    ((element_kind, searched),) = element.items()
    if kind == "L":
        return _has_element(inner, element, memo)
    if kind in _SETS:
        return kind[0] == element_kind and _has_member(inner, searched, memo)
    if kind != element_kind:
        return False
    if kind == "B":
        return _decoded(searched, memo) in _decoded(inner, memo)
    return kind == "S" and searched in inner


def begins_with(value: AttributeValue, prefix: AttributeValue) -> bool:
    """Whether a string or binary value starts with a prefix of the same type. At most one base64 group is decoded."""
    if "S" in value and "S" in prefix:
        return bool(value["S"].startswith(prefix["S"]))
    if "B" not in value or "B" not in prefix:
        return False
    text: str = value["B"]
    beginning: str = prefix["B"]
    if not beginning.endswith("="):
        return text.startswith(beginning)
    whole = len(beginning) - 4
    return text.startswith(beginning[:whole]) and a2b_base64(text[whole : whole + 4]).startswith(
        a2b_base64(beginning[whole:])
    )


def size_of(value: AttributeValue) -> int | None:
    """Return the result of size(): UTF-16 units for S, bytes for B, elements for a collection, or else None.

    Recorded responses show that DynamoDB measures strings as Java does.
    """
    ((kind, inner),) = value.items()
    if kind == "S":
        return len(inner) if inner.isascii() else len(inner.encode("utf-16-le", "surrogatepass")) // 2
    if kind == "B":
        return value_size(value)
    if kind in _SCALARS:
        return None
    return len(inner)


def _has_member(members: list[str], searched: str, memo: Memo) -> bool:
    """Whether a set contains `searched`. The first search of a large set is linear, and the second builds an index."""
    if len(members) <= _SHORT_ELEMENTS_MAX:
        return searched in members
    key = ("members", id(members))
    known = memo.get(key)
    if known is None:
        memo[key] = _SEARCHED_ONCE
        return searched in members
    if not isinstance(known, frozenset):
        known = memo[key] = frozenset(members)
    return searched in known


def _has_element(elements: list[AttributeValue], element: AttributeValue, memo: Memo) -> bool:
    """Whether a list contains `element`. A large list is indexed the second time it is searched for the same type."""
    ((kind, searched),) = element.items()
    if kind not in _SCALARS:
        return _has_document(elements, element, memo)
    if len(elements) <= _SHORT_ELEMENTS_MAX:
        return element in elements
    key = (kind, id(elements))
    known = memo.get(key)
    if known is None:
        memo[key] = _SEARCHED_ONCE
        # Scalars are equal exactly when their dictionaries are, so Python's `in` is correct.
        return element in elements
    if not isinstance(known, frozenset):
        known = memo[key] = frozenset([candidate[kind] for candidate in elements if kind in candidate])
    return searched in known


def _has_document(elements: list[AttributeValue], element: AttributeValue, memo: Memo) -> bool:
    """Whether a list contains `element`, which is a set, list or map."""
    (kind,) = element
    key = (kind, id(elements))
    known = memo.get(key)
    if known is None and kind not in _SETS and not _may_contain_sets(_cached_normal_form(element, memo)):
        memo[key] = _SEARCHED_ONCE
        return element in elements
    if not isinstance(known, frozenset):
        known = memo[key] = frozenset([_normal_form(candidate) for candidate in elements if kind in candidate])
    return bool(known) and _cached_normal_form(element, memo) in known


def _cached_normal_form(value: AttributeValue, memo: Memo) -> Hashable:
    ((_kind, inner),) = value.items()
    key = ("document", id(inner))
    form = memo.get(key)
    if form is None:
        form = memo[key] = _normal_form(value)
    return form


def _normal_form(value: AttributeValue) -> Hashable:
    """Return a form of a set, list or map that ignores the order of set elements and map keys, for comparison."""
    ((kind, inner),) = value.items()
    if kind in _SETS:
        return tuple(sorted(inner))
    document = orjson.dumps(value, option=orjson.OPT_SORT_KEYS)
    return (
        orjson.dumps(_with_sorted_sets(value), option=orjson.OPT_SORT_KEYS) if _may_contain_sets(document) else document
    )


def _may_contain_sets(document: Hashable) -> bool:
    """Whether the JSON of a list or map may contain a set. A false positive only costs an extra traversal."""
    return isinstance(document, bytes) and b'S":[' in document


def _with_sorted_sets(value: AttributeValue) -> AttributeValue:
    ((kind, inner),) = value.items()
    if kind in _SETS:
        return {kind: sorted(inner)}
    if kind == "L":
        return {kind: [_with_sorted_sets(element) for element in inner]}
    if kind == "M":
        return {kind: {name: _with_sorted_sets(element) for name, element in inner.items()}}
    return value


def _decoded(text: str, memo: Memo) -> bytes:
    if len(text) <= _SHORT_CHARACTERS_MAX:
        return a2b_base64(text)
    key = ("bytes", id(text))
    decoded = memo.get(key)
    if not isinstance(decoded, bytes):
        decoded = memo[key] = a2b_base64(text)
    return decoded
