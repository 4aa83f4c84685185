"""The condition operators of IAM policies.

A condition is compiled once, when its policy is parsed. Evaluating it never raises an exception.
"""

import base64
import ipaddress
import operator
import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Final

from access.patterns import Lookup, Patterns, Syntax

_Test = Callable[[str, Lookup], bool]

_NUMBER: Final = re.compile(r"[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?0*[0-9]{1,9})?")
_SYNTAXES: Final[dict[str, Syntax]] = {
    "StringEquals": "exact",
    "StringEqualsIgnoreCase": "ignore_case",
    "StringLike": "wildcards",
    "ArnEquals": "arn",
    "ArnLike": "arn",
    "Bool": "ignore_case",
}
_NEGATIONS: Final = {
    "StringNotEquals": "StringEquals",
    "StringNotEqualsIgnoreCase": "StringEqualsIgnoreCase",
    "StringNotLike": "StringLike",
    "ArnNotEquals": "ArnEquals",
    "ArnNotLike": "ArnLike",
    "NumericNotEquals": "NumericEquals",
    "DateNotEquals": "DateEquals",
    "NotIpAddress": "IpAddress",
}
_LEADING_KEYS: Final = ("dynamodb:leadingkeys", "dynamodb:firstpartitionkeyvalues")
# DynamoDB passes these to IAM as sets, even if they have one value. Only an operator with a quantifier can match a set.
_SET_KEYS: Final = (
    *_LEADING_KEYS,
    *(f"dynamodb:{one}partitionkeyvalues" for one in ("second", "third", "fourth")),
    "dynamodb:attributes",
)


def _number(text: str) -> Decimal:
    if not _NUMBER.fullmatch(text):
        raise ValueError
    return Decimal(text)


def _seconds(text: str) -> float:
    if _NUMBER.fullmatch(text):
        return float(text)
    moment = datetime.fromisoformat(text)
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()


def _binary(text: str) -> bytes:
    return base64.b64decode(text, validate=True)


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    address = ipaddress.ip_address(text)
    # A socket that listens on both IP versions reports IPv4 clients as ::ffff:a.b.c.d.
    return (address.ipv4_mapped or address) if isinstance(address, ipaddress.IPv6Address) else address


@dataclass(frozen=True, slots=True)
class _Comparison:
    """An operator on typed values. `read_policy` and `read_request` raise ValueError for text of the wrong type."""

    read_policy: Callable[[str], Any]
    read_request: Callable[[str], Any]
    compare: Callable[[Any, Any], bool]
    expected: str


_ORDERS: Final = {
    "Equals": operator.eq,
    "LessThan": operator.lt,
    "LessThanEquals": operator.le,
    "GreaterThan": operator.gt,
    "GreaterThanEquals": operator.ge,
}
_DATE: Final = "a date such as 2030-01-31T12:00:00Z, or seconds since 1970"
_COMPARISONS: Final = {
    **{f"Numeric{name}": _Comparison(_number, _number, order, "a number") for name, order in _ORDERS.items()},
    **{f"Date{name}": _Comparison(_seconds, _seconds, order, _DATE) for name, order in _ORDERS.items()},
    "BinaryEquals": _Comparison(_binary, _binary, operator.eq, "base64"),
    "IpAddress": _Comparison(
        lambda text: ipaddress.ip_network(text, strict=False),
        _address,
        lambda address, network: address in network,
        "an IP address or a range such as 10.0.0.0/8",
    ),
}


@dataclass(frozen=True, slots=True)
class Operator:
    """The parsed name of a condition operator."""

    name: str
    # Without prefix, suffix and negation.
    base: str
    is_negated: bool
    # ForAllValues, ForAnyValue or empty.
    quantifier: str
    is_optional: bool


def parse_operator(name: str) -> Operator:
    """Raises ValueError if IAM has no such operator."""
    quantifier, colon, rest = name.rpartition(":")
    plain = rest.removesuffix("IfExists")
    base = _NEGATIONS.get(plain, plain)
    is_known = base in _SYNTAXES or base in _COMPARISONS or name == "Null"
    if not is_known or (colon and quantifier not in ("ForAllValues", "ForAnyValue")):
        raise ValueError("unknown condition operator")
    return Operator(name, base, base != plain, quantifier, plain != rest)


class Condition:
    """One operator applied to one key. The constructor raises ValueError for values that the operator cannot use."""

    def __init__(self, how: Operator, key: str, values: tuple[str, ...], *, is_deny: bool, has_variables: bool) -> None:
        self._text = f"{how.name} {key} {list(values)}"
        self.key = key.lower()
        self._is_negated = how.is_negated
        self.keys = frozenset({self.key})
        # Without a quantifier, a key with several values is interpreted in the way that grants less.
        self._needs_all = how.quantifier == "ForAllValues" if how.quantifier else not is_deny
        # True if a single permitted partition key would get a whole batch past this condition.
        self.admits_mixed_batch = self.key in _LEADING_KEYS and self._needs_all == is_deny
        # True if the condition can never match a set. A negated operator in a Deny is exempt, which grants less.
        self.lacks_quantifier = (
            self.key in _SET_KEYS and not how.quantifier and how.base != "Null" and not (is_deny and how.is_negated)
        )
        self._if_absent = how.is_optional or how.is_negated or how.quantifier == "ForAllValues"
        if how.quantifier == "ForAnyValue":
            # With IfExists, IAM's two rules for an absent key conflict. Use the rule that grants less.
            self._if_absent = how.is_optional and is_deny
        self._test: _Test
        if how.base in ("Bool", "Null"):
            _check_booleans(values, has_variables and how.base == "Bool")
        if how.base == "Null":
            wanted = {value.lower() for value in values}
            self._if_absent = "true" in wanted
            self._test = lambda _text, _lookup: "false" in wanted
        elif how.base in _SYNTAXES:
            patterns = Patterns(values, _SYNTAXES[how.base], has_variables=has_variables)
            self.keys |= patterns.keys
            self._test = patterns.matches
        else:
            self._test = _typed_test(_COMPARISONS[how.base], values)

    def holds(self, lookup: Lookup) -> bool:
        values = lookup(self.key)
        if not values:
            return self._if_absent
        if self.lacks_quantifier:
            return False
        for value in values:
            if (self._test(value, lookup) != self._is_negated) != self._needs_all:
                return not self._needs_all
        return self._needs_all

    def describe(self, lookup: Lookup) -> str:
        """Describe the condition and the request's values for its key and variables."""
        found = [f"{key} is {list(lookup(key)) or 'absent'}" for key in (self.key, *sorted(self.keys - {self.key}))]
        hint = ", which never matches without ForAllValues: or ForAnyValue:" if self.lacks_quantifier else ""
        return f"{self._text} ({', '.join(found)}){hint}"


def _check_booleans(values: tuple[str, ...], has_variables: bool) -> None:
    for value in values:
        if value.lower() not in ("true", "false") and not (has_variables and "${" in value):
            raise ValueError("must be true or false")


def _typed_test(comparison: _Comparison, values: tuple[str, ...]) -> _Test:
    try:
        operands = [comparison.read_policy(value) for value in values]
    except ValueError:
        raise ValueError(f"must be {comparison.expected}") from None

    def test(text: str, _lookup: Lookup) -> bool:
        try:
            value = comparison.read_request(text)
        except ValueError:
            return False
        return any(comparison.compare(value, operand) for operand in operands)

    return test
