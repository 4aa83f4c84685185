"""Select, projections, filters and key paths, with messages as recorded from DynamoDB (moto, dynalite)."""

from typing import Any

import pytest
from refusals import refusal

from dynamo.expressions import parse_condition, parse_projection
from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.queries.filters import FILTER, check_filter_keys, check_key_paths
from dynamo.queries.layout import KeyLayout, index_layout, table_layout
from dynamo.queries.legacy import translate_filter
from dynamo.queries.selection import (
    Selection,
    check_consistent_read,
    check_select,
    projection_heads,
    select_attributes,
)

pytestmark = pytest.mark.unit

TABLE = KeySchema(KeyAttribute("a", "S"), KeyAttribute("b", "S"))


def index(name: str, kind: IndexKind, key: str, included: tuple[str, ...] | None) -> IndexDefinition:
    partition = (TABLE.partition,) if kind is IndexKind.LOCAL else (KeyAttribute(key, "S"),)
    sort = (KeyAttribute(key, "S"),) if kind is IndexKind.LOCAL else (KeyAttribute("d", "S"),)
    return IndexDefinition(9, name, kind, TABLE, partition, sort, included)


LSI = index("lsi", IndexKind.LOCAL, "c", ("e",))
LSI_ALL = index("lsi_all", IndexKind.LOCAL, "c", None)
GSI = index("gsi", IndexKind.GLOBAL, "g", ("e",))
GSI_ALL = index("gsi_all", IndexKind.GLOBAL, "g", None)
LAYOUTS = {"table": table_layout(TABLE), **{i.name: index_layout(i) for i in (LSI, LSI_ALL, GSI, GSI_ALL)}}


@pytest.mark.parametrize(
    ("request_members", "expected"),
    [
        (
            {"Select": "SPECIFIC_ATTRIBUTES"},
            "Must specify the AttributesToGet or ProjectionExpression when choosing to get SPECIFIC_ATTRIBUTES",
        ),
        (
            {"Select": "ALL_ATTRIBUTES", "ProjectionExpression": "a"},
            "Cannot specify the ProjectionExpression when choosing to get ALL_ATTRIBUTES",
        ),
        (
            {"Select": "COUNT", "AttributesToGet": ["a"]},
            "Cannot specify the AttributesToGet when choosing to get only the Count",
        ),
        (
            {"Select": "ALL_PROJECTED_ATTRIBUTES", "ProjectionExpression": "a"},
            "Cannot specify the ProjectionExpression when choosing to get ALL_PROJECTED_ATTRIBUTES",
        ),
        (
            {"Select": "ALL_PROJECTED_ATTRIBUTES"},
            "ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName",
        ),
    ],
)
def test_select_that_conflicts_with_other_parameters_is_refused(request_members: dict[str, Any], expected: str) -> None:
    assert refusal(check_select, request_members).validation_message == f"1 validation error detected: {expected}"


@pytest.mark.parametrize(
    "request_members",
    [
        {},
        {"ProjectionExpression": "a"},
        {"Select": "COUNT"},
        {"Select": "SPECIFIC_ATTRIBUTES", "AttributesToGet": ["a"]},
        {"Select": "ALL_PROJECTED_ATTRIBUTES", "IndexName": "i"},
    ],
)
def test_valid_uses_of_the_select_parameter_are_accepted(request_members: dict[str, Any]) -> None:
    check_select(request_members)


PROJECTED = ("a", "c", "b", "e")


@pytest.mark.parametrize(
    ("layout_name", "select", "wanted", "expected"),
    [
        ("table", None, None, Selection(count_only=False, projected=(), fetch=False)),
        ("table", "COUNT", None, Selection(count_only=True, projected=(), fetch=False)),
        ("table", "SPECIFIC_ATTRIBUTES", ["zz"], Selection(count_only=False, projected=(), fetch=False)),
        ("lsi", None, None, Selection(count_only=False, projected=PROJECTED, fetch=False)),
        ("lsi", "ALL_PROJECTED_ATTRIBUTES", None, Selection(count_only=False, projected=PROJECTED, fetch=False)),
        ("lsi", "ALL_ATTRIBUTES", None, Selection(count_only=False, projected=PROJECTED, fetch=True)),
        ("lsi", None, ["a", "e"], Selection(count_only=False, projected=PROJECTED, fetch=False)),
        ("lsi", None, ["a", "zz"], Selection(count_only=False, projected=PROJECTED, fetch=True)),
        ("lsi", "COUNT", None, Selection(count_only=True, projected=PROJECTED, fetch=False)),
        ("lsi_all", "ALL_ATTRIBUTES", None, Selection(count_only=False, projected=(), fetch=False)),
        ("gsi", None, None, Selection(count_only=False, projected=(), fetch=False)),
        ("gsi", None, ["b", "e", "g"], Selection(count_only=False, projected=(), fetch=False)),
        ("gsi_all", "ALL_ATTRIBUTES", None, Selection(count_only=False, projected=(), fetch=False)),
        ("gsi_all", None, ["zz"], Selection(count_only=False, projected=(), fetch=False)),
    ],
)
def test_select_and_projection_determine_which_attributes_are_read(
    layout_name: str, select: Any, wanted: Any, expected: Selection
) -> None:
    assert select_attributes(LAYOUTS[layout_name], select, wanted) == expected


