"""Parses YAML into plain values and records the line of every key, for error messages.

Invariants: tags never construct Python objects. A duplicate key is reported instead of overwriting the first.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import yaml

from runtime import texts

Path = tuple[str | int, ...]

# A settings file is three levels deep. The limit stops a recursive alias (`a: &x [*x]`) before the stack does.
DEPTH_MAX = 12
# An alias can repeat a subtree; without a limit a few lines of nested aliases expand to billions of values.
VALUES_MAX = 20_000
# YAML 1.1 reads `0100` as octal and `1:30` as base 60, and many locales write a thousand as `1.000`.
_AMBIGUOUS = re.compile(r"[+-]?(0[0-9_]+|[0-9_]+:.*|[1-9][0-9]{0,2}\.000)")
# An AWS account id with a leading zero is text, although YAML may read it as an octal number.
_ACCOUNT_ID = re.compile(r"0[0-9]{11}")
_INVISIBLE = re.compile(r"[\u00a0\u2000-\u200f\u202f\u2060\u3000\ufeff]")


@dataclass(frozen=True, slots=True)
class Problem:
    """An error in a settings file, with its line (counted from 1) and the path of its key."""

    line: int
    path: Path
    reason: str

    def render(self, source: str) -> str:
        """Format the problem as `cluster.yaml:12: nodes[0].port: reason`."""
        where = render_path(self.path)
        return f"{source}:{self.line}: {where}: {self.reason}" if where else f"{source}:{self.line}: {self.reason}"


@dataclass(frozen=True, slots=True)
class Flawed:
    """A placeholder for an invalid value in a template. The problem is reported only if the value is used."""

    problem: Problem
    # The values that the file gave for the key.
    values: tuple[Any, ...] = ()


class InvalidFile(ValueError):
    """A YAML file that was rejected. The message has one line per problem, as `Problem.render` formats it."""

    def __init__(self, source: str, problems: list[Problem]) -> None:
        self.problems = tuple(sorted(problems, key=lambda problem: problem.line))
        super().__init__("\n".join(problem.render(source) for problem in self.problems))


@dataclass(slots=True)
class Document:
    """A parsed file: its value, the line of every path in it, and any errors in the YAML itself."""

    value: Any = None
    lines: dict[Path, int] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)

    def line_of(self, path: Path) -> int:
        """Return the line of `path` or, for a missing key, that of its nearest ancestor in the file."""
        while path:
            if path in self.lines:
                return self.lines[path]
            path = path[:-1]
        return self.lines.get((), 1)


def render_path(path: Path) -> str:
    """Format `("nodes", 0, "port")` as `nodes[0].port`."""
    text = ""
    for step in path:
        if isinstance(step, int):
            text += f"[{step}]"
        else:
            text += f".{step}" if text else step
    return text


class Unquoted(str):
    """A template's scalar that starts like a number and has no quotes, so other tools may change its spelling."""

    __slots__ = ()


def _is_unquoted(node: yaml.Node) -> bool:
    return getattr(node, "style", None) is None and bool(re.match(r"[-+.]*[0-9]", node.value))


