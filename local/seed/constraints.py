"""Checks a given value against the constraints of a CloudFormation parameter. Pure."""

import re
import warnings
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from local.seed.nodes import Node

_NUMBER: Final = re.compile(r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)")
# Detects a pattern with a repeated group, whose matching time can be exponential in the value's length.
_REPEATED_GROUP: Final = re.compile(r"\)[*+{]")
_BACKTRACKED_MAX: Final = 16
_HINT: Final = "pass another value with --seed-parameter"


def check_value(value: str, parameter: Node, expanded: Callable[[Node], Node]) -> None:
    """Raise CommandError if CloudFormation would reject `value` for the parameter, or as an element of its list."""
    is_number = parameter["Type"].value in ("Number", "List<Number>")
    if is_number and not _NUMBER.fullmatch(value):
        raise parameter["Type"].refuse(f"expected a number, got {value!r}", _HINT)
    allowed = expanded(parameter["AllowedValues"])
    if (choices := [expanded(one).text() for one in allowed.elements()]) and value not in choices:
        raise allowed.refuse(f"expected one of {', '.join(choices)}, got {value!r}", _HINT)
    pattern = expanded(parameter["AllowedPattern"])
    if pattern.value is not None and (len(value) <= _BACKTRACKED_MAX or not _REPEATED_GROUP.search(pattern.text())):
        # A Java pattern that Python cannot compile is not checked.
        with suppress(re.error, OverflowError, RecursionError, Warning), warnings.catch_warnings(action="error"):
            if not re.fullmatch(pattern.text(), value):
                raise pattern.refuse(f"{value!r} does not match {pattern.value}", _HINT)
    measure, name = (float(value), "Value") if is_number else (len(value), "Length")
    for bound, sign in (("Min", -1), ("Max", 1)):
        limit = expanded(parameter[bound + name])
        if _NUMBER.fullmatch(str(limit.value)) and sign * (measure - float(limit.value)) > 0:
            raise limit.refuse(f"{value!r} is outside the limit of {limit.value}", _HINT)
