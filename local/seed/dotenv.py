"""The syntax of .env files, and which of them each version of the Serverless Framework reads. Pure."""

import re
from collections.abc import Callable
from typing import Final

from local.seed.nodes import Node

# A value may be in single quotes, double quotes or backticks, and can then span lines.
_ASSIGNMENT: Final = re.compile(
    r"""^[ \t]*(?:export[ \t]+)?([\w.-]+)(?:[ \t]*=|:[ \t])[ \t]*
    (?:(['"`])((?:\\\2|(?!\2)[\s\S])*)\2(?=[ \t]*(?:[#]|$))|([^#\n]*))""",
    re.MULTILINE | re.VERBOSE,
)


def parse_dotenv(text: str) -> dict[str, str]:
    return {name: quoted or bare.strip() for name, _, quoted, bare in _ASSIGNMENT.findall(text.replace("\r", "\n"))}


def dotenv_orders(version: int | None, use_dotenv: Node, stage: str, exists: Callable[[str], bool]) -> list[list[str]]:
    """Return the files that are searched for a variable, as one list for each release that the service may use.

    The first list is the one to assume.
    """
    both = [f".env.{stage}", ".env"]
    if use_dotenv.value is None:
        old, new = [], both
    elif use_dotenv.value in ("false", False):
        # Only the later releases of version 4 respect this.
        return [[], both] if version in (None, 4) else [[]]
    else:
        paths = use_dotenv.elements() if isinstance(use_dotenv.value, list) else [use_dotenv]
        names = [path.text() for path in paths if path.text() != "true"]
        old = both[:1] if exists(both[0]) else both
        new = both + [file for name in names for file in (name, *(f"{name}/{one}" for one in both))]
    if version is None:
        return [new, old] if old else [old, new]
    return [new if version >= 4 else old]
