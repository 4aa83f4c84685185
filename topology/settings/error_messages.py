"""Turns pydantic's validation errors into messages for the author of a settings file."""

import re
from collections.abc import Sequence
from typing import Any, get_args

from pydantic_core import ErrorDetails

from runtime.spelling import expected_one_of


def model_error_reason(model: type, details: ErrorDetails) -> str:
    """Like `reason_of`, but also describes a key that `model` does not have or requires."""
    if details["type"] == "extra_forbidden":
        return _unknown_key(model, details["loc"])
    return "required key is missing" if details["type"] == "missing" else reason_of(details)


def _unknown_key(model: Any, path: Sequence[str | int]) -> str:
    """Describe the unknown key at `path` in a pydantic model, with the nearest valid key and all others."""
    for part in path[:-1]:
        field = getattr(model, "model_fields", {}).get(part)
        model = field.annotation if field else model
        # The section may be optional, or the element of a list or mapping.
        model = next((inner for inner in get_args(model) if hasattr(inner, "model_fields")), model)
    keys = [field.alias or name for name, field in getattr(model, "model_fields", {}).items()]
    return "unknown key" + expected_one_of(str(path[-1]), keys)


def reason_of(details: ErrorDetails) -> str:
    kind, given = details["type"], details["input"]
    limits = details.get("ctx", {})
    if given is None:
        return "value is missing"
    if kind == "string_pattern_mismatch" and (name := _NAME_PATTERN.fullmatch(limits["pattern"])):
        begin = int(name["begin"] is not None)
        length = f"{begin + int(name['least'])} to {begin + int(name['most'])}"
        rule = f"must be {length} characters of a-z, 0-9 and -" + begin * ", and must not begin with -"
        return f"{given!r} {rule}"
    if kind == "literal_error":
        return f"{given!r} is not one of: {limits['expected']}"
    if kind == "too_short":
        return "must have at least one entry"
    if kind == "string_pattern_mismatch" and details["loc"][-1] == "data":
        return f"{given!r} is not a valid directory path"
    if kind in _MESSAGES:
        shown = repr(given) if isinstance(given, str | int | float | bool) else f"a {_YAML_NAMES.get(type(given), '?')}"
        return f"{_MESSAGES[kind].format(**limits)}, not {shown}"
    return details["msg"]


# Matches the regular expressions that validate names in cluster.yaml, workloads and chaos scenarios.
_NAME_PATTERN = re.compile(r"\^(?P<begin>\[a-z0-9\])?\[a-z0-9-\]\{(?P<least>\d+),(?P<most>\d+)\}\$")
_MESSAGES = {
    "int_type": "must be a whole number",
    "float_type": "must be a number",
    "bool_type": "must be true or false",
    "bool_or_auto_type": "must be auto, true or false",
    "string_type": "must be text",
    "tuple_type": "must be a list",
    "model_type": "must be a mapping of keys to values",
    "greater_than_equal": "must be at least {ge}",
    "less_than_equal": "must be at most {le}",
    "string_pattern_mismatch": "must be a host name or an address",
    "too_long": "must have at most {max_length} entries",
}
_YAML_NAMES: dict[type, str] = {dict: "mapping", tuple: "list"}
