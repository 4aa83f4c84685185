"""Implements the supported Terraform functions. Pure.

A function raises ValueError where Terraform would also fail, and NotImplementedError for an unsupported use.
"""

import hashlib
import re
from base64 import b64encode
from collections.abc import Callable, Iterator
from decimal import Decimal
from functools import partial
from math import ceil, floor
from typing import Any, Final

from local.seed.terraform.types import common_type, convert, equal, like, shape_of, type_of
from local.seed.terraform.values import (
    List,
    Map,
    Null,
    Set,
    Typed,
    decoded,
    encoded,
    is_null,
    known,
    mapping,
    number,
    sequence,
    text,
    whole,
)

TEXT_CHARACTERS_MAX: Final = 1 << 20
# Terraform's own limit.
_RANGE_MAX: Final = 1024
_VERB: Final = re.compile(r"%[^a-zA-Z%]*.?")
_SUPPORTED_VERB: Final = re.compile(r"%(?:(?:-?[1-9][0-9]?)?[sd]|0[0-9]{1,2}d|v)")
# Python's regular expressions backtrack, so the input's length and the number of repetitions are limited.
_REGEX_CHARACTERS_MAX: Final = 255
_UNSUPPORTED_REGEX: Final = re.compile(r"\)[*+{]|\[\[|--|&&|~~|\|\||(?:[*+?{|][^*+?{|]*+){4}")
# Syntax that Go and Python read differently, such as POSIX classes, lookarounds and back references.
_AMBIGUOUS_REGEX: Final = re.compile(
    r"\[:.*:\]|\[.*\\b|\(\?(?!:|i\))|\\[^dDwWsSbAnrt -/:-@\[-`{-~]|\{[,0]\d|\{,|\d{4}\}|[*+?}]\+"
)
# Characters that may combine with a neighbour, or whose case Go and Python map differently.
_COMPLEX_TEXT: Final = re.compile(
    r"[^\t\n -\u012f\u0131-\u0148\u014a-\u017e\u0400-\u045f\u2010-\u2027\u3041-\u3096\u30a0-\u9fff\uac00-\ud7a3"
    r"\u01a0\u01a1\u01af\u01b0\u0218-\u021b\u1ea0-\u1ef9\u20a0-\u20bf\u2122]"
)
_SPACE: Final = "".join(filter(str.isspace, map(chr, range(0x20, 0x3001)))) + "\t\n\v\f\r"


def _limit(characters: int) -> None:
    if characters > TEXT_CHARACTERS_MAX:
        raise NotImplementedError(f"the result is longer than {TEXT_CHARACTERS_MAX} characters")


def join(separator: str, parts: list[Any]) -> str:
    """Convert the parts to text and join them, within the limit on a result's length."""
    _limit(sum(len(text(part)) + len(separator) for part in parts))
    return separator.join(map(text, parts))


def _plain(value: Any) -> str:
    if found := _COMPLEX_TEXT.search(text(value)):
        raise NotImplementedError(f"this function does not support the character {found[0]!a} in a seed")
    return text(value)


def _formatted(verb: str, value: Any) -> str:
    if verb != "%v":
        return verb % (whole(value) if verb[-1] == "d" else text(value) if verb == "%s" else _plain(value))
    if not isinstance(value, str | bool) and not re.fullmatch(r"-?(?!0\.0000)\d{1,6}(\.\d+)?", encoded(value)):
        raise NotImplementedError("%v supports only strings, bools and numbers without an exponent in a seed")
    return text(value)


def _format(pattern: str, *values: Any) -> str:
    verbs = [verb for verb in _VERB.findall(pattern) if verb != "%%"]
    if unsupported := [verb for verb in verbs if not _SUPPORTED_VERB.fullmatch(verb)]:
        raise NotImplementedError(f"the verb {unsupported[0]} is not supported")
    if len(verbs) != len(values):
        raise ValueError(f"expected {len(verbs)} values, got {len(values)}")
    results = map(_formatted, verbs, values, strict=True)
    return _VERB.sub(lambda verb: "%" if verb[0] == "%%" else next(results), pattern)


def _replace(subject: str, old: str, new: str) -> str:
    if len(old) < 2 or not old[0] == old[-1] == "/":
        _limit(subject.count(old) * len(new))
        return subject.replace(old, new)
    if max(map(len, (subject, old, new))) > _REGEX_CHARACTERS_MAX or _UNSUPPORTED_REGEX.search(old) or "$" in new:
        raise NotImplementedError("only short, simple regular expressions without $ in the replacement are supported")
    if found := _AMBIGUOUS_REGEX.search(old):
        raise NotImplementedError(f"{found[0]} in a regular expression is not supported in a seed")
    if "\v" in subject or ("$" in old and subject.endswith("\n")) or ("(?i" in old and not (old + subject).isascii()):
        raise NotImplementedError("this regular expression is supported only for printable ASCII text in a seed")
    try:
        spans = [match.span() for match in re.finditer(old[1:-1], subject, flags=re.ASCII)]
        if len(dict(spans)) < len(spans):
            raise re.error("it prefers an empty match")
        # Go ignores an empty match directly after another match.
        ignored = {(end, end) for start, end in spans if start < end}
        return re.sub(old[1:-1], lambda match: "" if match.span() in ignored else new, subject, flags=re.ASCII)
    except re.error as error:
        raise NotImplementedError(f"the regular expression is not supported: {error}") from error


