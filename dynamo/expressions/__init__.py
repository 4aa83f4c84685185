"""DynamoDB's condition, update and projection expressions. See OVERVIEW.md.

The router parses and validates them, and the leader parses them again and evaluates them. Invariant: the functions are
pure and do not modify their arguments, and every rejection is a DynamoError with DynamoDB's message.
"""

from collections.abc import Collection, Hashable, Mapping, Sequence
from functools import lru_cache

from dynamo.errors import DynamoError
from dynamo.expressions.application import UPDATE, apply_compiled, compile_update
from dynamo.expressions.check import (
    PROJECTION,
    check_request,
    check_substitutions_size,
    check_translated,
    depends_on_request,
)
from dynamo.expressions.compiled import Bindings, Condition, Projection, Update, Updated
from dynamo.expressions.conditions import ConditionParser
from dynamo.expressions.error_texts import invalid_expression, undefined_placeholder
from dynamo.expressions.evaluation import compile_condition
from dynamo.expressions.nodes import paths_of
from dynamo.expressions.paths import resolve, select
from dynamo.expressions.translations import is_translation, read_condition, read_projection, read_update
from dynamo.expressions.updates import ProjectionParser, UpdateParser
from dynamo.limits import EXPRESSION_BYTES_MAX
from dynamo.values import Item

__all__ = [
    "CACHED_EXPRESSIONS_MAX",
    "Bindings",
    "Condition",
    "Projection",
    "Update",
    "Updated",
    "apply_update",
    "check_expressions",
    "check_substitutions_size",
    "matches",
    "parse_condition",
    "parse_projection",
    "parse_update",
    "project",
]

# The cache size for each kind of expression. Texts over 4 KB are not cached: they are either rejected or, for
# translations, parsed each time. A compiled form is at worst a few hundred times larger than its text. A typical
# application uses tens of texts, and generating many more only causes evictions.
CACHED_EXPRESSIONS_MAX = 1024

CONDITION = "ConditionExpression"

_EMPTY: Item = {}


def parse_condition(text: str, parameter: str = CONDITION, *, may_be_translated: bool = False) -> Condition:
    """Parse a condition. `parameter` is the request member that it came from, such as FilterExpression.

    `may_be_translated` also accepts the internal syntax into which dynamo.queries.legacy translates legacy parameters.
    Set it only for text from that module or from a router that has validated it. In a client's own text, that syntax
    must be an error, as in DynamoDB. The result is immutable and cached. Raises ValidationException.
    """
    if may_be_translated and is_translation(text):
        return (_translated_condition if _is_cacheable(text) else _translated_condition.__wrapped__)(text, parameter)
    return (_parse_condition if _is_cacheable(text) else _parse_condition.__wrapped__)(text, parameter)


def parse_update(text: str, *, may_be_translated: bool = False) -> Update:
    """Parse an UpdateExpression. See `parse_condition` for `may_be_translated`, caching and errors."""
    if may_be_translated and is_translation(text):
        return (_translated_update if _is_cacheable(text) else _translated_update.__wrapped__)(text)
    return (_parse_update if _is_cacheable(text) else _parse_update.__wrapped__)(text)


def parse_projection(text: str, *, may_be_translated: bool = False) -> Projection:
    """Parse a ProjectionExpression. See `parse_condition` for `may_be_translated`, caching and errors."""
    if may_be_translated and is_translation(text):
        return (_translated_projection if _is_cacheable(text) else _translated_projection.__wrapped__)(text)
    return (_parse_projection if _is_cacheable(text) else _parse_projection.__wrapped__)(text)


def _is_cacheable(text: str) -> bool:
    return len(text) <= EXPRESSION_BYTES_MAX


def check_expressions(
    *,
    condition: Condition | None,
    update: Update | None,
    projection: Projection | None,
    names: Mapping[str, str] | None,
    values: Item | None,
    key_names: Collection[str],
    value_expressions: Sequence[str] = (CONDITION,),
    legacy: bool = False,
) -> None:
    """Run all checks of a request's expressions that do not need the item. Raises ValidationException.

    `names` and `values` are ExpressionAttributeNames and the canonical ExpressionAttributeValues, or None if absent.
    `key_names` are the table's key attributes, partition key first. `value_expressions` lists the operation's
    parameters that can use :values, for the error about values given without any expression. `legacy` means that
    dynamo.queries.legacy translated the expressions, and has already checked everything except key attributes.
    """
    if legacy:
        check_translated(update, names, key_names)
        return
    check_request(
        condition=condition,
        update=update,
        projection=projection,
        names=names,
        values=values,
        key_names=key_names,
        value_expressions=value_expressions,
    )


