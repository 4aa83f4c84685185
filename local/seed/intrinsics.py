"""Evaluates the parameters, conditions and intrinsic functions of a CloudFormation template. Pure.

Only what a table uses is evaluated. A value that is known only in a deployed stack is refused, never guessed.
"""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final

from dynamo.arns import own_account
from local.base.errors import CommandError
from local.seed.constraints import check_value
from local.seed.inputs import Inputs, parameter_hint
from local.seed.nodes import Node, recast
from runtime.spelling import did_you_mean

# The same default as in `sam local`.
STACK_NAME: Final = "local"
# These limits stop conditions that refer to themselves, and functions that multiply their input.
DEPTH_MAX: Final = 60
STEPS_MAX: Final = 500_000
TEXT_CHARACTERS_MAX: Final = 1 << 14
_VARIABLE: Final = re.compile(r"\$\{([^}]*)\}")
_DYNAMIC_REFERENCE: Final = re.compile(r"\{\{resolve:([^{}]*)\}\}")
_STACK_PARAMETER: Final = "AWS::StackName"
_PSEUDO_PARAMETERS: Final = {
    "AWS::NoValue": None,
    "AWS::Partition": "aws",
    "AWS::URLSuffix": "amazonaws.com",
}


class Unresolved(CommandError):
    """Raised for a value that is known only when the stack is deployed."""


def unresolved(node: Node, reason: str, hint: str = "use a literal value, or a parameter") -> Unresolved:
    """Return an Unresolved error at the node's file and line."""
    return recast(node.refuse(reason, hint), Unresolved)


def function_of(node: Node) -> str:
    """Return the name of the intrinsic function that a node calls, or "" for an ordinary value."""
    names = list(node.value) if isinstance(node.value, dict) else []
    return names[0] if len(names) == 1 and (names[0] == "Ref" or names[0].startswith("Fn::")) else ""


class Effort:
    """Bounds the depth and the number of steps of an evaluation."""

    def __init__(self) -> None:
        self._depth = 0
        self._steps = 0

    def nested[T](self, node: Node, evaluate: Callable[[Node], T]) -> T:
        """Run `evaluate` as one nested step. Raises CommandError if the depth or step limit is exceeded."""
        self._steps += 1
        if self._depth >= DEPTH_MAX or self._steps > STEPS_MAX:
            raise node.refuse("the value refers to itself, or is too complex")
        self._depth += 1
        try:
            return evaluate(node)
        finally:
            self._depth -= 1