@pytest.mark.parametrize(
    ("select", "wanted", "expected"),
    [
        (
            "ALL_ATTRIBUTES",
            None,
            "One or more parameter values were invalid: Select type ALL_ATTRIBUTES is not supported for global "
            "secondary index gsi because its projection type is not ALL",
        ),
        (
            None,
            ["z", "e", "y"],
            "One or more parameter values were invalid: Global secondary index gsi does not project [z, y]",
        ),
    ],
)
def test_global_index_refuses_to_return_unprojected_attributes(select: Any, wanted: Any, expected: str) -> None:
    assert refusal(select_attributes, LAYOUTS["gsi"], select, wanted).validation_message == expected


def test_only_global_indexes_refuse_consistent_reads() -> None:
    for layout_name in ("table", "lsi"):
        check_consistent_read(LAYOUTS[layout_name], consistent_read=True)
    check_consistent_read(LAYOUTS["gsi"], consistent_read=False)
    assert refusal(check_consistent_read, LAYOUTS["gsi"], consistent_read=True).validation_message == (
        "Consistent reads are not supported on global secondary indexes"
    )


@pytest.mark.parametrize(
    ("text", "expected"),
    [("a, b", ["a", "b"]), ("#x.y, #x[1].z, b", ["q", "b"]), ("m.a, m.b", ["m"])],
)
def test_projection_paths_reduce_to_distinct_top_level_attribute_names(text: str, expected: list[str]) -> None:
    assert projection_heads(parse_projection(text), {"#x": "q"}) == expected
    assert projection_heads(None, None) is None


@pytest.mark.parametrize(
    ("layout", "text", "name"),
    [
        (LAYOUTS["table"], "attribute_exists(a.b) AND x = :b", "a"),
        (LAYOUTS["table"], "x = :b AND b[1] = :b", "b"),
        (LAYOUTS["table"], "size(#k) > :b", "a"),
        (LAYOUTS["table"], "x in (:b, b)", "b"),
        (LAYOUTS["table"], "x between :b and b", "b"),
        (LAYOUTS["gsi"], "d = :b", "d"),
    ],
)
def test_a_filter_of_a_query_cannot_name_a_key_attribute(layout: KeyLayout, text: str, name: str) -> None:
    condition = parse_condition(text, FILTER)
    assert refusal(check_filter_keys, condition, {"#k": "a"}, layout).validation_message == (
        f"Filter Expression can only contain non-primary key attributes: Primary key attribute: {name}"
    )


def test_legacy_query_filter_on_a_key_attribute_is_refused() -> None:
    translated = translate_filter({"a": {"ComparisonOperator": "NULL"}}, None)
    assert translated is not None
    condition = parse_condition(translated.text, FILTER, may_be_translated=True)
    assert refusal(check_filter_keys, condition, translated.names, LAYOUTS["table"]).validation_message == (
        "QueryFilter can only contain non-primary key attributes: Primary key attribute: a"
    )
    # A filter on a global index may refer to the table's key attributes.
    check_filter_keys(condition, translated.names, LAYOUTS["gsi"])


@pytest.mark.parametrize(
    ("text", "role"),
    [
        ("attribute_exists(#a.b.c) and #a = x", "Key: a"),
        ("attribute_exists(#a[0])", "Key: a"),
        ("d[1] = x", "IndexKey: d"),
        ("attribute_exists(c.x)", "IndexKey: c"),
        ("x = d.y AND c.x = x", "IndexKey: d"),
    ],
)
def test_nested_path_into_a_key_attribute_is_refused(text: str, role: str) -> None:
    paths = parse_condition(text, FILTER).paths
    assert refusal(check_key_paths, paths, {"#a": "a"}, TABLE, [LSI, GSI]).validation_message == (
        f"Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: {role}"
    )
    check_key_paths(parse_projection("e.f, a, d").paths, None, TABLE, [LSI, GSI])