def matches(condition: Condition, item: Item | None, bindings: Bindings) -> bool:
    """Whether the condition holds for a canonical item. `item` is None if the item does not exist.

    Raises ValidationException only for expressions that `check_expressions` rejects.
    """
    try:
        return condition.test(_EMPTY if item is None else item, bindings)
    except KeyError as missing:
        raise _undefined_placeholder_error(condition.parameter, missing) from missing
    finally:
        if bindings.memo:
            bindings.memo.clear()


def apply_update(
    update: Update, item: Item, bindings: Bindings, *, want_updated: bool = False, exists: bool = True
) -> Updated:
    """Apply an update to a canonical item. `want_updated` also computes UPDATED_OLD and UPDATED_NEW.

    If `exists` is False, `item` holds only the key attributes (see also Update.creates_item). `item` is not modified,
    and the result shares its unchanged values. Raises ValidationException for a missing attribute, a wrong type, a
    number out of range, or a result that is too large or too deeply nested.
    """
    try:
        return apply_compiled(update, item, bindings.names, bindings.values, want_updated=want_updated, exists=exists)
    except KeyError as missing:
        raise _undefined_placeholder_error(UPDATE, missing) from missing


def project(projection: Projection, item: Item, bindings: Bindings) -> Item:
    """Return the projected parts of a canonical item, nested as in the item. Selected list elements keep their order.

    Raises ValidationException only for projections that `check_expressions` rejects.
    """
    if projection.flat:
        return {name: item[name] for name in projection.flat if name in item}
    try:
        if projection.is_flat:
            chosen = bindings.sets.get(projection)
            if chosen is None:
                chosen = bindings.sets[projection] = _top_level_names(projection, bindings.names)
            return {name: value for name, value in item.items() if name in chosen}
        return select(item, [resolve(path.elements, bindings.names) for path in projection.paths])
    except KeyError as missing:
        raise _undefined_placeholder_error(PROJECTION, missing) from missing


@lru_cache(CACHED_EXPRESSIONS_MAX)
def _parse_condition(text: str, parameter: str) -> Condition:
    parser = ConditionParser(text, parameter)
    node = parser.parse()
    return Condition(
        parameter=parameter,
        node=node,
        test=compile_condition(node, parameter),
        units=tuple(unit for unit in parser.units if depends_on_request(unit, parameter)),
        paths=tuple(path for unit in parser.units for path in paths_of(unit.node)),
        negates=parser.negates,
        names=frozenset(placeholder for placeholder in parser.placeholders if placeholder[0] == "#"),
        values=frozenset(placeholder for placeholder in parser.placeholders if placeholder[0] == ":"),
        is_translated=False,
    )


@lru_cache(CACHED_EXPRESSIONS_MAX)
def _translated_condition(text: str, parameter: str) -> Condition:
    """Compile a condition that was translated from legacy parameters. A request then needs to check only its paths."""
    node, paths = read_condition(text, parameter)
    return Condition(
        parameter=parameter,
        node=node,
        test=compile_condition(node, parameter),
        units=(),
        paths=paths,
        negates=False,
        names=frozenset(),
        values=frozenset(),
        is_translated=True,
    )


@lru_cache(CACHED_EXPRESSIONS_MAX)
def _parse_update(text: str) -> Update:
    parser = UpdateParser(text, UPDATE)
    return compile_update(parser.parse(), tuple(parser.placeholders), tuple(parser.calls), is_translated=False)


@lru_cache(CACHED_EXPRESSIONS_MAX)
def _translated_update(text: str) -> Update:
    return compile_update(read_update(text, UPDATE), (), (), is_translated=True)


@lru_cache(CACHED_EXPRESSIONS_MAX)
def _parse_projection(text: str) -> Projection:
    parser = ProjectionParser(text, PROJECTION)
    paths = parser.parse()
    heads = [path.elements[0] for path in paths]
    is_flat = all(len(path.elements) == 1 for path in paths)
    return Projection(
        paths=paths,
        is_flat=is_flat,
        flat=tuple(str(head) for head in heads) if is_flat and not parser.placeholders else (),
        placeholders=tuple(parser.placeholders),
        names=frozenset(parser.placeholders),
    )


@lru_cache(CACHED_EXPRESSIONS_MAX)
def _translated_projection(text: str) -> Projection:
    return Projection(paths=read_projection(text), is_flat=True, flat=(), placeholders=(), names=frozenset())


def _top_level_names(projection: Projection, names: Mapping[str, str]) -> frozenset[Hashable]:
    return frozenset([resolve(path.elements, names)[0] for path in projection.paths])


def _undefined_placeholder_error(parameter: str, missing: KeyError) -> DynamoError:
    """Convert the KeyError of an undefined placeholder to a ValidationException. Re-raise any other KeyError."""
    key = missing.args[0] if missing.args else None
    if isinstance(key, str) and key[:1] in ("#", ":"):
        return invalid_expression(parameter, undefined_placeholder(key))
    raise missing
