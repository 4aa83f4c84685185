"""Evaluates HCL expressions and type constraints. Pure."""

from __future__ import annotations

import json
import operator
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from decimal import Decimal
from itertools import takewhile
from textwrap import dedent
from typing import Any, Final

from local.base.errors import CommandError
from local.seed.terraform import values
from local.seed.terraform.functions import FUNCTIONS, call, join
from local.seed.terraform.syntax import Invalid, Part, Unknown, parse
from local.seed.terraform.values import NUMBERS, Lazy, encoded, flag, known, member, number, text

# Evaluating an expression costs one step, as does each element or 64 characters of a computed or compared value.
STEPS_MAX: Final = 1_000_000
_ESCAPE: Final = re.compile(r'(?:\\u[0-9a-fA-F]{4}|\\[nrt"\\])+|\\U(00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4})')
_OPERATORS: Final[dict[str, Callable[[Decimal, Decimal], Any]]] = {
    "+": NUMBERS.add,
    "-": NUMBERS.subtract,
    "*": NUMBERS.multiply,
    "/": NUMBERS.divide,
    "%": NUMBERS.remainder,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_SIGNS: Final = (*_OPERATORS, "==", "!=", "&&", "||")
_PRIMITIVES: Final[dict[str, Callable[[Any], Any]]] = {"string": text, "number": number, "bool": flag}
_WRAPPERS: Final = ("literal_value", "collection_value", "template_expr", "for_expr", "operation")

# The variables of the enclosing loops, and `count` or `each`.
Scope = Mapping[str, Any]


class Steps:
    """The remaining evaluation budget, shared by all modules of a seed."""

    def __init__(self, steps_max: int = STEPS_MAX) -> None:
        self._left = steps_max

    def take(self, place: Part, value: Any = None) -> Any:
        """Charge the budget for the size of `value`, and return `value`. Raises CommandError if it runs out."""
        waiting = [value]
        while waiting:
            one = waiting.pop()
            self._left -= 1 + (len(one) >> 6 if isinstance(one, str) else 0)
            if self._left < 0:
                raise place.error(CommandError, "the configuration is too complex to evaluate")
            waiting += [*one, *one.values()] if isinstance(one, dict) else one if isinstance(one, list) else ()
        return value


@contextmanager
def located(place: Part, subject: str = "") -> Iterator[None]:
    """Convert errors from conversions and functions in the block to errors with the file and line of `place`."""
    try:
        yield
    except RecursionError as error:
        raise place.error(Unknown, "the value is nested too deeply") from error
    except (ValueError, IndexError, ArithmeticError, NotImplementedError) as error:
        reason = "division by zero, or a number out of range" if isinstance(error, ArithmeticError) else error
        kind = Unknown if isinstance(error, NotImplementedError) else Invalid
        raise place.error(kind, f"{subject or ' '.join(place.text[:60].split())}: {reason}") from error


class Evaluator:
    """Evaluates the expressions of one module. Every method raises CommandError."""

    def __init__(self, names: Lazy, read_file: Callable[[str], str], steps: Steps) -> None:
        self._names = names
        self._read_file = read_file
        self._steps = steps

    def value(self, part: Part, scope: Scope) -> Any:
        self._steps.take(part)
        with located(part):
            return self._chain(part.parts, scope)

    def element(self, part: Part, scope: Scope) -> Any:
        """Like `value`, but returns Unknown instead of raising it."""
        try:
            return self.value(part, scope)
        except Unknown as error:
            return error

    def _chain(self, parts: list[Part], scope: Scope) -> Any:
        if parts[0].kind == "(":
            return self._follow(self.value(parts[1], scope), parts[3:], scope)
        return self._follow(self._term(parts[0], scope), parts[1:], scope)

    def _follow(self, value: Any, steps: list[Part], scope: Scope) -> Any:
        for at, step in enumerate(steps):
            inner = step.parts[-1]
            if step.kind == "splat":
                elements = value if isinstance(value, list) else [] if value is None else [value]
                # `[*]` applies all remaining steps to each element. `.*` applies only the steps before the first
                # bracket.
                rest = inner.parts[1:] + steps[at + 1 :]
                own = list(takewhile(lambda one: one.text[0] == ".", rest)) if inner.kind == "attr_splat" else rest
                results = self._steps.take(step, [self._follow(known(one), own, scope) for one in elements])
                return self._follow(results, rest[len(own) :], scope)
            if inner.kind == "new_index":
                value = member(value, self.value(inner.parts[1], scope), step)
            else:
                value = member(value, inner.text.lstrip("."), step)
        return value

    def _term(self, part: Part, scope: Scope) -> Any:
        while part.kind in _WRAPPERS:
            part = part.parts[0]
        match part.kind:
            case "variable_expr":
                return known(scope[part.text]) if part.text in scope else self._names.get(part.text, part)
            case "numeric_lit":
                return number(part.text)
            case "bool_lit" | "null_lit":
                return json.loads(part.text)
            case "conditional":
                return self._conditional(part, scope)
            case "unary_operation":
                operand = self._chain(part.parts[1:], scope)
                return not flag(operand) if part.parts[0].kind == "!" else NUMBERS.minus(number(operand))
            case "binary_operation":
                return self._binary(part, scope)
            case "tuple":
                result: Any = [self.element(one, scope) for one in part.each("expression")]
            case "object":
                result = {self._key(one, scope): self.element(one.parts[-1], scope) for one in part.each("object_elem")}
            case "for_tuple_expr" | "for_object_expr":
                result = self._loop(part, scope)
            case "function_call":
                result = self._call(part, scope)
            case _:
                result = self._template(part, scope)
        return self._steps.take(part, result)

    def _key(self, pair: Part, scope: Scope) -> str:
        key = pair.parts[0]
        return key.text if re.fullmatch(r"[^\W\d][\w-]*", key.text) else text(self.value(key, scope))

    def _conditional(self, part: Part, scope: Scope) -> Any:
        # The parser groups `a ? b : c ? d : e` from the left, and HCL from the right.
        chain = part.each("expression")
        while chain[0].parts[0].kind == "conditional":
            chain[:1] = chain[0].parts[0].each("expression")
        chosen = (chain[at + 1] for at in range(0, len(chain) - 1, 2) if flag(self.value(chain[at], scope)))
        return self.value(next(chosen, chain[-1]), scope)

    def _binary(self, part: Part, scope: Scope) -> Any:
        at, sign = next((at, one.kind) for at, one in enumerate(part.parts) if one.kind in _SIGNS)
        left = self._chain(part.parts[:at], scope)
        if sign in ("&&", "||"):
            return flag(left if flag(left) == (sign == "||") else self._chain(part.parts[at + 1 :], scope))
        right = self._chain(part.parts[at + 1 :], scope)
        if sign in _OPERATORS:
            return _OPERATORS[sign](number(left), number(right))
        if left is None or right is None:
            return (left is right) == (sign == "==")
        self._steps.take(part, [left, right])
        return (encoded(left) == encoded(right)) == (sign == "==")

    def _loop(self, part: Part, scope: Scope) -> Any:
        (intro,), results, is_grouped = part.each("for_intro"), part.each("expression"), bool(part.each("ellipsis"))
        names = [name.text for name in reversed(intro.each("identifier"))]
        scopes: Iterator[Scope] = (
            {**scope, **dict(zip(names, (one, key), strict=False))}
            for key, one in values.pairs(self.value(intro.each("expression")[0], scope))
        )
        if conditions := part.each("for_cond"):
            scopes = (inner for inner in scopes if flag(self.value(conditions[0].parts[-1], inner)))
        if len(results) == 1:
            return [self.element(results[0], inner) for inner in scopes]
        groups: dict[str, list[Any]] = {}
        for inner in scopes:
            if (name := text(self.value(results[0], inner))) in groups and not is_grouped:
                raise ValueError(f"two elements have the key {name!r}")
            groups.setdefault(name, []).append(self.element(results[1], inner))
        return groups if is_grouped else {name: group[0] for name, group in groups.items()}

    def _call(self, part: Part, scope: Scope) -> Any:
        name, expressions = part.parts[0].text, _arguments(part)
        if name in ("try", "can"):
            for expression in expressions:
                with suppress(Invalid):
                    result = self.value(expression, scope)
                    return name == "can" or result
            if name == "try":
                raise ValueError("every argument has an error")
            return False
        if name == "file" and len(expressions) == 1:
            return self._read_file(text(self.value(expressions[0], scope)))
        if name == "templatefile" and len(expressions) == 2:
            path, variables = text(self.value(expressions[0], scope)), self.value(expressions[1], scope)
            return self._template_file(path, values.mapping(variables))
        if name not in FUNCTIONS:
            raise part.error(Unknown, f"the function {name} is not supported in a seed", "use a variable instead")
        arguments = [self.element(one, scope) for one in expressions]
        if any(one.each("ellipsis") for one in part.each("function_arguments")):
            arguments += values.sequence(arguments.pop())
        return call(name, arguments if name == "lookup" else self._steps.take(part, arguments))

    def _template_file(self, path: str, variables: Scope) -> str:
        source = self._read_file(path)
        template = parse(f"template = <<END_OF_TEMPLATE\n{source}\nEND_OF_TEMPLATE", path).arguments["template"]
        return text(self.value(template, variables)).removesuffix("\n")

    def _template(self, part: Part, scope: Scope) -> Any:
        if part.each("template_directive"):
            raise NotImplementedError("%{if} and %{for} are not supported in a seed")
        # The parser omits white space from literals, so they are taken from the source between the interpolations.
        holes, source, is_heredoc = part.each("template_interpolation"), part.source, part.kind == "heredoc_template"
        start, end = part.parts[0].node.end_byte, part.node.end_byte - 1
        if is_heredoc:
            start, end = source.index(b"\n", start) + 1, source.rindex(b"\n", 0, end) + 1
        edges = [start, *(edge for hole in holes for edge in hole.node.byte_range), end]
        pieces = [source[edges[at] : edges[at + 1]].decode() for at in range(0, len(edges), 2)]
        if part.parts[0].text == "<<-":
            pieces = dedent("\0".join(pieces)).split("\0")
        results = [self.value(hole.each("expression")[0], scope) if hole.each("expression") else None for hole in holes]
        if pieces == ["", ""]:
            return results[0]
        for at, hole in enumerate(holes):
            pieces[at] = pieces[at].rstrip() if hole.text.startswith("${~") else pieces[at]
            pieces[at + 1] = pieces[at + 1].lstrip() if hole.text.endswith("~}") else pieces[at + 1]
        pieces = [piece.replace("$${", "${").replace("%%{", "%{") for piece in pieces]
        pieces = pieces if is_heredoc else [_ESCAPE.sub(_unescaped, piece) for piece in pieces]
        return join("", [one for pair in zip(pieces, [*results, ""], strict=True) for one in pair])

    def converted(self, value: Any, constraint: Part) -> Any:
        """Convert a value to a variable's type constraint, filling in the defaults of optional attributes."""
        self._steps.take(constraint)
        term = constraint.parts[0]
        kind, arguments = (term.parts[0].text if term.parts else ""), _arguments(term)
        if kind == "optional" and arguments:
            is_defaulted = value is None and len(arguments) > 1
            return self.converted(self.value(arguments[1], {}) if is_defaulted else value, arguments[0])
        if value is None or isinstance(value, Unknown | Lazy):
            return value
        if kind in _PRIMITIVES:
            return _PRIMITIVES[kind](value)
        if kind in ("list", "set") and arguments:
            elements = [self.converted(one, arguments[0]) for one in values.sequence(value)]
            return values.to_set(elements) if kind == "set" else elements
        if kind == "map" and arguments:
            return {key: self.converted(one, arguments[0]) for key, one in values.mapping(value).items()}
        if kind == "object" and arguments and arguments[0].parts[0].kind == "collection_value":
            types = {self._key(one, {}): one.parts[-1] for one in arguments[0].parts[0].parts[0].each("object_elem")}
            given = values.mapping(value)
            if missing := [
                key for key, one in types.items() if key not in given and not one.text.startswith("optional")
            ]:
                raise ValueError(f"the attribute {missing[0]!r} is required")
            return {key: self.converted(given.get(key), one) for key, one in types.items()}
        return value


def _arguments(function_call: Part) -> list[Part]:
    return [one for some in function_call.each("function_arguments") for one in some.each("expression")]


def _unescaped(escape: re.Match[str]) -> str:
    return chr(int(escape[1], 16)) if escape[1] else str(json.loads(f'"{escape[0]}"'))
