"""Wraps each value of a seed file with its position, so that errors can name the file and line. Pure."""

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any, Final

from local.base.errors import EXIT_USAGE, CommandError
from runtime.texts import printable
from services.imports.entries import Entry, excerpt
from topology.settings import yaml_lines
from topology.settings.yaml_lines import Flawed, Path, Problem, render_path

# A nested intrinsic function takes two levels of depth. Both limits also stop aliases that expand endlessly.
YAML_DEPTH_MAX: Final = 100
YAML_VALUES_MAX: Final = 200_000
_MERGE_KEY: Final = "<<"
_SURROGATE: Final = re.compile(r"[\ud800-\udfff]")
_REPLACEMENT: Final = "\ufffd"
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f]")
_EMPTY_LAST_DOCUMENT: Final = re.compile(r"^---\s*\Z", re.MULTILINE)
_JSON_TOKEN: Final = re.compile(r'("(?:[^"\\]++|\\.)*+")(\s*:)?|[\[\]{},]')

# Returns whether a record may contain invalid values, which are then reported only if they are used.
Tolerates = Callable[[dict[str, Any]], bool]


def refusal(where: str, reason: str, hint: str = "") -> CommandError:
    """Return the error for an invalid seed. `where` is a file name, usually with `:line`."""
    hint = hint or "fix the seed, then run the command again"
    return CommandError(printable(f"{where}: {excerpt(reason)}"), hint=hint, exit_code=EXIT_USAGE)


def recast[Error: CommandError](error: CommandError, kind: type[Error]) -> Error:
    """Return a copy of `error` as an instance of `kind`."""
    return kind(str(error), hint=error.hint, exit_code=error.exit_code)


def strings_in(value: Any) -> set[str]:
    """Return all keys and strings nested in `value`. Unlike `str(value)`, this does not copy aliased strings."""
    found, pending = set(), [value]
    while pending:
        one = pending.pop()
        if isinstance(one, str):
            found.add(one)
        elif isinstance(one, dict):
            pending += [*one, *one.values()]
        elif isinstance(one, list | tuple | Flawed):
            pending += one.values if isinstance(one, Flawed) else one
    return found


class Number(str):
    """A JSON number, kept as its source text."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Node:
    """A value and its path in a document. The value of a missing member is None."""

    value: Any
    file: str
    # May be slow, so it is called only for definitions and errors.
    line_of: Callable[[Path], int]
    path: Path = ()

    @property
    def where(self) -> str:
        """The value's position as `file:line`."""
        return f"{self.file}:{self.line_of(self.path)}"

    def refuse(self, reason: str, hint: str = "") -> CommandError:
        """Return a CommandError that names this value's file, line and path."""
        return refusal(self.where, f"{render_path(self.path)}: {reason}" if self.path else reason, hint)

    def checked(self) -> Node:
        """Return this node, or raise CommandError if its value is Flawed."""
        if isinstance(self.value, Flawed):
            problem = self.value.problem
            raise replace(self, line_of=lambda path: problem.line or self.line_of(path)).refuse(problem.reason)
        return self

    def holding(self, value: Any) -> Node:
        """Return a node with another value at the same position."""
        return replace(self, value=value)

    def __getitem__(self, name: str) -> Node:
        return Node(self._mapping().get(name), self.file, self.line_of, (*self.path, name))

    def members(self) -> dict[str, Node]:
        """Return the members of an object, or {} if the value is missing."""
        return {name: self[name] for name in self._mapping()}

    def elements(self) -> list[Node]:
        """Return the elements of a list, or [] if the value is missing."""
        if not isinstance(self.checked().value, list | None):
            raise self.refuse("expected a list")
        return [Node(one, self.file, self.line_of, (*self.path, at)) for at, one in enumerate(self.value or ())]

    def text(self) -> str:
        """Return a string, number or boolean as text. Raises CommandError for any other or a missing value."""
        if isinstance(self.value, bool):
            return str(self.value).lower()
        if not isinstance(self.checked().value, str):
            raise self.refuse("a value is required" if self.value is None else "expected a string")
        if _SURROGATE.search(self.value):
            raise self.refuse("the string has an unpaired surrogate")
        return str(self.value)

    def flag(self) -> bool:
        """Return a boolean, which may be written as a string. A missing value is False."""
        word = "false" if self.value is None else self.text().lower()
        if word not in ("true", "yes", "on", "false", "no", "off"):
            raise self.refuse(f"expected true or false, got {self.value!r}")
        return word in ("true", "yes", "on")

    def _mapping(self) -> dict[str, Any]:
        if not isinstance(self.checked().value, dict | None):
            raise self.refuse("expected an object with named members")
        return self.value or {}