class Evaluator:
    """Evaluates the nodes of one template. Every method raises CommandError."""

    def __init__(
        self,
        parts: Sequence[Node],
        inputs: Inputs,
        expanded: Callable[[Node], Node] = Node.checked,
        stack_name: Callable[[], str] = lambda: STACK_NAME,
    ) -> None:
        """The template is the union of `parts`. `expanded` is applied to each value before it is used."""
        self.region = inputs.region
        self.warn = inputs.warn
        self.expanded = expanded
        self._parts = parts
        self._inputs = inputs
        self._stack_name = stack_name
        # Set once the default stack name has been used, which may be why a lookup fails.
        self._stack_hint = ""
        self._conditions: dict[str, bool] = {}
        self._sections: dict[str, dict[str, Node]] = {}
        self._effort = Effort()
        inputs.declare((_STACK_PARAMETER, *self._names("Parameters")))
        self._functions: dict[str, Callable[[Node], Any]] = {
            "Ref": lambda name: self._reference(self._text(name), name),
            "Fn::FindInMap": self._find_in_map,
            "Fn::GetAtt": self._attribute,
            "Fn::ImportValue": self._import,
            "Fn::Join": self._join,
            "Fn::Select": self._select,
            "Fn::Split": self._split,
            "Fn::Sub": self._substitute,
        }

    def entry(self, section: str, name: str) -> Node:
        """Return a member of a top-level section such as Conditions. A missing member has the value None."""
        for part in reversed(self._parts):
            if (found := self.expanded(self.expanded(part[section])[name])).value is not None:
                break
        return found

    def _names(self, section: str) -> dict[str, Node]:
        if section not in self._sections:
            self._sections[section] = {}
            for part in self._parts:
                with suppress(CommandError):
                    self._sections[section] |= self.expanded(part[section]).members()
        return self._sections[section]

    def shallow(self, node: Node) -> Node:
        """Evaluate the node's own function call, if any, but not the members or elements of the result."""
        while (name := function_of(node := self.expanded(node))) == "Fn::If":
            condition, when_true, when_false = self._arguments(node[name], 3)
            node = when_true if self.condition(condition) else when_false
        if not name:
            return node
        if name not in self._functions:
            raise unresolved(node, f"cannot resolve {name} without deploying the stack")
        return node.holding(self._nested(node[name], self._functions[name]))

    def resolved(self, node: Node) -> Node:
        """Evaluate all functions in the node, and drop the members and elements that are AWS::NoValue."""
        return node.holding(self._nested(node, self._value))

    def condition(self, name: Node) -> bool:
        key = self.expanded(name).text()
        if key not in self._conditions:
            if (condition := self.entry("Conditions", key)).value is None:
                raise name.refuse(f"the condition {key!r} is not defined{did_you_mean(key, self._names('Conditions'))}")
            self._conditions[key] = self._nested(condition, self._truth)
        return self._conditions[key]

    def _nested(self, node: Node, evaluate: Callable[[Node], Any]) -> Any:
        def given(reference: re.Match[str]) -> str:
            return self._given(reference[1], node, f"cannot resolve the dynamic reference {reference[0]}")

        value = self._effort.nested(self.expanded(node), evaluate)
        return _DYNAMIC_REFERENCE.sub(given, value) if isinstance(value, str) and "{{resolve:" in value else value

    def _given(self, name: str, node: Node, reason: str) -> str:
        if (value := self._inputs.parameter(name)) is None:
            raise unresolved(node, reason, parameter_hint(name))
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
            left, right = map(self._text, self._arguments(node[name], 2))
            return left == right
        if name == "Fn::Not":
            return not self._nested(self._arguments(node[name], 1)[0], self._truth)
        if name in ("Fn::And", "Fn::Or"):
            operands = (self._nested(operand, self._truth) for operand in node[name].elements())
            return all(operands) if name == "Fn::And" else any(operands)
        return self.resolved(node).flag()

    def _reference(self, name: str, node: Node) -> Any:
        if name == "AWS::Region":
            return self.region()
        if name == "AWS::AccountId":
            return own_account()
        if name in _PSEUDO_PARAMETERS:
            return _PSEUDO_PARAMETERS[name]
        if name == _STACK_PARAMETER:
            if given := self._inputs.parameter(name):
                return given
            self._stack_hint = f"the stack's name is {self._stack_name()!r}; to change it, {parameter_hint(name)}"
            return self._stack_name()
        if (parameter := self.entry("Parameters", name)).value is not None:
            return self._parameter(name, parameter, node)
        if name.startswith("AWS::") or name.partition(".")[0] in self._names("Resources"):
            return self._given(name, node, f"cannot resolve {name!r} without deploying the stack")
        suggestion = did_you_mean(name, self._names("Parameters"))
        return self._given(name, node, f"the parameter {name!r} is not defined{suggestion}")

    def _parameter(self, name: str, parameter: Node, node: Node) -> str | list[str]:
        kind, text = str(parameter["Type"].value), self._inputs.parameter(name)
        is_list = "CommaDelimitedList" in kind or "List<" in kind
        if kind.startswith("AWS::SSM::Parameter::Value"):
            # The default and the constraints of such a parameter apply to the name in Parameter Store, not the value.
            text = self._given(name, node, f"cannot resolve the parameter {name!r}, whose value is in Parameter Store")
        elif text is not None:
            for value in text.split(",") if is_list else [text]:
                check_value(value.strip() if is_list else value, parameter, self.expanded)
        elif (default := self.expanded(parameter["Default"])).value is None:
            raise unresolved(node, f"the parameter {name!r} has no Default", parameter_hint(name))
        else:
            text = default.text()
        return [part.strip() for part in text.split(",")] if is_list else text

    def _attribute(self, node: Node) -> str:
        name = ".".join(map(self._text, node.elements() if isinstance(node.value, list) else [node]))
        return self._given(name, node, f"cannot resolve Fn::GetAtt {name!r} without deploying the stack")

    def _import(self, node: Node) -> str:
        name = self._text(node)
        return self._given(name, node, f"cannot resolve Fn::ImportValue {name!r} without deploying the stack")

    def _substitute(self, node: Node) -> str:
        pattern, variables = self._arguments(node, 2) if isinstance(node.value, list) else (node, node.holding({}))

        def value_of(name: str) -> str:
            if name.startswith("!"):
                return f"${{{name[1:]}}}"
            if name in variables.members():
                return self._text(variables[name])
            return node.holding(self._reference(name, node) if name != "AWS::NoValue" else "").text()

        parts = _VARIABLE.split(self.expanded(pattern).text())
        return joined(node, "", [value_of(part.strip()) if at % 2 else part for at, part in enumerate(parts)])

    def _join(self, node: Node) -> str:
        separator, parts = self._arguments(node, 2)
        return joined(node, self._text(separator), [part.text() for part in self.resolved(parts).elements()])

    def _split(self, node: Node) -> list[str]:
        separator, text = map(self._text, self._arguments(node, 2))
        if not separator:
            raise node.refuse("the delimiter is empty")
        return text.split(separator)

    def _select(self, node: Node) -> Any:
        position, choices = self._arguments(node, 2)
        index, elements = self._text(position), self.shallow(choices).elements()
        if index not in map(str, range(len(elements))):
            raise node.refuse(f"a list of {len(elements)} values has no index {index!r}", self._stack_hint)
        return self.resolved(elements[int(index)]).value

    def _find_in_map(self, node: Node) -> Any:
        arguments = self._arguments(node, 4 if len(node.elements()) > 3 else 3)
        keys = [self._text(key) for key in arguments[:3]]
        found = self.expanded(self.entry("Mappings", keys[0])[keys[1]])[keys[2]]
        if found.value is None and len(arguments) == 3:
            raise unresolved(
                node, f"Mappings has no value for {' / '.join(keys)}", self._stack_hint or "add the value to Mappings"
            )
        return self.resolved(arguments[3]["DefaultValue"] if found.value is None else found).value

    def _arguments(self, node: Node, count: int) -> list[Node]:
        node = self.expanded(node)
        if not isinstance(node.value, list) or len(node.value) != count:
            raise node.refuse(f"expected a list of length {count}")
        return node.elements()


def joined(node: Node, separator: str, parts: list[str]) -> str:
    """Join `parts` with `separator`. Raises CommandError if the result would be too long."""
    if sum(len(part) + len(separator) for part in parts) > TEXT_CHARACTERS_MAX:
        raise node.refuse(f"the result is longer than {TEXT_CHARACTERS_MAX} characters")
    return separator.join(parts)
