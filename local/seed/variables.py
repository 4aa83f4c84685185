"""Expands the `${source:address, fallback}` variables of the Serverless Framework, one value at a time. Blocking.

No code is run. A value that must come from AWS, a plugin or a script is refused, even if it has a fallback.
"""

import re
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import Final

from dynamo.arns import own_account
from local.seed.dotenv import dotenv_orders
from local.seed.inputs import Inputs, parameter_hint
from local.seed.intrinsics import TEXT_CHARACTERS_MAX, Effort, Unresolved, joined, unresolved
from local.seed.nodes import Node, strings_in
from local.seed.references import ReferencedFiles
from topology.settings.yaml_lines import Unquoted

DEFAULT_STAGE: Final = "dev"
# CloudFormation's ${Name} and ${AWS::Region} are not variables.
_START: Final = re.compile(r"(?<!\\)\$\{(?=\s*(?:[a-z][\w.-]*(?:\(|:(?!:))|\$\{))")
_TOKEN: Final = re.compile(r"""(?<=[{(,:])\s*(?:'[^']*'|"[^"]*")|[{}(),]""")
_LITERAL: Final = re.compile(r"""'.*'|".*"|(?P<bare>-?[0-9.]+|true|false)""", re.DOTALL)
_SOURCE: Final = re.compile(r"([\w.-]+)(?:\((.*?)\))?\s*(?::(.*))?", re.DOTALL)
_NUMBER: Final = re.compile(r"[-+]?(?:(0x[0-9a-fA-F]+|0o[0-7]+|0b[01]+)|(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?)")
# Version 3 resolves these sources only after it has filled in the provider's defaults.
_LATE_SOURCE: Final = re.compile(r"param:|opt:(?!stage$|region$)")