def parse(
    source: str | bytes,
    *,
    as_text: bool = False,
    values_max: int = VALUES_MAX,
    depth_max: int = DEPTH_MAX,
    tag_key: Callable[[str], str] | None = None,
) -> Document:
    """Parse one YAML document. Errors are returned in `Document.problems`, never raised.

    With `as_text`, every scalar but null keeps its spelling: `2012-10-17`, `no` and `007` are strings. With `tag_key`
    as well, the text is read as a CloudFormation template: `!Name value` becomes `{tag_key("Name"): value}`, `True` and
    `False` are spelled in lower case, and the value of a duplicate or invalid key is `Flawed`.
    """
    document = Document()
    text = ""
    try:
        text = texts.decode(source) if isinstance(source, bytes) else source
        # Compose the node graph, because safe_load would discard the line numbers. SafeLoader still types the scalars.
        loader = _Loader(text, values_max)
        try:
            root = loader.get_single_node()
            if root is not None:
                _Reader(loader, document, as_text, values_max, depth_max, tag_key).read(root, ())
        finally:
            loader.dispose()
    except texts.TextDecodeError as error:
        document.problems.append(Problem(error.line, (), error.reason))
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = mark.line + 1 if mark is not None else 1
        reason = f"{error.problem or error.context}{_invisible_character_hint(text, line)}"
        document.problems.append(Problem(line, (), f"not valid YAML: {reason}"))
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        reason = f"not valid YAML: the control character U+{ord(text[error.position]):04X} is not allowed"
        document.problems.append(Problem(line, (), reason))
    except yaml.YAMLError as error:
        document.problems.append(Problem(1, (), f"not valid YAML: {' '.join(str(error).split())}"))
    except RecursionError:
        document.problems.append(Problem(1, (), "not valid YAML: nested too deeply"))
    return document


def _invisible_character_hint(text: str, line: int) -> str:
    """Return a hint about the first invisible character up to `line`, or "". Pasted examples often contain them."""
    for number, one in enumerate(text.splitlines()[:line], start=1):
        for character in _INVISIBLE.findall(one.partition("#")[0]):
            return f"; line {number} has the invisible character U+{ord(character):04X}; delete it or use a space"
    return ""


def _join_surrogates(text: str) -> str:
    """JSON escapes a character above U+FFFF as two surrogates, which PyYAML leaves apart."""
    return text if text.isascii() else text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


class _Loader(yaml.SafeLoader):
    """A SafeLoader that follows YAML more closely than PyYAML does, for example by allowing tabs between values."""

    def __init__(self, text: str, values_max: int) -> None:
        super().__init__(text)
        self._values_max = values_max
        self._values = 0

    def fetch_more_tokens(self) -> None:
        try:
            super().fetch_more_tokens()
        except ValueError, OverflowError:
            # PyYAML converts the digits of "\UFFFFFFFF" and of a %YAML directive without checking them.
            raise yaml.MarkedYAMLError(
                problem="an escape or number is out of range", problem_mark=self.get_mark()
            ) from None

    def compose_node(self, parent: yaml.Node | None, index: yaml.Node | int | None) -> yaml.Node:
        event = self.peek_event()  # type: ignore[no-untyped-call]
        # PyYAML is slow, so stop at the limit instead of parsing the rest. Keys have no index.
        self._values += index is not None
        if self._values > self._values_max:
            problem = f"the file has more than {self._values_max:,} values"
            raise yaml.MarkedYAMLError(problem=problem, problem_mark=event.start_mark)
        # YAML allows an anchor to be defined again, but PyYAML does not.
        if not self.check_event(yaml.AliasEvent):
            self.anchors.pop(event.anchor, None)
        return super().compose_node(parent, index)

    def scan_to_next_token(self) -> None:
        super().scan_to_next_token()
        while self.peek() == "\t":
            mark = self.get_mark()
            is_indentation = not self.flow_level and not self.buffer[self.pointer - self.column : self.pointer].strip()
            while self.peek() in " \t":
                self.forward()
            if is_indentation and self.peek() not in "#\r\n\0":
                raise yaml.MarkedYAMLError(problem="the line is indented with a tab; use spaces", problem_mark=mark)
            super().scan_to_next_token()


