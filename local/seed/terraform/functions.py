"""Implements the supported Terraform functions. Pure.

A function raises ValueError where Terraform would also fail, and NotImplementedError for an unsupported use.
"""

from __future__ import annotations

import hashlib
import re
from base64 import b64encode
from collections.abc import Callable, Iterator
from decimal import Decimal
from functools import partial, reduce
from math import ceil, floor
from typing import Any, Final

from local.seed.terraform.values import decoded, encoded, flag, known, mapping, number, sequence, text, to_set, whole

TEXT_CHARACTERS_MAX: Final = 1 << 20
# Terraform's own limit.
_RANGE_MAX: Final = 1024
_VERB: Final = re.compile(r"%[^a-zA-Z%]*.?")
_SUPPORTED_VERB: Final = re.compile(r"%(?:-?[0-9]{0,2}[sd]|v)")
# Python's regular expressions backtrack, so the input's length and the number of repetitions are limited.
_REGEX_CHARACTERS_MAX: Final = 255
_UNSUPPORTED_REGEX: Final = re.compile(r"\)[*+{]|\[\[|--|&&|~~|\|\||(?:[*+?{|][^*+?{|]*+){4}")


def _limit(characters: int) -> None:
    if characters > TEXT_CHARACTERS_MAX:
        raise NotImplementedError(f"the result is longer than {TEXT_CHARACTERS_MAX} characters")


def join(separator: str, parts: list[Any]) -> str:
    """Convert the parts to text and join them, within the limit on a result's length."""
    _limit(sum(len(text(part)) + len(separator) for part in parts))
    return separator.join(map(text, parts))


def _format(pattern: str, *values: Any) -> str:
    verbs = [verb for verb in _VERB.findall(pattern) if verb != "%%"]
    if unsupported := [verb for verb in verbs if not _SUPPORTED_VERB.fullmatch(verb)]:
        raise NotImplementedError(f"the verb {unsupported[0]} is not supported")
    if len(verbs) != len(values):
        raise ValueError(f"expected {len(verbs)} values, got {len(values)}")
    converted = (whole(one) if verb[-1] == "d" else text(one) for verb, one in zip(verbs, values, strict=True))
    return _VERB.sub(lambda verb: verb[0].replace("v", "s"), pattern) % tuple(converted)


def _replace(subject: str, old: str, new: str) -> str:
    if len(old) < 2 or not old[0] == old[-1] == "/":
        _limit(subject.count(old) * len(new))
        return subject.replace(old, new)
    if max(map(len, (subject, old, new))) > _REGEX_CHARACTERS_MAX or _UNSUPPORTED_REGEX.search(old) or "$" in new:
        raise NotImplementedError("only short, simple regular expressions without $ in the replacement are supported")
    try:
        return re.sub(old[1:-1], lambda _: new, subject, flags=re.ASCII)
    except re.error as error:
        raise NotImplementedError(f"the regular expression is not supported: {error}") from error


def _lookup(members: dict[str, Any], key: str, *default: Any) -> Any:
    if key not in members and not default:
        raise ValueError(f"the map has no key {key!r}")
    return members.get(key, *default[:1])


def _first(values: Iterator[Any]) -> Any:
    for value in values:
        return value
    raise ValueError("every argument is null or empty")


def _flatten(values: list[Any]) -> list[Any]:
    return [inner for one in values for inner in (_flatten(one) if isinstance(known(one), list) else [one])]


def _range(*bounds: int) -> list[Decimal]:
    start, end = (0, *bounds) if len(bounds) == 1 else bounds[:2]
    numbers = range(start, end, bounds[2] if len(bounds) > 2 else 1 if start <= end else -1)
    if numbers[_RANGE_MAX:]:
        raise ValueError(f"a range can have at most {_RANGE_MAX} numbers")
    return list(map(Decimal, numbers))


def _slice(values: list[Any], start: int, end: int) -> list[Any]:
    if not 0 <= start <= end <= len(values):
        raise ValueError(f"a list of {len(values)} values has no slice from {start} to {end}")
    return values[start:end]


def _filtered(values: list[Any], others: list[Any], *, is_shared: bool) -> list[Any]:
    texts = set(map(encoded, others))
    return to_set(one for one in values if (encoded(one) in texts) == is_shared)


def _one(values: list[Any]) -> Any:
    if len(values) > 1:
        raise ValueError(f"expected at most one element, got {len(values)}")
    return values[0] if values else None


def _nullable(convert: Callable[[Any], Any]) -> tuple[str, Callable[..., Any]]:
    return "a", lambda value: None if value is None else convert(value)


