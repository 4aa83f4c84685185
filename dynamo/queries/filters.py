"""Checks of filters and document paths against the key attributes of a table or index.

A Query's filter must not refer to the key attributes being queried, which belong in the key condition. No path may
descend into a key attribute, because keys are scalars.
"""

from collections.abc import Iterable, Mapping

from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.expressions.compiled import Condition
from dynamo.expressions.nodes import Path
from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeySchema
from dynamo.queries.layout import KeyLayout
from dynamo.requests.quoting import as_java_set

FILTER = "FilterExpression"


def check_filter_keys(condition: Condition, names: Mapping[str, str] | None, layout: KeyLayout) -> None:
    """Raise ValidationException if a Query's filter refers to a key attribute of the queried table or index."""
    heads = {_head(path, names or {}) for path in condition.paths}
    for attribute in layout.attributes:
        if attribute.name in heads:
            filter_name = "QueryFilter" if condition.is_translated else "Filter Expression"
            raise validation(
                f"{filter_name} can only contain non-primary key attributes: Primary key attribute: {attribute.name}"
            )


def check_filter_is_projected(condition: Condition, names: Mapping[str, str] | None, layout: KeyLayout) -> None:
    """Raise ValidationException if a Query's filter refers to an attribute that the queried index does not project."""
    if layout.index is None or (held := layout.index.projected_names) is None:
        return
    heads = dict.fromkeys(_head(path, names or {}) for path in condition.paths)
    if missing := [name for name in heads if name not in held]:
        raise unprojected_filter(layout.index.name, missing)


def unprojected_filter(index_name: str, missing: Iterable[str]) -> DynamoError:
    return invalid_parameter(
        f"Secondary index {index_name} does not project one or more filter attributes: {as_java_set(missing)}"
    )


def check_key_paths(
    paths: Iterable[Path],
    names: Mapping[str, str] | None,
    table_key: KeySchema,
    indexes: Iterable[IndexDefinition],
) -> None:
    """Raise ValidationException if a path descends into a key attribute of the table or of one of `indexes`."""
    nested = {_head(path, names or {}) for path in paths if len(path.elements) > 1}
    if not nested:
        return
    for name in table_key.names:
        if name in nested:
            raise _not_scalar("Key", name)
    # DynamoDB checks global indexes before local ones, each in reverse order.
    for kind in (IndexKind.GLOBAL, IndexKind.LOCAL):
        for index in reversed([index for index in indexes if index.kind is kind]):
            for attribute in (*index.partition, *index.sort):
                if attribute.name in nested:
                    raise _not_scalar("IndexKey", attribute.name)


def _head(path: Path, names: Mapping[str, str]) -> str:
    head = str(path.elements[0])
    return names[head] if head[0] == "#" else head


def _not_scalar(role: str, name: str) -> Exception:
    return validation(
        f"Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: {role}: {name}"
    )