class _Reader:
    def __init__(
        self,
        loader: yaml.SafeLoader,
        document: Document,
        as_text: bool,
        values_max: int,
        depth_max: int,
        tag_key: Callable[[str], str] | None,
    ) -> None:
        self._depth_max = depth_max
        self._tag_key = tag_key
        self._loader = loader
        self._as_text = as_text
        self._values_max = values_max
        self._document = document
        self._values = 0

    def read(self, node: yaml.Node, path: Path) -> None:
        self._document.lines[()] = node.start_mark.line + 1
        self._document.value = self._value(node, path)

    def _value(self, node: yaml.Node, path: Path) -> Any:
        self._values += 1
        if len(path) > self._depth_max or self._values > self._values_max:
            raise yaml.MarkedYAMLError(problem="nested too deeply or too large", problem_mark=node.start_mark)
        if self._tag_key and node.tag.startswith("!"):
            key = self._tag_key(node.tag[1:])
            return {key: self._untagged(node, (*path, key))}
        return self._untagged(node, path)

    def _untagged(self, node: yaml.Node, path: Path) -> Any:
        if isinstance(node, yaml.MappingNode):
            return self._mapping(node, path)
        if isinstance(node, yaml.SequenceNode):
            return self._sequence(node, path)
        return self._text(node, path) if self._as_text else self._scalar(node, path)

    def _mapping(self, node: yaml.MappingNode, path: Path) -> dict[str, Any]:
        values: dict[str, Any] = {}
        for key_node, value_node in node.value:
            line = key_node.start_mark.line + 1
            if not isinstance(key_node, yaml.ScalarNode):
                self._document.problems.append(Problem(line, path, "a key must be plain text"))
                if self._tag_key:
                    self._document.lines[(*path, "?")] = line
                    values["?"] = Flawed(self._document.problems[-1], (self._value(value_node, (*path, "?")),))
                continue
            key = _join_surrogates(key_node.value)
            if self._tag_key and _is_unquoted(key_node):
                key = Unquoted(key)
            here = (*path, key)
            if key in values:
                first = self._document.lines[here]
                self._document.problems.append(Problem(line, here, f"duplicate key, first defined on line {first}"))
                if self._tag_key:
                    earlier = values[key].values if isinstance(values[key], Flawed) else (values[key],)
                    values[key] = Flawed(self._document.problems[-1], (*earlier, self._value(value_node, here)))
                continue
            self._document.lines[here] = line
            values[key] = self._value(value_node, here)
        return values

    def _sequence(self, node: yaml.SequenceNode, path: Path) -> tuple[Any, ...]:
        values = []
        for number, element in enumerate(node.value):
            here = (*path, number)
            self._document.lines[here] = element.start_mark.line + 1
            values.append(self._value(element, here))
        return tuple(values)

    def _text(self, node: yaml.Node, path: Path) -> str | None:
        line = node.start_mark.line + 1
        if self._tag_key:
            if node.tag.endswith(":bool") and node.value.lower() in ("true", "false"):
                return str(node.value.lower())
            if _is_unquoted(node):
                return Unquoted(node.value)
        elif not node.tag.startswith("tag:yaml.org,2002:"):
            self._document.problems.append(Problem(line, path, "a value that starts with ! must be in quotes"))
        elif getattr(node, "style", None) is None and node.value.startswith(("//", "/*")):
            # In a JSON list, YAML would join such a comment with the next value.
            reason = "comments start with #; a value that starts with // or /* must be in quotes"
            self._document.problems.append(Problem(line, path, reason))
        return None if node.tag.endswith(":null") else _join_surrogates(node.value)

    def _scalar(self, node: yaml.Node, path: Path) -> Any:
        if _ACCOUNT_ID.fullmatch(node.value):
            return node.value
        line = node.start_mark.line + 1
        try:
            value = self._loader.construct_object(node)
        except (ValueError, OverflowError) as error:
            # Values such as `0b` or `2024-99-99` match the pattern of a YAML type but cannot be converted.
            self._document.problems.append(Problem(line, path, f"not a valid value: {error}"))
            return None
        if isinstance(value, int | float) and _AMBIGUOUS.fullmatch(node.value):
            reason = f"{node.value} is ambiguous (YAML reads it as {value:g}); use digits only, with no leading zero"
            self._document.problems.append(Problem(line, path, reason))
        return value