def _lookup(members: Any, key: str, *default: Any) -> Any:
    if default[1:] or (key not in mapping(members) and not default):
        raise ValueError("expected at most 3 arguments" if default else f"the map has no key {key!r}")
    kind = common_type([members.element_type]) if isinstance(members, Map) else None
    return members.get(key, *(convert(value, kind) for value in default))


def _ordered(value: Any) -> Any:
    if isinstance(value, Set):
        raise ValueError("expected a list, got a set")
    return sequence(value)


def _merge(*maps: Any) -> Any:
    kinds = [kind for kind in type_of(list(maps)) if not isinstance(kind, Exception)]
    shapes = set(map(shape_of, kinds))
    if (any(map(is_null, maps)) and not shapes <= {None, dict, Map}) or (shapes == {dict} and all(map(is_null, maps))):
        raise NotImplementedError("null values of these types cannot be merged in a seed")
    result = {key: one for some in maps if not is_null(some) for key, one in mapping(some).items()}
    return like(maps, result) if maps and all(kind == kinds[0] for kind in kinds) else result


def _coalesce(*values: Any) -> Any:
    kinds = [type_of(one) for one in values if one is not None]
    kind = common_type(kinds)
    if any(isinstance(one, Set) for one in values):
        known(kind)
    if None in values and isinstance(kind, list | dict | tuple):
        # A literal null prevents the conversion of collections of one shape.
        if len(set(map(shape_of, kinds))) == 1:
            kind = None
        elif any(one and one != kind for one in kinds):
            raise NotImplementedError("null cannot be combined with collections of different types in a seed")
    return convert(_first(one for one in values if not is_null(one) and one != ""), kind)


def _coalescelist(*lists: Any) -> Any:
    given = [_ordered(one) for one in lists if not (is_null(one) and shape_of(type_of(one)) in (list, List))]
    return _first(filter(None, given))


def _first(values: Iterator[Any]) -> Any:
    for value in values:
        return value
    raise ValueError("every argument is null or empty")


def _flatten(values: list[Any]) -> list[Any]:
    return [inner for one in values for inner in (_flatten(one) if isinstance(known(one), list) else [one])]


def _range(*given: Decimal) -> Any:
    if (bounds := tuple(int(Decimal(text(one))) for one in given)) != given or 0 in given[2:] or given[3:]:
        raise NotImplementedError("expected at most 3 whole numbers, and a step other than 0")
    start, end = (0, *bounds) if len(bounds) == 1 else bounds[:2]
    numbers = range(start, end, bounds[2] if len(bounds) > 2 else 1 if start <= end else -1)
    if (end - start) * numbers.step < 0:
        raise ValueError("the step leads away from the end")
    if numbers[_RANGE_MAX:]:
        raise ValueError(f"a range can have at most {_RANGE_MAX} numbers")
    return convert(list(map(Decimal, numbers)), (List, Decimal))


def _slice(values: list[Any], start: int, end: int) -> Any:
    if not 0 <= start <= end <= len(values):
        raise ValueError(f"a list of {len(values)} values has no slice from {start} to {end}")
    return like([values], values[start:end])


def _combine(operation: Callable[..., set[str]], *lists: Any) -> Any:
    sets = [convert(values, (Set, None)) for values in lists]
    kind = common_type([values.type for values in sets if values or values.element_type]) or (Set, None)
    if any(is_null(one) for values in sets if values.type != kind for one in values):
        raise NotImplementedError("sets of different types that contain null cannot be combined in a seed")
    members = [{encoded(one): one for one in convert(values, kind)} for values in sets]
    kept = operation(*map(set, members))
    return convert([some[key] for some in members for key in kept & some.keys()], kind)


def _flags(values: list[Any]) -> Iterator[bool]:
    return (known(one) is True for one in convert(values, (List, bool)))


def _distinct(values: list[Any]) -> Any:
    converted = convert(values, (List, None))
    return List({encoded(one): one for one in converted}.values()).of(converted.type)


def _matches(values: list[Any], value: Any) -> Iterator[bool]:
    if is_null(value):
        raise NotImplementedError("searching for null is not supported in a seed")
    return (equal(one, value) for one in values)


def _index(values: list[Any], value: Any) -> Decimal:
    if True not in (matches := list(_matches(values, value))):
        raise ValueError("the list has no such value")
    return Decimal(matches.index(True))


def _length(value: Any) -> Decimal:
    return Decimal(
        len(_plain(value) if isinstance(value, str) else value if isinstance(value, dict) else sequence(value))
    )


def _one(values: list[Any]) -> Any:
    if len(values) > 1:
        raise ValueError(f"expected at most one element, got {len(values)}")
    return values[0] if values else Null().of(values.element_type) if isinstance(values, Typed) else None


