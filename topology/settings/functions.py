"""The sections of cluster.yaml for the targets of change delivery: functions, failure destinations and Kinesis.

Invariant: code and addresses come from the settings or the data directory, never from a request.
"""

import re
from collections.abc import Callable
from typing import Annotated, Final, Self
from urllib.parse import urlsplit

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    model_validator,
)
from pydantic_core import PydanticCustomError

from topology.settings.values import Section, SparseSection

# These names become part of file names.
NAME: Final = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]{0,255}")
_FUNCTION_NAME_CHARACTERS_MAX: Final = 64
_ROLE: Final = re.compile(r"[A-Za-z0-9_+=,.@-]{0,64}")
# Matches a module path, separated by `.` or `/`, followed by the function's name.
_LAMBDA_HANDLER: Final = re.compile(r"([\w-]+(?:[./][\w-]+)*)[.:](\w+)")


def is_url(text: str) -> bool:
    """Whether the text is an HTTP or HTTPS URL without a user name."""
    if not re.fullmatch(r"https?://[!-~]+", text):
        return False
    try:
        parts = urlsplit(text)
        return bool((parts.hostname or "").encode("idna")) and parts.port != 0 and parts.username is None
    except ValueError:
        return False


def is_path(text: str) -> bool:
    """Whether the text could be the path of a file or directory."""
    return bool(text) and text.isprintable() and "://" not in text


def handler_in(target: str) -> tuple[str, str]:
    """Split `app/h.py:handler` or `app.h.handler` into file or module, and function. Returns ("", "") if invalid."""
    file, _, handler = target.rpartition(":")
    if is_path(file) and file.endswith(".py"):
        return (file, handler) if handler.isidentifier() else ("", "")
    parts = _LAMBDA_HANDLER.fullmatch(target)
    if parts is None or target.endswith(".py") or not parts[2].isidentifier():
        return "", ""
    return parts[1].replace("/", "."), parts[2]


def _is_function(text: str) -> bool:
    return is_url(text) or all(handler_in(text))


def _is_function_name(text: str) -> bool:
    return len(text) <= _FUNCTION_NAME_CHARACTERS_MAX and NAME.fullmatch(text) is not None


def _variables(given: object) -> dict[str, str]:
    """Validate environment variables. Integers become text, but other YAML types have no unique spelling and fail."""
    if not isinstance(given, dict):
        raise PydanticCustomError("variables", "must be a mapping of variable names to text")
    for name, value in given.items():
        if not (isinstance(name, str) and name.isascii() and name.isidentifier()):
            raise PydanticCustomError("variables", "{name} is not a valid variable name", {"name": repr(name)})
        if type(value) not in (str, int) or "\0" in str(value):
            raise PydanticCustomError("variables", "the value of {name} must be text in quotes", {"name": name})
    return {name: str(value) for name, value in given.items()}


def must_be(accepts: Callable[[str], object], what: str) -> AfterValidator:
    """Return a validator that fails with "must be <what>" unless `accepts` returns a true value."""

    def check(text: str) -> str:
        if not accepts(text):
            raise PydanticCustomError("text_form", "must be {what}", {"what": what})
        return text

    return AfterValidator(check)


_NAME_CHARACTERS: Final = "letters, digits, _ . and -, and must not begin with a dot"
OptionalPath = Annotated[str, must_be(lambda text: not text or is_path(text), "a path")]
Credential = Annotated[str, must_be(re.compile(r"[!-~]+").fullmatch, "ASCII without spaces")]
Endpoint = Annotated[str, must_be(lambda text: not text or is_url(text), "a URL")]


class FunctionSettings(SparseSection):
    """Maps a Lambda function name to the Python handler or URL that implements it."""

    name: Annotated[str, must_be(_is_function_name, f"1 to {_FUNCTION_NAME_CHARACTERS_MAX} {_NAME_CHARACTERS}")]
    target: Annotated[str, must_be(_is_function, "file.py:handler, module.handler or a URL")]
    timeout_ms: Annotated[int, Field(ge=1, le=900_000)] = 30_000
    concurrency: Annotated[int, Field(ge=0, le=64)] = 0
    root: OptionalPath = ""
    python: OptionalPath = ""
    env: Annotated[dict[str, str], BeforeValidator(_variables)] = Field(default={}, repr=False)
    # A role of the access file. Without an access file it has no effect.
    role: Annotated[str, must_be(_ROLE.fullmatch, "the name of a role")] = ""

    @model_validator(mode="after")
    def _only_python_has_a_process(self) -> Self:
        if is_url(self.target) and (self.root or self.python or self.env):
            raise PydanticCustomError("url_function", "root, python and env apply to Python functions, not to a URL")
        if is_url(self.target) and self.role:
            raise PydanticCustomError("url_function", "role applies to Python functions, not to a URL")
        if self.role and "AWS_ACCESS_KEY_ID" in self.env:
            raise PydanticCustomError("two_identities", "give either a role or AWS_ACCESS_KEY_ID in env, not both")
        return self

    omitted_keys = ("root", "python", "env", "role")


class DestinationSettings(Section):
    """Maps the name of a queue, topic or bucket that is used as a failure destination to a directory or URL."""

    name: Annotated[str, must_be(NAME.fullmatch, f"1 to 256 {_NAME_CHARACTERS}")]
    target: Annotated[str, must_be(lambda text: is_url(text) or is_path(text), "a directory or a URL")]


class KinesisSettings(Section):
    """The Kinesis endpoint that streaming destinations write to."""

    endpoint: Endpoint = ""
    access_key_id: Credential = "local"
    secret_access_key: Credential = Field(default="local", repr=False)
    # The stored settings of earlier releases have this key.
    record_bytes_max: int | None = Field(default=None, exclude=True)
