"""Evaluates HCL expressions and type constraints. Pure."""

import json
import operator
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from decimal import Decimal
from functools import partial
from itertools import takewhile
from typing import Any, Final

from local.base.errors import CommandError
from local.seed.nodes import recast
from local.seed.terraform import values
from local.seed.terraform.functions import FUNCTIONS, call, join
from local.seed.terraform.syntax import Invalid, Part, Unknown, parse
from local.seed.terraform.types import Attributes, common_type, convert, equal, like, shape_of, type_of
from local.seed.terraform.values import Lazy, List, Map, Set, flag, is_null, known, member, number, text

# Evaluating an expression costs one step, as does each element or 64 characters of a computed or compared value.
STEPS_MAX: Final = 1_000_000
_ESCAPE: Final = re.compile(r'(?:\\u[0-9a-fA-F]{4}|\\[nrt"\\])+|\\U(00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4})')
_OPERATORS: Final[dict[str, Callable[[Decimal, Decimal], Any]]] = {
    "+": partial(values.calculate, operator.add),
    "-": partial(values.calculate, operator.sub),
    "*": partial(values.calculate, operator.mul),
    "/": partial(values.calculate, operator.truediv),
    "%": values.remainder,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_SIGNS: Final = (*_OPERATORS, "==", "!=", "&&", "||")
_TYPES: Final = {"string": str, "number": Decimal, "bool": bool, "list": List, "set": Set, "map": Map}
_SIMPLE_TYPE: Final = re.compile(r"(?:(?:list|set|map)\()*(?:string|number|bool)\)*")
# A key in the scope of the arguments of `try` and `can`. An unknown element may hide an error there, so it is raised.
_IN_TRY: Final = "try()"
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
            waiting += one[1:] if isinstance(one, tuple) else [one.type] if isinstance(one, values.Typed) else ()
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
        kind = Unknown if isinstance(error, NotImplementedError | ArithmeticError) else Invalid
        raise place.error(kind, f"{subject or ' '.join(place.text[:60].split())}: {reason}") from error


class Evaluator:
    """Evaluates the expressions of one module. Every method raises CommandError."""

    def __init__(self, names: Lazy, read_file: Callable[[str], str], steps: Steps) -> None:
        self._names = names
        self._read_file = read_file
        self._steps = steps
        # The type constraints of the module's variables, by names such as `var.size`.
        self.declared: dict[str, Part] = {}
        self._conditionals: dict[tuple[object, ...], Any] = {}

    def value(self, part: Part, scope: Scope) -> Any:
        self._steps.take(part)
        with located(part):
            return self._chain(part.parts, scope)

    def element(self, part: Part, scope: Scope) -> Any:
        """Like `value`, but returns Unknown instead of raising it."""
        try:
            return self.value(part, scope)
        except Unknown as error:
            return known(error) if _IN_TRY in scope else error

    def _chain(self, parts: list[Part], scope: Scope) -> Any:
        if parts[0].kind == "(":
            return self._follow(self.value(parts[1], scope), parts[3:], scope)
        return self._follow(self._term(parts[0], scope), parts[1:], scope)

    def _follow(self, value: Any, steps: list[Part], scope: Scope) -> Any:
        for at, step in enumerate(steps):
            inner = step.parts[-1]
            if step.kind == "splat":
                if is_null(value) and shape_of(type_of(value)) in (list, List, Set):
                    raise ValueError("a splat cannot be applied to a null list")
                elements = value if isinstance(value, list) else [] if is_null(value) else [value]
                # `[*]` applies all remaining steps to each element. `.*` applies only the steps before the first
                # bracket.
                rest = inner.parts[1:] + steps[at + 1 :]
                own = list(takewhile(lambda one: one.text[0] == ".", rest)) if inner.kind == "attr_splat" else rest
                results = self._steps.take(step, [self._follow(known(one), own, scope) for one in elements])
                if isinstance(value, List):
                    inner_type = type_of(results[0]) if results else self._type_after(value.element_type, own, scope)
                    results = like([value], results, inner_type)
                return self._follow(results, rest[len(own) :], scope)
            if inner.kind == "new_index":
                value = member(value, self.value(inner.parts[1], scope), step)
            else:
                value = member(value, inner.text.lstrip("."), step)
        return value

    def _type_after(self, kind: Any, steps: list[Part], scope: Scope) -> Any:
        """The type of an attribute of an empty list's elements. Object and tuple types are indexed like values."""
        with suppress(ValueError, NotImplementedError, Unknown):
            if not any(step.kind == "splat" for step in steps):
                return self._follow(kind, steps, scope)
        unknown = steps[0].error(Unknown, "a seed cannot tell whether an empty list's elements have this attribute")
        return known(unknown) if _IN_TRY in scope else unknown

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
                return not flag(operand) if part.parts[0].kind == "!" else number(operand).copy_negate()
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
        if not scope.keys().isdisjoint(re.findall(r"\w[\w-]*", part.text)):
            return self._choose(chain, scope)
        # Converting a large result again for each item of a loop would use up the steps.
        if (key := (part.file, part.line, part.text, _IN_TRY in scope)) not in self._conditionals:
            self._conditionals[key] = self._choose(chain, scope)
        return self._conditionals[key]

    def _choose(self, chain: list[Part], scope: Scope) -> Any:
        if len(chain) == 1:
            return self.value(chain[0], scope)
        with located(chain[0]):
            chosen, other = (chain[1:2], chain[2:]) if flag(self.value(chain[0], scope)) else (chain[2:], chain[1:2])
        result = self._choose(chosen, scope)
        # The other result is evaluated for its type. Its errors are ignored; a failed lookup or call has no type.
        try:
            kind = type_of(self._steps.take(other[0], self._choose(other, scope)))
        except (Unknown, Invalid) as error:
            if isinstance(error, Invalid) and not other[1:] and _is_lookup(other[0].parts):
                return result
            kind = self._evident_type(other) or recast(error, Unknown)
            if isinstance(kind, Unknown) and _IN_TRY in scope:
                raise kind from error
            # Brackets never make a set, so the result keeps its order.
            if type(result) is list and not other[1:] and other[0].parts[-1].kind in ("collection_value", "for_expr"):
                result = List(result).of(kind)
        with located(chain[0], "the results of the conditional"):
            kinds = [kind, type_of(self._steps.take(chosen[0], result))]
            return convert(result, common_type([kind for kind in kinds if kind is not None]))

    def _evident_type(self, chain: list[Part]) -> Any:
        """The type of a typed variable, a comparison or a text whose value is unknown. Otherwise None."""
        if chain[1:]:
            return None
        if (declared := self.declared.get(chain[0].text)) and re.fullmatch(_SIMPLE_TYPE, declared.text):
            return self.constraint(declared)
        term = chain[0].parts[-1]
        is_text = term.kind == "template_expr" and re.fullmatch(r'"[^$%].*|".*[^}]"', term.text)
        return bool if _is_test(term) else str if is_text else None

    def _binary(self, part: Part, scope: Scope) -> Any:
        at, sign = next((at, one.kind) for at, one in enumerate(part.parts) if one.kind in _SIGNS)
        if sign in ("&&", "||"):
            return self._logical(part, at, scope)
        left, right = self._chain(part.parts[:at], scope), self._chain(part.parts[at + 1 :], scope)
        if sign in _OPERATORS:
            return _OPERATORS[sign](number(left), number(right))
        if not is_null(left) and not is_null(right):
            self._steps.take(part, [left, right])
        return equal(left, right) == (sign == "==")

    def _logical(self, part: Part, at: int, scope: Scope) -> bool:
        """An operand that decides the result hides the other one's errors, but not its wrong type."""
        deciding, flags, failure = part.parts[at].kind == "||", [], None
        for operand in (part.parts[:at], part.parts[at + 1 :]):
            try:
                with located(part):
                    value = self._chain(operand, scope)
            except (Unknown, Invalid) as error:
                is_certain = isinstance(error, Invalid) and (_is_lookup(operand) or _is_test(operand[0]))
                if not is_certain and (deciding not in flags or _IN_TRY in scope):
                    raise recast(error, Unknown) from error
                failure = error
            else:
                if is_null(value) and known(type_of(value)) not in (None, bool, str):
                    raise ValueError("expected true or false, got a null of another type")
                flags.append(None if is_null(value) else flag(value))
        if deciding in flags:
            return deciding
        known(NotImplementedError("an operand is null") if None in flags else failure)
        return not deciding

    def _loop(self, part: Part, scope: Scope) -> Any:
        (intro,), results, is_grouped = part.each("for_intro"), part.each("expression"), bool(part.each("ellipsis"))
        names = [name.text for name in reversed(intro.each("identifier"))]
        scopes: Iterator[Scope] = (
            {**scope, **dict(zip(names, (one, key), strict=False))}
            for key, one in values.pairs(self.value(intro.each("expression")[0], scope))
        )
        if conditions := part.each("for_cond"):
            if conditions[0].parts[-1].parts[-1].kind in ("collection_value", "for_expr"):
                raise NotImplementedError("the condition must be true or false, not a collection")
            # Terraform checks a constant condition even if the collection is empty.
            if not set(names) & set(re.findall(r"[\w-]+", conditions[0].text)):
                flag(self.value(conditions[0].parts[-1], scope))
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
        is_expanded = any(one.each("ellipsis") for one in part.each("function_arguments"))
        if not is_expanded and (name == "try" or (name == "can" and len(expressions) == 1)):
            for expression in expressions:
                with suppress(Invalid):
                    result = self.value(expression, {**scope, _IN_TRY: True})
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
        if is_expanded:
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
        if "$$${" in part.text or "%%%{" in part.text:
            raise NotImplementedError("$$${ and %%%{ are not supported in a seed")
        if is_heredoc and any(hole.each("strip_marker") for hole in holes):
            raise NotImplementedError("~ in a heredoc or template file is not supported in a seed")
        if part.parts[0].text == "<<-":
            pieces = _dedented("\0".join(pieces)).split("\0")
        results = [self.value(hole.each("expression")[0], scope) if hole.each("expression") else None for hole in holes]
        if pieces == ["", ""]:
            return results[0]
        for at, hole in enumerate(holes):
            pieces[at] = pieces[at].rstrip() if hole.text.startswith("${~") else pieces[at]
            pieces[at + 1] = pieces[at + 1].lstrip() if hole.text.endswith("~}") else pieces[at + 1]
        pieces = [piece.replace("$${", "${").replace("%%{", "%{") for piece in pieces]
        pieces = pieces if is_heredoc else [_ESCAPE.sub(_unescaped, piece) for piece in pieces]
        return join("", [one for pair in zip(pieces, [*results, ""], strict=True) for one in pair])

    def constraint(self, part: Part) -> Any:
        """Return the type that a variable's type constraint describes."""
        self._steps.take(part)
        term = part.parts[0]
        name, arguments = (term.parts[0].text if term.parts else ""), _arguments(term)
        if name in ("list", "set", "map", "optional"):
            inner = self.constraint(arguments[0]) if arguments else None
            return inner if name == "optional" else (_TYPES[name], inner)
        if name not in ("object", "tuple"):
            return _TYPES.get(name)
        members = arguments[0].parts[0].parts[0]
        if name == "tuple":
            return list(map(self.constraint, members.each("expression")))
        parts = {self._key(pair, {}): pair.parts[-1] for pair in members.each("object_elem")}
        kind = Attributes({key: self.constraint(inner) for key, inner in parts.items()})
        optional = {
            key: _arguments(inner.parts[0]) for key, inner in parts.items() if inner.text.startswith("optional")
        }
        kind.defaults = {
            key: convert(self.value(given[1], {}), kind[key]) if given[1:] else None for key, given in optional.items()
        }
        return kind


def _is_lookup(chain: list[Part]) -> bool:
    return chain[0].kind in ("variable_expr", "function_call") and all(step.kind != "splat" for step in chain)


def _is_test(term: Part) -> bool:
    return term.kind == "operation" and not term.parts[0].each(*"+-*/%")


def _arguments(function_call: Part) -> list[Part]:
    return [one for some in function_call.each("function_arguments") for one in some.each("expression")]


def _dedented(heredoc: str) -> str:
    width = min(map(len, re.findall(r"(?m)^[^\S\n]*(?=\S)", heredoc)), default=0)
    return re.sub(rf"(?m)^.{{{width}}}(?=.*\S)", "", heredoc)


def _unescaped(escape: re.Match[str]) -> str:
    return chr(int(escape[1], 16)) if escape[1] else str(json.loads(f'"{escape[0]}"'))
