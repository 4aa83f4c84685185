"""Terraform's values and their conversions. Pure.

A value is None, a bool, a Decimal, a str, a list, a Set, a dict or a Lazy. Conversions raise ValueError.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from decimal import Context, Decimal
from typing import Any, Final

from local.seed.terraform.syntax import Part, Unknown

# This context preserves DynamoDB's 38 digits, and limits the length of a number's text.
NUMBERS: Final = Context(prec=60, Emin=-400, Emax=400)
_NUMBER: Final = re.compile(r"[-+]?[0-9]+(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?")


class Set(list[Any]):
    """Distinct values in Terraform's order."""


@dataclass(frozen=True, slots=True)
class Lazy:
    """An object such as `var` or a resource. `get(name, place)` evaluates an attribute on first use."""

    get: Callable[[str, Part], Any]


def known(value: Any) -> Any:
    """Return `value`, or raise it if it is an Unknown."""
    if isinstance(value, Unknown):
        raise value.with_traceback(None)
    return value


def _mismatch(value: Any, wanted: str) -> Exception:
    if isinstance(known(value), Lazy):
        return NotImplementedError("only single attributes of a resource or module can be evaluated")
    found = "a map" if isinstance(value, dict) else "a list" if isinstance(value, list) else encoded(value)[:60]
    return ValueError(f"expected {wanted}, got {found}")


def text(value: Any) -> str:
    """Convert a value as Terraform's `tostring` does."""
    if isinstance(value, Decimal):
        return format(NUMBERS.normalize(value), "f") if value else "0"
    if not isinstance(value, str | bool):
        raise _mismatch(value, "a string")
    return value if isinstance(value, str) else str(value).lower()


def number(value: Any) -> Decimal:
    """Convert a value as Terraform's `tonumber` does."""
    if not isinstance(value, Decimal) and not (isinstance(value, str) and _NUMBER.fullmatch(value)):
        raise _mismatch(value, "a number")
    return NUMBERS.create_decimal(value)


def whole(value: Any) -> int:
    """Convert a value to an integer. Raises ValueError if it has a fraction."""
    if (result := int(number(value))) != number(value):
        raise _mismatch(value, "a whole number")
    return result


def flag(value: Any) -> bool:
    """Convert a value as Terraform's `tobool` does."""
    if not isinstance(value, bool) and value not in ("true", "false"):
        raise _mismatch(value, "true or false")
    return value in (True, "true")


def sequence(value: Any) -> list[Any]:
    if not isinstance(value, list):
        raise _mismatch(value, "a list")
    return list(value)


def mapping(value: Any) -> dict[str, Any]:
    """The members of a map, in the order of their keys."""
    if not isinstance(value, dict):
        raise _mismatch(value, "a map")
    return dict(sorted(value.items()))


def to_set(values: Iterable[Any]) -> Set:
    """Convert values as Terraform's `toset` does."""
    distinct = {encoded(one): one for one in values}
    is_ordered = {type(one) for one in distinct.values()} in ({str}, {Decimal})
    return Set(sorted(distinct.values()) if is_ordered else distinct.values())


def pairs(value: Any) -> list[tuple[Any, Any]]:
    """Return the (key, value) pairs that a `for` expression visits."""
    if isinstance(value, dict):
        return list(mapping(value).items())
    return [(one if isinstance(value, Set) else Decimal(at), one) for at, one in enumerate(sequence(value))]


def member(value: Any, key: Any, place: Part) -> Any:
    """Evaluate `value[key]`."""
    if isinstance(known(value), Lazy):
        return value.get(text(key), place)
    if isinstance(value, dict) and text(key) in value:
        return known(value[text(key)])
    if type(value) is list and 0 <= whole(key) < len(value):
        return known(value[whole(key)])
    raise ValueError(f"{'null' if value is None else 'the value'} has no element {encoded(key)}")


def encoded(value: Any) -> str:
    """Encode a value as JSON, so that equal values give the same text."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{encoded(key)}:{encoded(one)}" for key, one in mapping(value).items()) + "}"
    if isinstance(value, list):
        return f"[{','.join(map(encoded, value))}]"
    return json.dumps(value, ensure_ascii=False) if isinstance(value, str | None) else text(value)


def decoded(source: str) -> Any:
    """Parse JSON as Terraform's `jsondecode` does."""
    return json.loads(source, parse_int=number, parse_float=number, parse_constant=number)
