"""Compiles conditions into closures once, so that a request only has to call them.

Invariant: a valid condition never fails on a canonical item. A missing attribute or a type mismatch makes it false.
Only the request itself can be invalid, which dynamo.expressions.check detects. Data derived from large values is cached
in the Bindings (see dynamo.expressions.comparing).
"""

from collections.abc import Callable, Hashable, Mapping

from dynamo.expressions.comparing import (
    Memo,
    begins_with,
    comparable,
    comparable_elements,
    compare,
    contains,
    equal,
    size_of,
)
from dynamo.expressions.compiled import Bindings, Lookup, Test
from dynamo.expressions.error_texts import function_misused, invalid_expression, operand_count, operand_type
from dynamo.expressions.nodes import (
    And,
    Between,
    Call,
    Comparison,
    ConditionNode,
    In,
    Not,
    Operand,
    Or,
    Path,
    Value,
)
from dynamo.expressions.paths import compile_path
from dynamo.values import AttributeValue, Item

# The number of operands of each function.
FUNCTION_OPERANDS: Mapping[str, int] = {
    "attribute_exists": 1,
    "attribute_not_exists": 1,
    "attribute_type": 2,
    "begins_with": 2,
    "contains": 2,
    "size": 1,
    "if_not_exists": 2,
    "list_append": 2,
}

# An IN with up to this many :values compares them one by one. Building a set costs about as much as these comparisons.
_LINEAR_CANDIDATES_MAX = 8

_ORDERED: Mapping[str, Callable[[int], bool]] = {
    "<": lambda order: order < 0,
    "<=": lambda order: order <= 0,
    ">": lambda order: order > 0,
    ">=": lambda order: order >= 0,
}


def compile_condition(node: ConditionNode, parameter: str) -> Test:
    """Return a function that evaluates `node`.

    Compiling and evaluating use one Python frame per level. The parser and the operator limit keep the depth below 200.
    """
    if isinstance(node, And | Or):
        parts = []
        for part in node.parts:
            parts.append(compile_condition(part, parameter))
        return _all(tuple(parts)) if isinstance(node, And) else _any(tuple(parts))
    if isinstance(node, Not):
        return _negated(compile_condition(node.part, parameter))
    if isinstance(node, Comparison):
        return _compile_comparison(node, parameter)
    if isinstance(node, Between):
        return _between(
            compile_operand(node.subject, parameter),
            compile_operand(node.low, parameter),
            compile_operand(node.high, parameter),
        )
    if isinstance(node, In):
        return _compile_in(node, parameter)
    return _compile_call(node, parameter)


def compile_operand(operand: Operand, parameter: str) -> Lookup:
    """Return a function that evaluates an operand, and returns None if the value is missing."""
    if isinstance(operand, Path):
        return compile_path(operand.elements)
    if isinstance(operand, Value):
        placeholder = operand.placeholder

        def bound(_item: Item, _names: Mapping[str, str], values: Item) -> AttributeValue | None:
            return values[placeholder]

        return bound
    if operand.function != "size":
        return _invalid_operand(parameter, function_misused(operand.function))
    if len(operand.arguments) != FUNCTION_OPERANDS["size"]:
        return _invalid_operand(parameter, operand_count("size", len(operand.arguments)))
    argument = operand.arguments[0]
    if isinstance(argument, Call):
        # size() returns a number, which has no size. Stop here, however deeply the calls are nested.
        return _invalid_operand(parameter, operand_type("size", "N"))
    return _size(compile_operand(argument, parameter))


def _invalid_operand(parameter: str, detail: str) -> Lookup:
    """Compile an invalid operand into a function that raises, in case it is evaluated without being validated."""

    def refuse(_item: Item, _names: Mapping[str, str], _values: Item) -> AttributeValue | None:
        raise invalid_expression(parameter, detail)

    return refuse


def _all(parts: tuple[Test, ...]) -> Test:
    def test(item: Item, bindings: Bindings) -> bool:
        for part in parts:  # noqa: SIM110 - all() over a generator costs a frame for each level
            if not part(item, bindings):
                return False
        return True

    return test


def _any(parts: tuple[Test, ...]) -> Test:
    def test(item: Item, bindings: Bindings) -> bool:
        for part in parts:  # noqa: SIM110 - as above
            if part(item, bindings):
                return True
        return False

    return test


def _negated(part: Test) -> Test:
    def test(item: Item, bindings: Bindings) -> bool:
        return not part(item, bindings)

    return test


def _compile_comparison(node: Comparison, parameter: str) -> Test:
    left = compile_operand(node.left, parameter)
    right = compile_operand(node.right, parameter)
    if node.operator == "=":
        return _binary_test(equal, left, right)
    if node.operator == "<>":
        # `<>` is also true if either operand is missing.
        return _negated(_binary_test(equal, left, right))
    decide = _ORDERED[node.operator]

    def ordered(first: AttributeValue, second: AttributeValue, memo: Memo) -> bool:
        order = compare(first, second, memo)
        return order is not None and decide(order)

    return _binary_test(ordered, left, right)


def _binary_test(decide: Callable[[AttributeValue, AttributeValue, Memo], bool], first: Lookup, second: Lookup) -> Test:
    """Return a test that applies `decide` to two operands. The test is false if either or both are missing."""

    def test(item: Item, bindings: Bindings) -> bool:
        names, values = bindings.names, bindings.values
        left = first(item, names, values)
        right = second(item, names, values)
        return left is not None and right is not None and decide(left, right, bindings.memo)

    return test