class Variables:
    """The variables of one service. Every method raises CommandError."""

    def __init__(self, service: Node, inputs: Inputs, *, reads_dotenv: bool = True) -> None:
        self._service = service
        self._inputs = inputs
        self._files = ReferencedFiles(Path(service.file).parent, inputs)
        self._reads_dotenv = reads_dotenv
        self._unset: set[str] = set()
        self._version = _major_version(str(service["frameworkVersion"].value))
        self._effort = Effort()
        self._values: dict[tuple[object, ...], Node] = {}

    def expanded(self, node: Node) -> Node:
        """Expand the variables in the node, but not in its members or elements. The result may be in another file."""
        if isinstance(node.value, dict) and any(isinstance(name, Unquoted) for name in node.value):
            return node.holding({_respelled(node.holding(name)).value: one for name, one in node.value.items()})
        if not (isinstance(node.value, str) and _START.search(node.value)):
            return _respelled(node.checked())
        if (key := (node.file, node.path, node.value)) not in self._values:
            self._values[key] = self._effort.nested(node, self._interpolated)
        return self._values[key]

    def at(self, node: Node, *names: str) -> Node:
        """Return the nested value at the path `names`, without expanding its siblings."""
        node = self.expanded(node)
        for name in names:
            if isinstance(node.value, list) and name in map(str, range(len(node.value))):
                node = self.expanded(node.elements()[int(name)])
            elif _is_javascript_property(node.value, name):
                raise unresolved(node, f"a variable reads the JavaScript property {name!r} of this value")
            else:
                node = self.expanded(node[name]) if isinstance(node.value, dict) else node.holding(None)
        return node

    def stack_name(self) -> str:
        """The name that the framework gives the service's stack."""
        name = self.at(self._service, "provider", "stackName")
        return f"{self._name()}-{self.stage()}" if name.value is None else name.text()

    def _name(self) -> str:
        name = self.at(self._service, "service")
        return (self.at(name, "name") if isinstance(name.value, dict) else name).text()

    def stage(self) -> str:
        """The stage that is being seeded."""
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
        for position, choice in enumerate(choices, 1):
            if choice == "null":
                return node.holding(None)
            if literal := _LITERAL.fullmatch(choice):
                return self.expanded(node.holding(Unquoted(choice) if literal["bare"] else choice[1:-1]))
            expanded = self.expanded(node.holding(choice))
            if choice.startswith("${"):
                return expanded
            if not (parts := _SOURCE.fullmatch(expanded.text())) or parts.lastindex == 1:
                raise node.refuse(f"{choice!r} is not a variable", "put a literal fallback in quotes")
            is_last = position == len(choices)
            value = self._read(node, parts, is_last)
            sees_defaults = self._version == 1 or any(map(_LATE_SOURCE.match, choices[:position]))
            if value.value is None and (is_last or sees_defaults):
                value = self._assumed(node, parts[0])
            if value.value is not None:
                return value
            source, argument, address = _fields(parts)
            is_missing = source == "file" and not self._files.exists(argument)
            reasons.append(f"the file {argument} does not exist" if is_missing else f"${{{parts[0]}}} has no value")
            hints += [parameter_hint(address)] if source in ("opt", "env", "param") else []
        raise unresolved(node, ", and ".join(reasons), hints[0] if hints else "define the value, or add a fallback")

    def _read(self, node: Node, parts: re.Match[str], is_last: bool) -> Node:
        variable, (source, argument, address) = parts[0], _fields(parts)
        names = address.split(".") if address else []
        if source == "self":
            return node.holding(self._name()) if names == ["service"] else self.at(self._service, *names)
        if source == "file":
            return self.at(self._files.read(node, argument), *names)
        if source == "strToBool":
            return node.holding(argument == "1" or (argument != "0" and node.holding(argument).flag()))
        if known := {"sls:stage": self.stage, "aws:region": self._region, "aws:accountId": own_account}.get(variable):
            return node.holding(known())
        given = self._inputs.parameter(address if source in ("opt", "env", "param") else variable)
        if given is not None or source == "opt":
            return node.holding(given)
        if source == "env":
            return node.holding(self._environment(node, address, is_last))
        if source == "param":
            return self._stage_parameter(address)
        raise unresolved(node, f"cannot resolve ${{{variable}}} without deploying", parameter_hint(variable))

    def _assumed(self, node: Node, variable: str) -> Node:
        """Return the default that versions 1 and 2 give a setting. Later versions mostly leave it unset."""
        defaults = {"provider.stage": self.stage, "provider.region": self._region, "service.name": self._name}
        if not (default := defaults.get(setting := variable.removeprefix("self:").strip())):
            return node.holding(None)
        if self._version not in (1, 2):
            self._inputs.warn(f"{self._service.file}: {setting} is not set, so {default()!r} is assumed")
        return node.holding(default())

    def _stage_parameter(self, name: str) -> Node:
        for stage in (self.stage(), "default"):
            old, new = ("params", stage, name), ("stages", stage, "params", name)
            for path in (old,) if self._version == 3 else (old, new):
                if (value := self.at(self._service, *path)).value is not None:
                    return value
        return value

    def _environment(self, node: Node, name: str, is_last: bool) -> str | None:
        if (value := self._inputs.variable(name)) is not None:
            return value
        if not self._reads_dotenv:
            self._unset.add(name)
            return None
        if self._inputs.is_upload and self._dotenvs[0]:
            self._inputs.warn(f"{node.where}: .env files are not uploaded; if one sets {name}, give it as a parameter")
        values = [next((file[name] for file in files if name in file), None) for files in self._dotenvs]
        # Without a fallback, the service can be deployed only by a version that finds a value.
        value, *others = [one for one in values if one is not None or not is_last] or [None]
        if set(others) - {value}:
            self._inputs.warn(
                f"{node.where}: only some versions of Serverless read {name} from the .env file, and it is "
                f"{'ignored' if value is None else 'used'} here; set frameworkVersion, or {parameter_hint(name)}"
            )
        if value and "$" in value:
            raise unresolved(node, f"the .env file defines {name} in terms of another variable", parameter_hint(name))
        return value

    @cached_property
    def _dotenvs(self) -> list[list[dict[str, str]]]:
        """The variables in each file of `dotenv_orders`."""
        # The settings that select the .env files must be determined without reading any.
        early = Variables(self._service, self._inputs, reads_dotenv=False)
        try:
            stage = early.stage()
        except Unresolved:
            stage = DEFAULT_STAGE
        orders = dotenv_orders(self._version, early.at(self._service, "useDotenv"), stage, self._files.exists)
        # Later versions resolve variables before they load plugins.
        if self._version in (None, 1, 2) and "serverless-dotenv-plugin" in strings_in(self._service["plugins"].value):
            orders = [[f".env.{stage}", ".env"]]
            self._inputs.warn(f"serverless-dotenv-plugin is not run; .env.{stage} and .env are read instead")
        dotenvs = [list(map(self._files.dotenv, files)) for files in orders]
        for name in sorted(early._unset & {name for file in dotenvs[0] for name in file}):
            reason = f"{name} is taken from a .env file, but Serverless selects the stage before it reads those"
            self._inputs.warn(f"{self._service.file}: {reason}; {parameter_hint(name)}")
        return dotenvs


def _major_version(allowed: str) -> int | None:
    """Return the newest major version that a range such as `^3.38` allows, or None if it may be either 3 or 4."""
    if below := re.search(r"<\s*([234])(?:\.0)*$", allowed):
        return int(below[1]) - 1
    majors = {int(one) for one in re.findall(r"(?<![\d.])\d\b", allowed)} | ({4} if ">" in allowed else set())
    return max(majors) if len({major >= 4 for major in majors}) == 1 else None


def _is_javascript_property(value: object, name: str) -> bool:
    """Whether `name` is the length of a list or string, or an index into a string."""
    if name == "length":
        return isinstance(value, list | str)
    return isinstance(value, str) and name.isdecimal()


def _respelled(node: Node) -> Node:
    """Spell an unquoted number or date as JavaScript does: `1.10` becomes `1.1`, and `007` becomes `7`."""
    if not isinstance(node.value, Unquoted):
        return node
    if re.fullmatch(r"\d{4}-\d\d-\d\d", text := node.text()):
        return node.holding(f"{text}T00:00:00.000Z")
    if not (match := _NUMBER.fullmatch(text)):
        return node
    number = int(text, 0) if match[1] else float(text)
    if number and not 1e-4 <= abs(number) < 2**53:
        raise unresolved(node, f"Serverless reads {text} as a number, and may change its digits", "put it in quotes")
    return node.holding(str(number or 0).removesuffix(".0"))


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
