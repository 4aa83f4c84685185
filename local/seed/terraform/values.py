"""Terraform's values and their conversions. Pure.

A value is None, a bool, a Decimal, a str, a list (Terraform's tuple), a dict (its object), a Typed or a Lazy.
Conversions raise ValueError.
"""

import json
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from decimal import Context, Decimal
from fractions import Fraction
from operator import mul, sub, truediv
from typing import Any, Final, Self
from unicodedata import normalize

from local.seed.terraform.syntax import Part

# Terraform's numbers are binary floats of this precision. NUMBERS has enough digits to distinguish them.
_NUMBER_BITS: Final = 512
NUMBERS: Final = Context(prec=170, Emin=-400, Emax=400)
# The numbers that can be converted to text. This preserves DynamoDB's 38 digits.
_PRINTABLE: Final = Context(prec=60)
_NUMBER: Final = re.compile(r"[-+]?(?:(?:[0-9]++\.?[0-9]*|\.[0-9]+)(?:[eEpP][-+]?[0-9]+)?|[iI]nf)")


class Typed:
    """A value whose type does not follow from its content. See `types`."""

    type: Any

    def of(self, kind: Any) -> Self:
        self.type = kind
        return self

    @property
    def element_type(self) -> Any:
        return self.type[1] if isinstance(self.type, tuple) else self.type


class Null(Typed):
    """A null that has a type, unlike the literal `null`."""


class Unsure(Typed, str):
    """The text of a number or bool that Terraform may have converted to a string."""


class Map(Typed, dict[str, Any]):
    """Named values of one type."""


class List(Typed, list[Any]):
    """Values of one type."""


class Set(List):
    """Distinct values in Terraform's order."""


@dataclass(frozen=True, slots=True)
class Lazy:
    """An object such as `var` or a resource. `get(name, place)` evaluates an attribute on first use."""

    get: Callable[[str, Part], Any]
    type = NotImplementedError("only single attributes of a resource or module can be evaluated")


def is_null(value: Any) -> bool:
    return value is None or isinstance(value, Null)


def elements(value: Any) -> list[Any]:
    return list(value.values() if isinstance(value, dict) else value)


def known(value: Any) -> Any:
    """Return `value`, or raise it if it is the error of an unknown value or type."""
    if isinstance(value, Exception):
        raise value.with_traceback(None)
    return value


def _mismatch(value: Any, wanted: str) -> Exception:
    if isinstance(known(value), Lazy):
        known(value.type)
    found = "a map" if isinstance(value, dict) else "a list" if isinstance(value, list) else encoded(value)[:60]
    return ValueError(f"expected {wanted}, got {found}")


def text(value: Any) -> str:
    """Convert a value as Terraform's `tostring` does."""
    if isinstance(value, Decimal):
        if _PRINTABLE.plus(value) != value or (value.is_signed() and not value):
            raise NotImplementedError("a negative zero or an inexact fraction must be rounded first in a seed")
        return format(NUMBERS.normalize(value), "f")
    if not isinstance(value, str | bool):
        raise _mismatch(value, "a string")
    return normalize("NFC", str(value)) if isinstance(value, str) else str(value).lower()


def number(value: Any) -> Decimal:
    """Convert a value as Terraform's `tonumber` does."""
    if not isinstance(value, Decimal) and not (isinstance(value, str) and _NUMBER.fullmatch(value)):
        raise _mismatch(value, "a number")
    if not (result := NUMBERS.create_decimal(value)).is_finite():
        raise OverflowError
    return result


def _binary(value: Decimal | Fraction) -> Fraction:
    exact = Fraction(value)
    scale = Fraction(2) ** (_NUMBER_BITS - exact.numerator.bit_length() + exact.denominator.bit_length())
    scale /= 2 if abs(exact * scale) >= 1 << _NUMBER_BITS else 1
    return round(exact * scale) / scale


