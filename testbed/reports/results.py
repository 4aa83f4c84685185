"""Reading a saved result again.

Called by testbed.load.result and chaos.result, whose files they are. Invariant: a file of another version, or of
another kind, is refused instead of being misread.
"""

from __future__ import annotations

from pathlib import Path
from typing import Protocol, TypeVar

from pydantic import TypeAdapter, ValidationError

from runtime import texts


class ResultUnreadable(ValueError):
    """A result file that is none, or of another version."""


class Versioned(Protocol):
    """A result that says how it was written."""

    @property
    def format(self) -> int:
        """The version of its file."""
        ...


Result = TypeVar("Result", bound=Versioned)


def read_result(path: Path, adapter: TypeAdapter[Result], source: str, version: int) -> Result:
    """The result saved in `path`; `source` says of what, in words. Raises ResultUnreadable, or OSError."""
    try:
        result = adapter.validate_json(texts.read(path))
    except texts.TextDecodeError as error:
        raise ResultUnreadable(f"{path} is not the result of {source}: {error}") from error
    except ValidationError as error:
        first = error.errors(include_url=False)[0]
        where = f"{'.'.join(map(str, first['loc']))}: " if first["loc"] else ""
        raise ResultUnreadable(f"{path} is not the result of {source}: {where}{first['msg']}") from error
    if result.format != version:
        raise ResultUnreadable(f"{path} has format {result.format}; expected format {version}")
    return result
