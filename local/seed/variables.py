"""Expands the `${source:address, fallback}` variables of the Serverless Framework, one value at a time. Blocking.

No code is run. A value that must come from AWS, a plugin or a script is refused, even if it has a fallback.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import Final

from dynamo.arns import own_account
from local.seed.inputs import Inputs, parameter_hint
from local.seed.intrinsics import TEXT_CHARACTERS_MAX, Effort, Unresolved, joined, unresolved
from local.seed.nodes import Node, strings_in
from local.seed.references import ReferencedFiles

DEFAULT_STAGE: Final = "dev"
# CloudFormation's ${Name} and ${AWS::Region} are not variables.
_START: Final = re.compile(r"(?<!\\)\$\{(?=\s*(?:[a-z][\w.-]*(?:\(|:(?!:))|\$\{))")
_TOKEN: Final = re.compile(r"""(?<=[{(,:])\s*(?:'[^']*'|"[^"]*")|[{}(),]""")
_LITERAL: Final = re.compile(r"""'(.*)'|"(.*)"|(-?[0-9.]+|true|false)""", re.DOTALL)
_SOURCE: Final = re.compile(r"([\w.-]+)(?:\((.*?)\))?\s*(?::(.*))?", re.DOTALL)


class Variables:
    """The variables of one service. Every method raises CommandError."""

    def __init__(self, service: Node, inputs: Inputs, *, reads_dotenv: bool = True) -> None:
        self._service = service
        self._inputs = inputs
        self._files = ReferencedFiles(Path(service.file).parent, inputs)
        has_plugin = "serverless-dotenv-plugin" in strings_in(service["plugins"].value)
        self._uses_dotenv = reads_dotenv and (has_plugin or service["useDotenv"].value in ("true", "True", True))
        self._effort = Effort()
        self._values: dict[tuple[object, ...], Node] = {}

    def expanded(self, node: Node) -> Node:
        """Expand the variables in the node, but not in its members or elements. The result may be in another file."""
        if not (isinstance(node.value, str) and _START.search(node.value)):
            return node.checked()
        if (key := (node.file, node.path, node.value)) not in self._values:
            self._values[key] = self._effort.nested(node, self._interpolated)
        return self._values[key]

    def at(self, node: Node, *names: str) -> Node:
        """Return the nested value at the path `names`, without expanding its siblings."""
        node = self.expanded(node)
        for name in names:
            if isinstance(node.value, list) and name in map(str, range(len(node.value))):
                node = self.expanded(node.elements()[int(name)])
            else:
                node = self.expanded(node[name]) if isinstance(node.value, dict) else node.holding(None)
        return node

    def stack_name(self) -> str:
        """The name that the framework gives the service's stack."""
        name = self.at(self._service, "provider", "stackName")
        return f"{self._own(['service']).text()}-{self._stage()}" if name.value is None else name.text()

    def _stage(self) -> str:
        return self._inputs.parameter("stage") or self._provided("stage", lambda: DEFAULT_STAGE)

    def _region(self) -> str:
        return self._inputs.parameter("region") or self._provided("region", self._inputs.region)

    def _provided(self, name: str, default: Callable[[], str]) -> str:
        setting = self.at(self._service, "provider", name)
        return default() if setting.value is None else setting.text()

    def _interpolated(self, node: Node) -> Node:
        text, parts, position = node.text().strip(), [], 0
        if len(text) > TEXT_CHARACTERS_MAX:
            raise node.refuse(f"a value with variables can have at most {TEXT_CHARACTERS_MAX} characters")
        while start := _START.search(text, position):
            choices, end = _choices(node, text, start.end())
            value = self._first(node, choices)
            if (start.start(), end) == (0, len(text)):
                return value
            if not isinstance(value.value, str | bool):
                raise node.refuse(f"{text[start.start() : end]} is part of a string, but its value is not a string")
            parts += [text[position : start.start()], value.text()]
            position = end
        return node.holding(joined(node, "", [*parts, text[position:]]))

    def _first(self, node: Node, choices: list[str]) -> Node:
        """Evaluate a variable's source and fallbacks in order, and return the first value found."""
        reasons, hints = [], []
        for choice in choices:
            if choice == "null":
                return node.holding(None)
            if literal := _LITERAL.fullmatch(choice):
                return self.expanded(node.holding(literal[literal.lastindex or 0]))
            expanded = self.expanded(node.holding(choice))
            if choice.startswith("${"):
                return expanded
            if not (parts := _SOURCE.fullmatch(expanded.text())) or parts.lastindex == 1:
                raise node.refuse(f"{choice!r} is not a variable", "put a literal fallback in quotes")
            value = self._read(node, parts)
            if value.value is not None:
                return value
            source, argument, address = _fields(parts)
            is_missing = source == "file" and not self._files.exists(argument)
            reasons.append(f"the file {argument} does not exist" if is_missing else f"${{{parts[0]}}} has no value")
            hints += [parameter_hint(address)] if source in ("opt", "env", "param") else []
        raise unresolved(node, ", and ".join(reasons), hints[0] if hints else "define the value, or add a fallback")

    def _read(self, node: Node, parts: re.Match[str]) -> Node:
        variable, (source, argument, address) = parts[0], _fields(parts)
        names = address.split(".") if address else []
        if source == "self":
            return self._own(names)
        if source == "file":
            return self.at(self._files.read(node, argument), *names)
        if source == "strToBool":
            return node.holding(argument == "1" or (argument != "0" and node.holding(argument).flag()))
        if known := {"sls:stage": self._stage, "aws:region": self._region, "aws:accountId": own_account}.get(variable):
            return node.holding(known())
        given = self._inputs.parameter(address if source in ("opt", "env", "param") else variable)
        if given is not None or source == "opt":
            return node.holding(given)
        if source == "env":
            return node.holding(self._environment(node, address))
        if source == "param":
            return self._stage_parameter(address)
        raise unresolved(node, f"cannot resolve ${{{variable}}} without deploying", parameter_hint(variable))

    def _own(self, names: list[str]) -> Node:
        if names in (["service"], ["service", "name"]):
            name = self.at(self._service, "service")
            return self.at(name, "name") if isinstance(name.value, dict) else name
        value = self.at(self._service, *names)
        if value.value is None and names in (["provider", "stage"], ["provider", "region"]):
            return value.holding(self._stage() if names[1] == "stage" else self._region())
        return value

    def _stage_parameter(self, name: str) -> Node:
        for stage in (self._stage(), "default"):
            for path in (("params", stage, name), ("stages", stage, "params", name)):
                if (value := self.at(self._service, *path)).value is not None:
                    return value
        return value

    def _environment(self, node: Node, name: str) -> str | None:
        if (value := self._inputs.variable(name)) is not None or not self._uses_dotenv:
            return value
        if self._inputs.is_upload:
            self._inputs.warn(f"{node.where}: .env files are not uploaded; if one sets {name}, give it as a parameter")
        return self._dotenv.get(name)

    @cached_property
    def _dotenv(self) -> dict[str, str]:
        try:
            # The stage selects the .env file, so it must be determined without reading any .env file.
            stage = Variables(self._service, self._inputs, reads_dotenv=False)._stage()
        except Unresolved:
            stage = DEFAULT_STAGE
        return self._files.dotenv(".env") | self._files.dotenv(f".env.{stage}")


def _fields(parts: re.Match[str]) -> list[str]:
    """Return a variable's source, its argument in parentheses, and its address after the colon."""
    return [part.strip().strip("'\"") for part in parts.groups("")]


def _choices(node: Node, text: str, start: int) -> tuple[list[str], int]:
    """Split the variable whose content begins at `start` at its commas. Also returns the position after it."""
    choices, depth = [], 0
    for token in _TOKEN.finditer(text, start):
        if depth == 0 and token[0] in (",", "}"):
            choices.append(text[start : token.start()].strip())
            start = token.end()
            if token[0] == "}":
                return choices, start
        depth += (token[0] in ("{", "(")) - (token[0] in ("}", ")"))
    raise node.refuse(f"a variable in {text!r} has no closing brace")
