"""Determines which attributes a Query or Scan returns, based on Select, the projection and the index.

A global index can return only the attributes that it projects. A local index can fetch the others from the table,
because both are stored in the same partition.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from dynamo.errors import invalid_parameter, validation
from dynamo.expressions.compiled import Projection
from dynamo.queries.layout import KeyLayout
from dynamo.wording import ONE_ERROR


@dataclass(frozen=True, slots=True)
class Selection:
    """The attributes to read and return, in the form that a node's RangeRead takes."""

    # Select is COUNT, so no items are returned.
    count_only: bool
    # The attributes that a local index projects. Empty means all attributes.
    projected: tuple[str, ...]
    # Whether a local index lacks requested attributes, so that items are fetched from the table at extra capacity cost.
    fetch: bool


def check_select(request: Mapping[str, Any]) -> None:
    """Raise ValidationException if Select conflicts with AttributesToGet, ProjectionExpression or IndexName.

    In DynamoDB's recorded responses, the message says "Querying" even for a Scan.
    """
    message = _select_error_message(request) if "Select" in request else ""
    if message:
        raise validation(ONE_ERROR + message)


def _select_error_message(request: Mapping[str, Any]) -> str:
    """Return the error message for an invalid Select, or "" if it is valid."""
    select = request["Select"]
    projection = next((name for name in ("ProjectionExpression", "AttributesToGet") if name in request), None)
    if select == "SPECIFIC_ATTRIBUTES":
        if projection is None:
            return "Must specify the AttributesToGet or ProjectionExpression when choosing to get SPECIFIC_ATTRIBUTES"
        return ""
    if projection is not None:
        wanted = "only the Count" if select == "COUNT" else select
        return f"Cannot specify the {projection} when choosing to get {wanted}"
    if select == "ALL_PROJECTED_ATTRIBUTES" and "IndexName" not in request:
        return "ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName"
    return ""


def check_consistent_read(layout: KeyLayout, consistent_read: bool) -> None:
    """Raise ValidationException for a consistent read of a global index, which is only eventually consistent."""
    if consistent_read and layout.is_global:
        raise validation("Consistent reads are not supported on global secondary indexes")


def check_all_attributes(layout: KeyLayout, select: str | None) -> None:
    """Raise ValidationException if Select is ALL_ATTRIBUTES and the global index does not project all attributes."""
    index = layout.index
    if select == "ALL_ATTRIBUTES" and index is not None and layout.is_global and index.projected_names is not None:
        raise invalid_parameter(
            f"Select type ALL_ATTRIBUTES is not supported for global secondary index {index.name} because its "
            "projection type is not ALL"
        )


def projection_heads(projection: Projection | None, names: Mapping[str, str] | None) -> list[str] | None:
    """Return the top-level attribute names of a validated projection in order, or None if there is no projection."""
    if projection is None:
        return None
    if projection.flat:
        return list(projection.flat)
    heads = [str(path.elements[0]) for path in projection.paths]
    known = names or {}
    return list(dict.fromkeys(known[head] if head[0] == "#" else head for head in heads))


def select_attributes(layout: KeyLayout, select: str | None, wanted: Iterable[str] | None) -> Selection:
    """Decide what a request must read. `wanted` lists the requested attributes, or is None without a projection.

    Raises ValidationException if a global index does not project them.
    """
    check_all_attributes(layout, select)
    index = layout.index
    held = None if index is None else index.projected_names
    count_only = select == "COUNT"
    if index is None or held is None:
        return Selection(count_only, (), fetch=False)
    missing = [name for name in wanted or () if name not in held]
    if layout.is_global:
        if missing:
            raise invalid_parameter(f"Global secondary index {index.name} does not project [{', '.join(missing)}]")
        return Selection(count_only, (), fetch=False)
    return Selection(count_only, held, fetch=bool(missing) or select == "ALL_ATTRIBUTES")
