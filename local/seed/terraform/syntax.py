"""Parses HCL into blocks and expressions with their line numbers. No other module imports the parser. Pure."""

import re
from dataclasses import dataclass
from functools import cached_property
from itertools import count
from typing import Final

import tree_sitter
import tree_sitter_hcl

from local.base.errors import CommandError
from local.seed.nodes import recast, refusal

_LANGUAGE: Final = tree_sitter.Language(tree_sitter_hcl.language())
_BLOCK_DEPTH_MAX: Final = 30
_BEFORE_EXPONENT: Final = re.compile(rb"(?<![\w.])[0-9]++(?=[eE][-+]?[0-9])")


class Unknown(CommandError):
    """Raised for a value that cannot be determined. In a collection, it is stored as the element and raised on use."""


class Invalid(CommandError):
    """An expression that Terraform would also reject. `try` and `can` catch only these errors."""


@dataclass(frozen=True)
class Part:
    """A node of the syntax tree."""

    node: tree_sitter.Node
    file: str
    source: bytes

    @cached_property
    def kind(self) -> str:
        """The name of the node's grammar rule, or the text of a token."""
        return self.node.type

    @cached_property
    def text(self) -> str:
        return self.source[self.node.start_byte : self.node.end_byte].decode().strip()

    @cached_property
    def parts(self) -> list[Part]:
        """The node's children, without comments."""
        return [Part(child, self.file, self.source) for child in self.node.children if child.type != "comment"]

    @cached_property
    def line(self) -> int:
        """The line on which the node starts, counted from 1."""
        return self.source.rstrip().count(b"\n", 0, self.node.start_byte) + 1

    def each(self, *kinds: str) -> list[Part]:
        """Return the children whose kind is among `kinds`."""
        return [part for part in self.parts if part.kind in kinds]

    def error[Error: CommandError](self, kind: type[Error], reason: str, hint: str = "") -> Error:
        """Return an error of the class `kind` with this node's file and line."""
        return recast(refusal(f"{self.file}:{self.line}", reason, hint), kind)


@dataclass(frozen=True, slots=True)
class Block:
    """A block or a whole file. `words` are the block's type and labels."""

    part: Part
    words: tuple[str, ...]
    arguments: dict[str, Part]
    blocks: list[Block]

    def literal(self, name: str) -> str:
        """Return the source text of an argument without its quotes, or "" if the argument is missing."""
        return self.arguments[name].text.strip('"') if name in self.arguments else ""


def parse(text: str, file: str) -> Block:
    """Parse an HCL file. Raises Unknown for a syntax error."""
    source = text.replace("\r\n", "\n").replace("\r", "\n").encode(errors="replace") + b"\n"
    if (tree := _tree(source)).has_error and _BEFORE_EXPONENT.search(source):
        source = _with_fractions(source)
        tree = _tree(source)
    root = part = Part(tree, file, source)
    if not root.node.has_error and not root.each("object"):
        return _block(root, 0)
    while inner := [one for one in part.parts if one.node.has_error]:
        part = inner[0]
    # The parser's error node includes the valid blocks before the error, so skip them.
    part = next((one for one in part.parts if one.kind not in ("body", "block", "attribute")), part)
    line = source.split(b"\n")[part.line - 1].decode().strip()[:60]
    raise part.error(Unknown, f"invalid Terraform syntax in or after {line!r}", "run `terraform validate` for details")


def _tree(source: bytes) -> tree_sitter.Node:
    return tree_sitter.Parser(_LANGUAGE).parse(source).root_node


def _with_fractions(source: bytes) -> bytes:
    """Rewrite numbers such as 1e6, which the parser rejects, as 1.0e6. Strings are unchanged."""
    trial, shifts = _tree(_BEFORE_EXPONENT.sub(rb"\g<0>.0", source)), count(0, len(".0"))

    def corrected(digits: re.Match[bytes]) -> bytes:
        start = digits.start() + next(shifts)
        node = trial.named_descendant_for_byte_range(start, start + 1)
        return digits[0] + b".0" if node and node.type == "numeric_lit" else digits[0]

    return _BEFORE_EXPONENT.sub(corrected, source)


def _block(part: Part, depth: int) -> Block:
    if depth > _BLOCK_DEPTH_MAX:
        raise part.error(Unknown, f"blocks can be nested at most {_BLOCK_DEPTH_MAX} deep")
    block = Block(part, tuple(word.text.strip('"') for word in part.each("identifier", "string_lit")), {}, [])
    for member in (member for body in part.each("body") for member in body.parts):
        if member.kind == "block":
            block.blocks.append(_block(member, depth + 1))
        elif (name := member.parts[0].text) in block.arguments:
            raise member.error(Unknown, f"{name} is already set on line {block.arguments[name].line}")
        else:
            block.arguments[name] = member.parts[-1]
    return block