def _to(kind: Any) -> tuple[str, Callable[..., Any]]:
    return "a", partial(convert, kind=kind)


_strings: Final = partial(convert, kind=(List, str))
_CONVERSIONS: Final[dict[str, Callable[[Any], Any]]] = {
    "s": text,
    "n": number,
    "i": whole,
    "p": _plain,
    "l": sequence,
    "o": _ordered,
    "a": known,
    # An argument that may be Unknown, because it may not be needed.
    "u": lambda value: value,
}
# Maps a name to its signature and implementation. The signature has one key of _CONVERSIONS for each parameter. A final
# * lets the last parameter be omitted or repeated.
FUNCTIONS: Final[dict[str, tuple[str, Callable[..., Any]]]] = {
    "alltrue": ("l", lambda values: all(_flags(values))),
    "anytrue": ("l", lambda values: any(_flags(values))),
    "base64encode": ("s", lambda value: b64encode(value.encode()).decode()),
    "ceil": ("n", lambda value: Decimal(ceil(value))),
    "coalesce": ("u*", _coalesce),
    "coalescelist": ("a*", _coalescelist),
    "compact": (
        "l",
        lambda values: _strings([text(one) for one in _strings(values) if not is_null(one) and one != ""]),
    ),
    "concat": ("oo*", lambda *lists: like(lists, [one for values in lists for one in values])),
    "contains": ("la", lambda values, value: any(_matches(values, value))),
    "distinct": ("l", _distinct),
    "element": ("oi", lambda values, at: values[at % len(values) if values else 0]),
    "endswith": ("ss", str.endswith),
    "flatten": ("l", _flatten),
    "floor": ("n", lambda value: Decimal(floor(value))),
    "format": ("sa*", _format),
    "index": ("oa", _index),
    "join": ("sll*", lambda separator, *lists: join(separator, [one for values in lists for one in _strings(values)])),
    "jsondecode": ("s", decoded),
    "jsonencode": (
        "a",
        lambda value: re.sub("[<>&\u2028\u2029]", lambda sign: f"\\u{ord(sign[0]):04x}", encoded(value)),
    ),
    "keys": ("a", lambda members: like([members], list(mapping(members)), str)),
    "length": ("a", _length),
    "lookup": ("asu*", _lookup),
    "lower": ("p", str.lower),
    "max": ("nn*", lambda *values: max(values)),
    "md5": ("s", lambda value: hashlib.md5(value.encode(), usedforsecurity=False).hexdigest()),
    "merge": ("a*", _merge),
    "min": ("nn*", lambda *values: min(values)),
    "nonsensitive": ("a", known),
    "one": ("l", _one),
    "range": ("nn*", _range),
    "replace": ("sss", _replace),
    "sensitive": ("a", known),
    "setintersection": ("ll*", partial(_combine, set.intersection)),
    "setsubtract": ("ll", partial(_combine, set.difference)),
    "setunion": ("ll*", partial(_combine, set.union)),
    "sha256": ("s", lambda value: hashlib.sha256(value.encode()).hexdigest()),
    "slice": ("oii", _slice),
    "sort": ("l", lambda values: _strings(sorted(map(text, _strings(values))))),
    "split": ("ss", lambda separator, value: _strings(value.split(separator) if separator else list(value))),
    "startswith": ("ss", str.startswith),
    "strcontains": ("ss", str.__contains__),
    "substr": (
        "pii",
        lambda value, start, length: value[start:][: None if length < 0 or start < 0 == length else length],
    ),
    "title": ("p", lambda value: re.sub(r"(?<![^\0-/:-@\[-^`{-\x7f\s])[^ß]", lambda first: first[0].upper(), value)),
    "tobool": _to(bool),
    "tolist": _to((List, None)),
    "tomap": _to((Map, None)),
    "tonumber": _to(Decimal),
    "toset": _to((Set, None)),
    "tostring": _to(str),
    "trim": ("ss", str.strip),
    "trimprefix": ("ss", str.removeprefix),
    "trimspace": ("s", lambda value: value.strip(_SPACE)),
    "trimsuffix": ("ss", str.removesuffix),
    "upper": ("p", lambda value: "ß".join(map(str.upper, value.split("ß")))),
    "values": ("a", lambda members: like([members], list(mapping(members).values()))),
    "zipmap": ("lo", lambda keys, values: like([values], dict(zip(map(text, _strings(keys)), values, strict=True)))),
}


def call(name: str, arguments: list[Any]) -> Any:
    """Convert the arguments, and call the function `name` of FUNCTIONS."""
    kinds, function = FUNCTIONS[name]
    if kinds[-1] == "*":
        kinds = kinds[:-2].ljust(len(arguments), kinds[-2])
    if len(kinds) != len(arguments):
        raise ValueError(f"expected {len(kinds)} arguments, got {len(arguments)}")
    return known(function(*(_CONVERSIONS[kind](one) for kind, one in zip(kinds, arguments, strict=True))))