def calculate(operation: Callable[[Any, Any], Any], left: Decimal, right: Decimal) -> Decimal:
    """Apply an operator with Terraform's rounding, which decides results such as `floor(1 / 3 * 3)`."""
    if not (result := _binary(operation(_binary(left), _binary(right)))):
        return Decimal(0).copy_sign(operation(left, right))
    precise = NUMBERS.divide(*result.as_integer_ratio())
    return short if _binary(short := _PRINTABLE.plus(precise)) == result else precise


def remainder(left: Decimal, right: Decimal) -> Decimal:
    return calculate(sub, left, calculate(mul, right, Decimal(int(calculate(truediv, left, right)))))


def whole(value: Any) -> int:
    """Convert a value to an integer. Raises ValueError if it has a fraction."""
    if (result := int(number(value))) != number(value):
        raise _mismatch(value, "a whole number")
    if abs(result) >> 63:
        raise OverflowError
    return result


def flag(value: Any) -> bool:
    """Convert a value as Terraform's `tobool` does."""
    if not isinstance(value, bool) and value not in ("true", "false", "1", "0"):
        raise _mismatch(value, "true or false")
    return value in (True, "true", "1")


def sequence(value: Any) -> list[Any]:
    if not isinstance(value, list):
        raise _mismatch(value, "a list")
    return value


def mapping(value: Any) -> dict[str, Any]:
    """The members of a map, in the order of their keys."""
    if not isinstance(value, dict):
        raise _mismatch(value, "a map")
    return dict(sorted(value.items()))


def in_set_order(values: Iterable[Any]) -> list[Any]:
    """Return the distinct values in the order in which Terraform iterates over a set."""
    distinct = {encoded(one): one for one in values}.values()
    return sorted(distinct, key=lambda one: (is_null(one), one if isinstance(one, str | Decimal) else _sort_key(one)))


def _sort_key(value: Any) -> str:
    if not isinstance(value, list | dict):
        return "~" if is_null(value) else str(value) if isinstance(value, bool) else encoded(value)
    inner = (f"{encoded(key) if isinstance(value, Map) else ''}{_sort_key(one)};" for key, one in pairs(value))
    return ("{%s}" if isinstance(value, Map) else "[%s]" if isinstance(value, List) else "<%s>") % "".join(inner)


def pairs(value: Any) -> list[tuple[Any, Any]]:
    """Return the (key, value) pairs that a `for` expression visits."""
    if isinstance(value, dict):
        return list(mapping(value).items())
    if isinstance(value, List) and isinstance(value.type, Exception):
        return [(value.type, one) for one in value]
    return [(one if isinstance(value, Set) else Decimal(at), one) for at, one in enumerate(sequence(value))]


def member(value: Any, key: Any, place: Part) -> Any:
    """Evaluate `value[key]`."""
    if isinstance(known(value), Lazy):
        return value.get(text(key), place)
    if isinstance(value, dict) and text(key) in value:
        return known(value[text(key)])
    if type(value) in (list, List) and 0 <= whole(key) < len(value):
        return known(value[whole(key)])
    raise ValueError(f"{'null' if is_null(value) else 'the value'} has no element {encoded(key)}")


def encoded(value: Any) -> str:
    """Encode a value as JSON, so that equal values give the same text."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{encoded(key)}:{encoded(one)}" for key, one in mapping(value).items()) + "}"
    if isinstance(value, list):
        return f"[{','.join(map(encoded, value))}]"
    if isinstance(value, str):
        return json.dumps(text(value.type if isinstance(value, Unsure) else value), ensure_ascii=False)
    return "null" if is_null(value) else text(value)


def decoded(source: str) -> Any:
    """Parse JSON as Terraform's `jsondecode` does."""
    return json.loads(source, parse_int=number, parse_float=number, parse_constant=number, object_pairs_hook=_object)


def _object(members: list[tuple[str, Any]]) -> dict[str, Any]:
    result = {text(key): value for key, value in members}
    if any(type(value) is not type(result[text(key)]) for key, value in members):
        raise ValueError("a key appears twice, with values of different types")
    return result
