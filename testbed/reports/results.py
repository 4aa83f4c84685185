"""Reads the saved results of load tests and chaos runs.

Invariant: a file of another version or kind is rejected instead of being misread.
"""

from pathlib import Path
from typing import Protocol

from pydantic import TypeAdapter, ValidationError

from runtime import texts
from runtime.files import read_limited

RESULT_BYTES_MAX = 256 << 20


class ResultUnreadable(ValueError):
    """A file is not a valid result, or has an unsupported format version."""


class Versioned(Protocol):
    @property
    def format(self) -> int: ...


def read_result[Result: Versioned](path: Path, adapter: TypeAdapter[Result], source: str, version: int) -> Result:
    """Read and validate a result file. Raises ResultUnreadable or OSError.

    `source` names the kind of run in error messages, such as "a load test".
    """
    try:
        result = adapter.validate_json(texts.decode(read_limited(path, RESULT_BYTES_MAX)))
    except texts.TextDecodeError as error:
        raise ResultUnreadable(f"{path} is not the result of {source}: {error}") from error
    except ValidationError as error:
        first = error.errors(include_url=False)[0]
        where = f"{'.'.join(map(str, first['loc']))}: " if first["loc"] else ""
        raise ResultUnreadable(f"{path} is not the result of {source}: {where}{first['msg']}") from error
    if result.format != version:
        raise ResultUnreadable(f"{path} has format {result.format}; expected format {version}")
    return result