def yaml_node(data: bytes, file: str, tolerates: Tolerates | None = None) -> Node:
    """Parse YAML, keeping scalars as strings and expanding short tags such as `!Ref`. Raises CommandError."""
    document = first = _parsed(data)
    damage = None
    if first.problems and first.value is None:
        # Retry without unreadable characters, which may be only in a comment or a description.
        text = _CONTROL.sub(_REPLACEMENT, data.decode("utf-8-sig", "replace"))
        document, damage = _parsed(_EMPTY_LAST_DOCUMENT.sub("", text)), Flawed(first.problems[0])
    value = _merged(document.value, damage)
    if first.problems and not (tolerates and isinstance(value, dict) and tolerates(value)):
        problem = first.problems[0]
        raise Node(None, file, lambda _: problem.line, problem.path).refuse(problem.reason)
    return Node(value, file, document.line_of)


def _parsed(source: str | bytes) -> yaml_lines.Document:
    return yaml_lines.parse(
        source, as_text=True, values_max=YAML_VALUES_MAX, depth_max=YAML_DEPTH_MAX, tag_key=_function_name
    )


def _function_name(tag: str) -> str:
    return tag if tag in ("Ref", "Condition") else f"Fn::{tag}"


def _merged(value: Any, damage: Flawed | None) -> Any:
    """Return `value` with tuples converted to lists and YAML merge keys applied.

    If `damage` is given, it replaces each string that contains U+FFFD, the mark of a character that failed to decode.
    """
    if damage and isinstance(value, str) and _REPLACEMENT in value:
        return damage
    if isinstance(value, tuple):
        return [_merged(one, damage) for one in value]
    if not isinstance(value, dict):
        return value
    members = {name: _merged(one, damage) for name, one in value.items()}
    bases = members.get(_MERGE_KEY)
    bases = bases if isinstance(bases, list) else [bases]
    if all(isinstance(base, dict) for base in bases):
        members.pop(_MERGE_KEY)
        for base in bases:
            members = base | members
    return members


class JsonNodes:
    """Turns the records of one JSON file into nodes. The records must have been parsed with `decoder`."""

    def __init__(self, file: str) -> None:
        self._file = file
        self._has_duplicate = False
        self.decoder = json.JSONDecoder(
            object_pairs_hook=self._object, parse_int=Number, parse_float=Number, parse_constant=Number
        )

    def _object(self, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        members = dict(pairs)
        if len(members) < len(pairs):
            self._has_duplicate = True
            written: dict[str, list[Any]] = {}
            for name, value in pairs:
                written.setdefault(name, []).append(value)
            problem = Problem(0, (), "duplicate key")
            members |= {name: Flawed(problem, tuple(values)) for name, values in written.items() if len(values) > 1}
        return members

    def node(self, entry: Entry, tolerates: Tolerates | None = None) -> Node:
        """Wrap a record in a Node. Raises CommandError for a duplicate key, unless `tolerates` accepts it."""

        def line_at(offset: int) -> int:
            return entry.place.after(entry.text[:offset]).line

        def line_of(path: Path) -> int:
            # A missing member has the line of its nearest ancestor.
            nearest = 0
            for found, offset in _json_places(entry.text) if path else ():
                if found == path[: len(found)]:
                    nearest = offset
                    if found == path:
                        break
            return line_at(nearest)

        if self._has_duplicate and not (tolerates and tolerates(entry.members)):
            seen: dict[Path, int] = {}
            for path, offset in _json_places(entry.text):
                if seen.setdefault(path, offset) != offset:
                    reason = f"{render_path(path)}: duplicate key, first defined on line {line_at(seen[path])}"
                    raise refusal(f"{self._file}:{line_at(offset)}", reason)
        return Node(entry.members, self._file, line_of)


def _json_places(text: str) -> Iterator[tuple[Path, int]]:
    """Yield the path and offset of each object member in valid JSON, and of each object or list inside a list."""
    path: list[str | int] = []
    for token in _JSON_TOKEN.finditer(text):
        position = path[-1] if path else ""
        if token[2]:
            path[-1] = json.loads(token[1])
            yield tuple(path), token.start()
        elif token[0] in ("{", "["):
            if isinstance(position, int):
                yield tuple(path), token.start()
            path.append("" if token[0] == "{" else 0)
        elif token[0] in ("}", "]"):
            path.pop()
        elif token[0] == "," and isinstance(position, int):
            path[-1] = position + 1