def _between(subject: Lookup, low: Lookup, high: Lookup) -> Test:
    def between(item: Item, bindings: Bindings) -> bool:
        names, values, memo = bindings.names, bindings.values, bindings.memo
        value = subject(item, names, values)
        lower = low(item, names, values)
        upper = high(item, names, values)
        if value is None or lower is None or upper is None:
            return False
        from_lower = compare(value, lower, memo)
        from_upper = compare(value, upper, memo)
        return from_lower is not None and from_upper is not None and from_lower >= 0 and from_upper <= 0

    return between


def _compile_in(node: In, parameter: str) -> Test:
    """Compile an IN. If it has more than a few :values, they are put in a set that is built once per request."""
    subject = compile_operand(node.subject, parameter)
    if node.is_listed:
        return _legacy_in(subject, compile_operand(node.candidates[0], parameter))
    constants = [candidate for candidate in node.candidates if isinstance(candidate, Value)]
    is_set = len(constants) > _LINEAR_CANDIDATES_MAX
    placeholders = tuple(candidate.placeholder for candidate in constants) if is_set else ()
    others = tuple(
        compile_operand(candidate, parameter)
        for candidate in node.candidates
        if not (is_set and isinstance(candidate, Value))
    )
    cache_key = object()

    def given(bindings: Bindings) -> frozenset[Hashable]:
        return frozenset().union(*[_singleton_set(placeholder, bindings) for placeholder in placeholders])

    def found(item: Item, bindings: Bindings) -> bool:
        names, values, memo = bindings.names, bindings.values, bindings.memo
        value = subject(item, names, values)
        if value is None:
            return False
        if is_set:
            candidates = bindings.sets.get(cache_key)
            if candidates is None:
                candidates = bindings.sets[cache_key] = given(bindings)
            if comparable(value, memo) in candidates:
                return True
        for candidate in others:
            other = candidate(item, names, values)
            if other is not None and equal(value, other, memo):
                return True
        return False

    return found


def _legacy_in(subject: Lookup, listed: Lookup) -> Test:
    """Compile the IN of a legacy parameter. All candidates are scalars of one type, so a set of strings can hold
    them.
    """
    cache_key = object()

    def found(item: Item, bindings: Bindings) -> bool:
        value, candidates = (
            subject(item, bindings.names, bindings.values),
            listed(item, bindings.names, bindings.values),
        )
        if value is None or candidates is None:
            return False
        (kind,) = candidates["L"][0]
        if kind not in value:
            return False
        texts = bindings.sets.get(cache_key)
        if texts is None:
            texts = bindings.sets[cache_key] = frozenset([candidate[kind] for candidate in candidates["L"]])
        return value[kind] in texts

    return found


def _size(argument: Lookup) -> Lookup:
    def size(item: Item, names: Mapping[str, str], values: Item) -> AttributeValue | None:
        value = argument(item, names, values)
        count = None if value is None else size_of(value)
        return None if count is None else {"N": str(count)}

    return size


def _compile_call(call: Call, parameter: str) -> Test:
    function = call.function
    if len(call.arguments) != FUNCTION_OPERANDS[function]:
        return _as_test(_invalid_operand(parameter, operand_count(function, len(call.arguments))))
    first = compile_operand(call.arguments[0], parameter)
    if function == "attribute_exists":
        return _exists(first)
    if function == "attribute_not_exists":
        return _negated(_exists(first))
    if function == "size":
        return _as_test(_invalid_operand(parameter, function_misused(function)))
    second = compile_operand(call.arguments[1], parameter)
    container = call.arguments[0]
    if function == "contains" and isinstance(container, Value):
        return _request_contains(container.placeholder, second)
    return _binary_test(_BINARY_FUNCTIONS[function], first, second)


def _request_contains(placeholder: str, element: Lookup) -> Test:
    """Compile `contains(:value, ...)`. A list or set value is indexed once per request rather than once per item."""

    def test(item: Item, bindings: Bindings) -> bool:
        values, memo = bindings.values, bindings.memo
        container = values[placeholder]
        searched = element(item, bindings.names, values)
        if searched is None:
            return False
        if next(iter(container)) not in ("L", "SS", "NS", "BS"):
            return contains(container, searched, memo)
        return comparable(searched, memo) in _elements_of(placeholder, bindings)

    return test


def _elements_of(placeholder: str, bindings: Bindings) -> frozenset[Hashable]:
    """Return the `comparable` keys of the elements of a list or set :value, cached for the request."""
    key = ("elements", placeholder)
    elements = bindings.sets.get(key)
    if elements is None:
        elements = bindings.sets[key] = frozenset(comparable_elements(bindings.values[placeholder]))
    return elements


def _singleton_set(placeholder: str, bindings: Bindings) -> frozenset[Hashable]:
    """Return a set that holds only the `comparable` key of a :value, cached for the request."""
    key = ("value", placeholder)
    value = bindings.sets.get(key)
    if value is None:
        value = bindings.sets[key] = frozenset([comparable(bindings.values[placeholder], {})])
    return value


def _as_test(refused: Lookup) -> Test:
    def test(item: Item, bindings: Bindings) -> bool:
        return refused(item, bindings.names, bindings.values) is not None

    return test


def _exists(path: Lookup) -> Test:
    def exists(item: Item, bindings: Bindings) -> bool:
        return path(item, bindings.names, bindings.values) is not None

    return exists


def _has_type(value: AttributeValue, type_name: AttributeValue, _memo: Memo) -> bool:
    return type_name.get("S") in value


def _begins_with(value: AttributeValue, prefix: AttributeValue, _memo: Memo) -> bool:
    return begins_with(value, prefix)


_BINARY_FUNCTIONS: Mapping[str, Callable[[AttributeValue, AttributeValue, Memo], bool]] = {
    "attribute_type": _has_type,
    "begins_with": _begins_with,
    "contains": contains,
}
