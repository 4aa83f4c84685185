"""Evaluates the parameters, conditions and intrinsic functions of a CloudFormation template. Pure.

Only what a table uses is evaluated. A value that is known only in a deployed stack is refused, never guessed.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final

from dynamo.arns import own_account
from local.errors import CommandError
from local.seed.nodes import Node
from runtime.spelling import did_you_mean

# As in `sam local`.
STACK_NAME: Final = "local"
# These limits stop conditions that refer to themselves, and functions that multiply their input.
DEPTH_MAX: Final = 60
STEPS_MAX: Final = 500_000
TEXT_CHARACTERS_MAX: Final = 1 << 14
_VARIABLE: Final = re.compile(r"\$\{([^}]*)\}")
_PSEUDO_PARAMETERS: Final = {
    "AWS::NoValue": None,
    "AWS::Partition": "aws",
    "AWS::StackName": STACK_NAME,
    "AWS::URLSuffix": "amazonaws.com",
}


class Unresolved(CommandError):
    """A value is known only when the stack is deployed."""


def _unresolved(
    node: Node, reason: str, hint: str = "use a literal value, or a parameter with a Default"
) -> Unresolved:
    error = node.refuse(reason, hint)
    return Unresolved(str(error), hint=error.hint, exit_code=error.exit_code)


def function_of(node: Node) -> str:
    """The name of the intrinsic function that a node calls; empty if it is an ordinary value."""
    names = list(node.value) if isinstance(node.value, dict) else []
    return names[0] if len(names) == 1 and (names[0] == "Ref" or names[0].startswith("Fn::")) else ""


class Evaluator:
    """Evaluates the nodes of one template. Every method raises CommandError."""

    def __init__(self, template: Node, region: Callable[[], str]) -> None:
        self._template = template
        self._region = region
        self._conditions: dict[str, bool] = {}
        self._depth = 0
        self._steps = 0
        self._functions: dict[str, Callable[[Node], Any]] = {
            "Ref": lambda name: self._reference(self._text(name), name),
            "Fn::FindInMap": self._find_in_map,
            "Fn::Join": self._join,
            "Fn::Select": self._select,
            "Fn::Split": self._split,
            "Fn::Sub": self._substitute,
        }

    def shallow(self, node: Node) -> Node:
        """The result of the function that the node calls, if any. Its members and elements are not evaluated."""
        while (name := function_of(node)) == "Fn::If":
            condition, when_true, when_false = _arguments(node[name], 3)
            node = when_true if self.condition(condition) else when_false
        if not name:
            return node
        if name not in self._functions:
            raise _unresolved(node, f"cannot resolve {name} without deploying the stack")
        return node.holding(self._nested(node[name], self._functions[name]))

    def resolved(self, node: Node) -> Node:
        """The node with every function evaluated, and without the members and elements that are AWS::NoValue."""
        return node.holding(self._nested(node, self._value))

    def condition(self, name: Node) -> bool:
        """The value of the condition with this name."""
        key, conditions = name.text(), self._template["Conditions"]
        if key not in self._conditions:
            if conditions[key].value is None:
                raise name.refuse(f"the condition {key!r} is not defined{did_you_mean(key, conditions.members())}")
            self._conditions[key] = self._nested(conditions[key], self._truth)
        return self._conditions[key]

    def _nested(self, node: Node, evaluate: Callable[[Node], Any]) -> Any:
        self._steps += 1
        if self._depth >= DEPTH_MAX or self._steps > STEPS_MAX:
            raise node.refuse("the value refers to itself, or is too complex")
        self._depth += 1
        try:
            value = evaluate(node)
        finally:
            self._depth -= 1
        if isinstance(value, str) and "{{resolve:" in value:
            raise _unresolved(node, f"cannot resolve the dynamic reference in {value!r}")
        return value

    def _value(self, node: Node) -> Any:
        node = self.shallow(node)
        if isinstance(node.value, dict):
            members = {name: self.resolved(member).value for name, member in node.members().items()}
            return {name: value for name, value in members.items() if value is not None}
        if isinstance(node.value, list):
            return [value for element in node.elements() if (value := self.resolved(element).value) is not None]
        return node.value

    def _text(self, node: Node) -> str:
        return self.resolved(node).text()

    def _truth(self, node: Node) -> bool:
        name = next(iter(node.value), "") if isinstance(node.value, dict) else ""
        if name == "Condition":
            return self.condition(node[name])
        if name == "Fn::Equals":
            left, right = map(self._text, _arguments(node[name], 2))
            return left == right
        if name == "Fn::Not":
            return not self._nested(_arguments(node[name], 1)[0], self._truth)
        if name in ("Fn::And", "Fn::Or"):
            operands = (self._nested(operand, self._truth) for operand in node[name].elements())
            return all(operands) if name == "Fn::And" else any(operands)
        return self.resolved(node).flag()

    def _reference(self, name: str, node: Node) -> Any:
        if name == "AWS::Region":
            return self._region()
        if name == "AWS::AccountId":
            return own_account()
        if name in _PSEUDO_PARAMETERS:
            return _PSEUDO_PARAMETERS[name]
        parameters = self._template["Parameters"]
        if parameters[name].value is None:
            if name.startswith("AWS::") or name.partition(".")[0] in self._template["Resources"].value:
                raise _unresolved(node, f"cannot resolve {name!r} without deploying the stack")
            raise _unresolved(node, f"the parameter {name!r} is not defined{did_you_mean(name, parameters.members())}")
        kind, default = str(parameters[name]["Type"].value), parameters[name]["Default"]
        if kind.startswith("AWS::SSM::Parameter::Value"):
            raise _unresolved(node, f"cannot resolve the parameter {name!r}, whose value is in Parameter Store")
        if default.value is None:
            raise _unresolved(node, f"the parameter {name!r} has no Default", "add a Default to the parameter")
        if kind == "CommaDelimitedList" or kind.startswith("List<"):
            return [part.strip() for part in default.text().split(",")]
        return default.text()

    def _substitute(self, node: Node) -> str:
        pattern, variables = _arguments(node, 2) if isinstance(node.value, list) else (node, node.holding({}))

        def value_of(name: str) -> str:
            if name.startswith("!"):
                return f"${{{name[1:]}}}"
            if name in variables.members():
                return self._text(variables[name])
            return node.holding(self._reference(name, node) if name != "AWS::NoValue" else "").text()

        parts = _VARIABLE.split(pattern.text())
        return _joined(node, "", [value_of(part.strip()) if at % 2 else part for at, part in enumerate(parts)])

    def _join(self, node: Node) -> str:
        separator, parts = _arguments(node, 2)
        return _joined(node, self._text(separator), [part.text() for part in self.resolved(parts).elements()])

    def _split(self, node: Node) -> list[str]:
        separator, text = map(self._text, _arguments(node, 2))
        if not separator:
            raise node.refuse("the delimiter is empty")
        return text.split(separator)

    def _select(self, node: Node) -> Any:
        position, choices = _arguments(node, 2)
        index, elements = self._text(position), self.shallow(choices).elements()
        if index not in map(str, range(len(elements))):
            raise node.refuse(f"a list of {len(elements)} values has no index {index!r}")
        return self.resolved(elements[int(index)]).value

    def _find_in_map(self, node: Node) -> Any:
        arguments = _arguments(node, 4 if len(node.elements()) > 3 else 3)
        keys = [self._text(key) for key in arguments[:3]]
        found = self._template["Mappings"][keys[0]][keys[1]][keys[2]]
        if found.value is None and len(arguments) == 3:
            raise _unresolved(node, f"Mappings has no value for {' / '.join(keys)}", "add the value to Mappings")
        return self.resolved(arguments[3]["DefaultValue"] if found.value is None else found).value


def _arguments(node: Node, count: int) -> list[Node]:
    if not isinstance(node.value, list) or len(node.value) != count:
        raise node.refuse(f"expected a list of length {count}")
    return node.elements()


def _joined(node: Node, separator: str, parts: list[str]) -> str:
    if sum(len(part) + len(separator) for part in parts) > TEXT_CHARACTERS_MAX:
        raise node.refuse(f"the result is longer than {TEXT_CHARACTERS_MAX} characters")
    return separator.join(parts)