_CONVERSIONS: Final[dict[str, Callable[[Any], Any]]] = {
    "s": text,
    "n": number,
    "i": whole,
    "l": sequence,
    "m": mapping,
    "a": known,
    # An argument that may be Unknown, because it may not be needed.
    "u": lambda value: value,
}
# Maps a name to its signature and implementation. The signature has one key of _CONVERSIONS for each parameter. A final
# * lets the last parameter be omitted or repeated.
FUNCTIONS: Final[dict[str, tuple[str, Callable[..., Any]]]] = {
    "alltrue": ("l", lambda values: all(map(flag, values))),
    "anytrue": ("l", lambda values: any(map(flag, values))),
    "base64encode": ("s", lambda value: b64encode(value.encode()).decode()),
    "ceil": ("n", lambda value: Decimal(ceil(value))),
    "coalesce": ("u*", lambda *values: _first(one for one in values if one not in (None, ""))),
    "coalescelist": ("l*", lambda *lists: _first(filter(None, lists))),
    "compact": ("l", lambda values: [text(one) for one in values if one not in (None, "")]),
    "concat": ("l*", lambda *lists: [one for values in lists for one in values]),
    "contains": ("la", lambda values, value: encoded(value) in map(encoded, values)),
    "distinct": ("l", lambda values: list({encoded(one): one for one in values}.values())),
    "element": ("li", lambda values, at: values[at % len(values) if values else 0]),
    "endswith": ("ss", str.endswith),
    "flatten": ("l", _flatten),
    "floor": ("n", lambda value: Decimal(floor(value))),
    "format": ("sa*", _format),
    "index": ("la", lambda values, value: Decimal(list(map(encoded, values)).index(encoded(value)))),
    "join": ("sl*", lambda separator, *lists: join(separator, [one for values in lists for one in values])),
    "jsondecode": ("s", decoded),
    "jsonencode": ("a", lambda value: re.sub("[<>&]", lambda sign: f"\\u{ord(sign[0]):04x}", encoded(value))),
    "keys": ("m", list),
    "length": ("a", lambda value: Decimal(len(value if isinstance(value, list | dict) else text(value)))),
    "lookup": ("msu*", _lookup),
    "lower": ("s", str.lower),
    "max": ("nn*", lambda *values: max(values)),
    "md5": ("s", lambda value: hashlib.md5(value.encode(), usedforsecurity=False).hexdigest()),
    "merge": ("a*", lambda *maps: {key: one for some in maps if some for key, one in mapping(some).items()}),
    "min": ("nn*", lambda *values: min(values)),
    "nonsensitive": ("a", known),
    "one": ("l", _one),
    "range": ("ii*", _range),
    "replace": ("sss", _replace),
    "sensitive": ("a", known),
    "setintersection": ("ll*", lambda *lists: reduce(partial(_filtered, is_shared=True), lists, lists[0])),
    "setsubtract": ("ll", partial(_filtered, is_shared=False)),
    "setunion": ("ll*", lambda *lists: to_set(one for values in lists for one in values)),
    "sha256": ("s", lambda value: hashlib.sha256(value.encode()).hexdigest()),
    "slice": ("lii", _slice),
    "sort": ("l", lambda values: sorted(map(text, values))),
    "split": ("ss", lambda separator, value: value.split(separator) if separator else list(value)),
    "startswith": ("ss", str.startswith),
    "strcontains": ("ss", str.__contains__),
    "substr": ("sii", lambda value, start, length: value[start:][: length if length >= 0 else None]),
    "title": ("s", lambda value: re.sub(r"\b\w", lambda letter: letter[0].upper(), value)),
    "tobool": _nullable(flag),
    "tolist": _nullable(sequence),
    "tomap": _nullable(mapping),
    "tonumber": _nullable(number),
    "toset": _nullable(lambda values: to_set(sequence(values))),
    "tostring": _nullable(text),
    "trim": ("ss", str.strip),
    "trimprefix": ("ss", str.removeprefix),
    "trimspace": ("s", str.strip),
    "trimsuffix": ("ss", str.removesuffix),
    "upper": ("s", str.upper),
    "values": ("m", lambda members: list(members.values())),
    "zipmap": ("ll", lambda keys, values: dict(zip(map(text, keys), values, strict=True))),
}


def call(name: str, arguments: list[Any]) -> Any:
    """Convert the arguments, and call the function `name` of FUNCTIONS."""
    kinds, function = FUNCTIONS[name]
    if kinds[-1] == "*":
        kinds = kinds[:-2].ljust(len(arguments), kinds[-2])
    if len(kinds) != len(arguments):
        raise ValueError(f"expected {len(kinds)} arguments, got {len(arguments)}")
    return known(function(*(_CONVERSIONS[kind](one) for kind, one in zip(kinds, arguments, strict=True))))
