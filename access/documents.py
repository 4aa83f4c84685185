"""Reads the access file and policy files, which are YAML or JSON.

Invariant: no error message quotes a value from the file, because any value could be a misplaced secret.
"""

import re
from typing import Final

from runtime.files import FILE_BYTES_MAX
from topology.settings import yaml_lines
from topology.settings.yaml_lines import Document, InvalidFile, Problem

VALUES_MAX: Final = 100_000

_QUOTED: Final = re.compile(r"""'[^']*'|"[^"]*\"""")
_YAML_TOKEN: Final = re.compile(r"'([-,:?\[\]{}]|<(scalar|(block|stream|document)[a-z ]{4,15})>)'")
# Without a space after the colon, `secret:abc` is one key.
_KEY_WITH_SECRET: Final = re.compile(r"(secret)\s*[:= ].*", re.IGNORECASE | re.DOTALL)


def read_document(data: bytes, source: str) -> Document:
    """The file's content, with every scalar as a string or None. Raises InvalidFile."""
    if len(data) > FILE_BYTES_MAX:
        raise InvalidFile(source, [Problem(1, (), f"the file is larger than {FILE_BYTES_MAX} bytes")])
    document = yaml_lines.parse(data, as_text=True, values_max=VALUES_MAX)
    if document.problems:
        problems = [Problem(one.line, one.path, _safe_reason(one.reason)) for one in document.problems]
        raise invalid_file(source, problems)
    if document.value is None:
        raise InvalidFile(source, [Problem(1, (), "the file is empty")])
    return document


def invalid_file(source: str, problems: list[Problem]) -> InvalidFile:
    """Build the error for these problems, redacting any secret that was parsed as part of a key."""
    cleaned = []
    for problem in problems:
        path = tuple(_KEY_WITH_SECRET.sub(r"\1...", step) if isinstance(step, str) else step for step in problem.path)
        cleaned.append(Problem(problem.line, path, problem.reason))
    return InvalidFile(source, cleaned)


def _safe_reason(reason: str) -> str:
    if "expected alphabetic or numeric character" in reason:
        # YAML takes the bare star of `Resource: *` for the start of an alias.
        return "not valid YAML: put a value that starts with * or & in quotes"
    if "cannot start any token" in reason:
        return "not valid YAML: put a value that starts with `, @ or % in quotes, and remove any Markdown fence"
    return _QUOTED.sub(lambda quoted: quoted[0] if _YAML_TOKEN.fullmatch(quoted[0]) else "(not shown)", reason)
