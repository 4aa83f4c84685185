"""Event patterns, as used by Lambda's FilterCriteria and by EventBridge.

A dot in a key separates the parts of a path, in patterns and in events: `{"a.b": [1]}` means `{"a": {"b": [1]}}`.
Invariant: an invalid pattern is rejected when it is compiled. A compiled pattern never raises and never backtracks.
"""

import ipaddress
import operator
import re
from collections.abc import Callable
from typing import Any, Final

import orjson

Test = Callable[[Any], bool]

DEPTH_MAX: Final = 70
_ABSENT: Final = object()
_COMPARISONS: Final[dict[str, Callable[[Any, Any], Any]]] = {
    "=": operator.eq,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_TEXT_RULES: Final = ("prefix", "suffix", "equals-ignore-case", "wildcard")


def compile_pattern(text: str) -> Test:
    """Compile a pattern into a function that tests an event. Raises ValueError if the pattern is invalid."""
    pattern = orjson.loads(text)
    return (lambda _event: True) if pattern == {} else _object(_members(pattern), 0)


def _members(pattern: Any) -> list[tuple[str, Any]]:
    if not isinstance(pattern, dict) or not pattern:
        raise ValueError("expected a non-empty object or a non-empty list of rules")
    return list(pattern.items())


def _object(members: list[tuple[str, Any]], depth: int) -> Test:
    if depth > DEPTH_MAX:
        raise ValueError(f"the pattern is nested more than {DEPTH_MAX} levels deep")
    # If a path is given in two spellings, the last one wins, as with duplicate keys.
    leaves: dict[str, Test] = {}
    nested: dict[str, list[tuple[str, Any]]] = {}
    alternatives: list[Test] = []
    for key, inner in members:
        name, dot, rest = key.partition(".")
        if dot:
            nested.setdefault(name, []).append((rest, inner))
        elif name == "$or":
            if not isinstance(inner, list) or len(inner) < 2:
                raise ValueError("$or takes a list of at least two patterns")
            alternatives.append(_any_of([_object(_members(one), depth + 1) for one in inner]))
        elif isinstance(inner, list) and inner:
            leaves[name] = _any_of([_rule(one) for one in inner])
        else:
            nested.setdefault(name, []).extend(_members(inner))
    objects = {name: _object(inner, depth + 1) for name, inner in nested.items()}

    def matches(value: Any) -> bool:
        parent = value if isinstance(value, dict) else {}
        children = _with_dotted_keys_nested(parent) if objects else parent
        return (
            all(_matches_any(test, parent.get(name, _ABSENT)) for name, test in leaves.items())
            and all(_matches_any(test, children.get(name, _ABSENT)) for name, test in objects.items())
            and all(test(parent) for test in alternatives)
        )

    return matches


def _with_dotted_keys_nested(parent: dict[str, Any]) -> dict[str, Any]:
    """Convert `{"a.b": 1}` to `{"a": {"b": 1}}`, splitting only at the first dot of each key."""
    if "." not in "".join(parent):
        return parent
    groups: dict[str, dict[str, Any]] = {}
    for key, value in parent.items():
        name, dot, rest = key.partition(".")
        if dot:
            groups.setdefault(name, {})[rest] = value
    merged = dict(parent)
    for name, group in groups.items():
        own = parent.get(name)
        merged[name] = [*own, group] if isinstance(own, list) else group | own if isinstance(own, dict) else group
    return merged


def _matches_any(test: Test, value: Any) -> bool:
    """Whether `test` accepts the value or, if the value is a list, any of its elements."""
    return any(map(test, value or [_ABSENT])) if isinstance(value, list) else test(value)


def _any_of(tests: list[Test]) -> Test:
    return lambda value: any(test(value) for test in tests)


def _exists(value: Any) -> bool:
    """Whether the value is present and is a leaf. Rules never match objects."""
    return value is not _ABSENT and not isinstance(value, dict)


def _rule(rule: Any) -> Test:
    if not isinstance(rule, dict):
        return _equal(rule)
    match list(rule.items()):
        case [("exists", bool(wanted))]:
            return lambda value: _exists(value) == wanted
        case [("numeric", list(terms))]:
            return _numeric(terms)
        case [("anything-but", excluded)]:
            test = _excluded(excluded)
            return lambda value: _exists(value) and not test(value)
        case [("cidr", str(block))]:
            return _cidr(block)
        case [(kind, operand)]:
            return _string_rule(kind, operand)
    raise ValueError("a rule must have exactly one key")


def _equal(wanted: Any) -> Test:
    if isinstance(wanted, dict | list):
        raise ValueError("a value must be text, a number, true, false or null")
    # In Python, True == 1.
    return lambda value: value == wanted and isinstance(value, bool) == isinstance(wanted, bool)


def _as_list(given: Any) -> list[Any]:
    return given if isinstance(given, list) and given else [given]


def _excluded(given: Any) -> Test:
    if isinstance(given, dict) and len(given) == 1:
        return _any_of([_string_rule(kind, one) for kind, operands in given.items() for one in _as_list(operands)])
    return _any_of([_equal(one) for one in _as_list(given)])


def _numeric(terms: list[Any]) -> Test:
    bounds = list(zip([sign if isinstance(sign, str) else "" for sign in terms[::2]], terms[1::2], strict=False))
    if len(terms) not in (2, 4) or not all(sign in _COMPARISONS and type(one) in (int, float) for sign, one in bounds):
        raise ValueError('numeric takes one or two comparisons, such as [">", 0, "<=", 5]')
    return lambda value: type(value) in (int, float) and all(_COMPARISONS[sign](value, one) for sign, one in bounds)


def _cidr(block: str) -> Test:
    network = ipaddress.ip_network(block, strict=False)

    def contains(value: Any) -> bool:
        try:
            return isinstance(value, str) and ipaddress.ip_address(value) in network
        except ValueError:
            return False

    return contains


def _string_rule(kind: str, operand: Any) -> Test:
    ignores_case = kind == "equals-ignore-case"
    if kind in ("prefix", "suffix") and isinstance(operand, dict) and list(operand) == ["equals-ignore-case"]:
        ignores_case, operand = True, operand["equals-ignore-case"]
    if kind not in _TEXT_RULES or not isinstance(operand, str):
        raise ValueError(f"the rule {kind} is unknown or has a value of the wrong type")
    text = operand.lower() if ignores_case else operand
    parts = (
        _split_wildcard(text) if kind == "wildcard" else {"prefix": [text, ""], "suffix": ["", text]}.get(kind, [text])
    )
    return lambda value: isinstance(value, str) and _has_parts(value.lower() if ignores_case else value, parts)


def _split_wildcard(wildcard: str) -> list[str]:
    parts = [""]
    for token in re.findall(r"\\[*\\]|.", wildcard, re.DOTALL):
        if token == "*":
            parts.append("")
        else:
            parts[-1] += token[-1]
    return parts


def _has_parts(text: str, parts: list[str]) -> bool:
    """Whether `text` consists of `parts` in order, with any characters between them."""
    if len(parts) == 1:
        return text == parts[0]
    at = len(parts[0])
    for part in parts[1:-1]:
        at = text.find(part, at)
        if at < 0:
            return False
        at += len(part)
    return text.startswith(parts[0]) and text.endswith(parts[-1], at)
