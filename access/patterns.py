"""The values of a policy that can contain wildcards and variables.

Invariant: matching never retries an earlier `*`, so no pattern takes exponential time. The value of a variable is
always literal.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Final, Literal

from access.keys import check_key

# Returns the values of a lower-case condition key, or nothing if the request does not have the key.
Lookup = Callable[[str], tuple[str, ...]]
Syntax = Literal["exact", "ignore_case", "wildcards", "arn"]

_EXPANSIONS_CACHED_MAX: Final = 1024
_ARN_FIELDS: Final = 6
_VARIABLE: Final = re.compile(r"\$\{\s*([^{},'\s][^{},']*)(?:,\s*'([^']*)'\s*)?\}")
_ESCAPES: Final = ("*", "?", "$")
_OTHER_PARTITION: Final = re.compile(r"^arn:aws-[a-z*?-]*:")


@dataclass(frozen=True, slots=True)
class _Variable:
    key: str
    default: str | None


# Alternating text and variables. In the text, `*` and `?` may be wildcards.
_Template = tuple[str | _Variable, ...]


class Patterns:
    """A list of values from a policy. A text matches the list if it matches any of them.

    The constructor raises ValueError for a malformed or unknown variable.
    """

    def __init__(self, values: Sequence[str], syntax: Syntax, *, has_variables: bool = False) -> None:
        self._syntax: Syntax = syntax
        self._literals: set[str] = set()
        self._expressions: list[re.Pattern[str]] = []
        self._templates: list[_Template] = []
        self._matches_all = syntax in ("wildcards", "arn") and "*" in values
        for value in map(in_own_partition, values) if syntax == "arn" else values:
            if has_variables and "${" in value:
                self._templates.append(_parse_template(value))
            elif syntax == "ignore_case":
                self._literals.add(value.lower())
            elif syntax == "exact" or ("*" not in value and "?" not in value):
                self._literals.add(value)
            else:
                self._expressions.append(_compile((value,), syntax == "arn"))
        parts = (part for template in self._templates for part in template)
        self.keys = frozenset(part.key for part in parts if isinstance(part, _Variable) and part.key not in _ESCAPES)

    def matches(self, text: str, lookup: Lookup) -> bool:
        """Whether `text` matches any value. A value with an unset variable that has no default never matches."""
        if self._syntax == "arn":
            text = in_own_partition(text)
        if self._matches_all or (text.lower() if self._syntax == "ignore_case" else text) in self._literals:
            return True
        for expression in self._expressions:
            if expression.fullmatch(text):
                return True
        for template in self._templates:
            pieces = _expand(template, lookup)
            if pieces is not None and self._matches_pieces(pieces, text):
                return True
        return False

    def has_unset_variable(self, lookup: Lookup) -> bool:
        return any(_expand(template, lookup) is None for template in self._templates)

    def _matches_pieces(self, pieces: tuple[str, ...], text: str) -> bool:
        if self._syntax == "exact":
            return "".join(pieces) == text
        if self._syntax == "ignore_case":
            return "".join(pieces).lower() == text.lower()
        # Avoid compiling a pattern whose variable values are already longer than the text.
        if sum(map(len, pieces[1::2])) > len(text):
            return False
        return _compile(pieces, self._syntax == "arn").fullmatch(text) is not None


def in_own_partition(arn: str) -> str:
    """Rewrite a partition such as `aws-cn` to `aws`. Routers accept ARNs of every partition, so policies must too."""
    return _OTHER_PARTITION.sub("arn:aws:", arn) if arn.startswith("arn:aws-") else arn


def no_keys(_key: str) -> tuple[str, ...]:
    """A lookup of condition keys that finds nothing, for matching patterns that have no policy variables."""
    return ()


def _parse_template(value: str) -> _Template:
    parts: list[str | _Variable] = []
    position = 0
    while (start := value.find("${", position)) >= 0:
        found = _VARIABLE.match(value, start)
        if found is None:
            raise ValueError("a variable must look like ${KEY} or ${KEY, 'default'}; write ${$} for a dollar sign")
        key = found[1].strip().lower()
        if key not in _ESCAPES:
            if ":" not in key:
                raise ValueError("a variable must name a condition key, as in ${aws:username}")
            check_key(key)
        parts += [value[position:start], _Variable(key, found[2])]
        position = found.end()
    return (*parts, value[position:])


def _expand(template: _Template, lookup: Lookup) -> tuple[str, ...] | None:
    pieces = []
    for part in template:
        if isinstance(part, str):
            pieces.append(part)
            continue
        values = (part.key,) if part.key in _ESCAPES else lookup(part.key)
        # A key with several values cannot be a variable.
        value = values[0] if len(values) == 1 else part.default
        if value is None:
            return None
        pieces.append(value)
    return tuple(pieces)


@lru_cache(maxsize=_EXPANSIONS_CACHED_MAX)
def _compile(pieces: tuple[str, ...], is_arn: bool) -> re.Pattern[str]:
    """Compile a pattern. Pieces at even positions can contain wildcards, and the others are literal."""
    fields: list[list[str]] = [[]]
    for number, piece in enumerate(pieces):
        for character in piece:
            if is_arn and character == ":" and len(fields) < _ARN_FIELDS:
                fields.append([])
            else:
                fields[-1].append(character if number % 2 == 0 and character in "*?" else re.escape(character))
    # In an ARN, only a wildcard in the last field matches a colon.
    expressions = [*(_expression(field, "[^:]") for field in fields[:-1]), _expression(fields[-1], ".")]
    return re.compile(":".join(expressions), re.DOTALL)


def _expression(atoms: list[str], any_character: str) -> str:
    runs: list[list[str]] = [[]]
    for atom in atoms:
        if atom == "*":
            runs.append([])
        else:
            runs[-1].append(any_character if atom == "?" else atom)
    first, *rest = ("".join(run) for run in runs)
    if not rest:
        return first
    # The earliest match of each run between two stars is as good as any, so an atomic group commits to it.
    middle = "".join(f"(?>{any_character}*?{run})" for run in rest[:-1] if run)
    return f"{first}{middle}{any_character}*{rest[-1]}"
