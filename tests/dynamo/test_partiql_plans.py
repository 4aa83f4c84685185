"""The native requests that a PartiQL statement is translated to, and the items that they select."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from property_tests import examples
from refusals import refusal

from dynamo.errors import DynamoError
from dynamo.expressions import Bindings, matches, parse_condition
from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.partiql import (
    Position,
    Read,
    Select,
    SelectPlan,
    Write,
    bind,
    decode_token,
    encode_token,
    parse_statement,
    plan_action,
    plan_get,
    plan_select,
    plan_write,
    select_columns,
)
from dynamo.values import Item

pytestmark = pytest.mark.unit

COMPOSITE = KeySchema(KeyAttribute("pk", "S"), KeyAttribute("sk", "S"))
HASH = KeySchema(KeyAttribute("pk", "S"))
WRONG_TYPE = "Key attribute's data type should match its data type in table's schema: Key "
ORDER_BY_NEEDS_CONDITION = (
    "Must have at least one non-optional hash key condition in WHERE clause when using ORDER BY clause."
)
ORDER_BY_NEEDS_KEY = (
    "Must have hash key in ORDER BY clause when more than one hash key condition specified in WHERE clause."
)
OVERLAPPING = "Overlapping conditions with range keys are not supported in where clause"
TOO_MANY_READS = "Too many decomposed read operations for a given query."
BATCH_NEEDS_KEY = "Select statements within BatchExecuteStatement must specify the primary key in the where clause."


def index(
    kind: IndexKind = IndexKind.GLOBAL, *, included: tuple[str, ...] | None = ("proj",), partitions: int = 1
) -> IndexDefinition:
    local = kind is IndexKind.LOCAL
    return IndexDefinition(
        index_id=7,
        name="idx",
        kind=kind,
        table_key=COMPOSITE,
        partition=(COMPOSITE.partition,) if local else tuple(KeyAttribute(f"g{n}", "S") for n in range(partitions)),
        sort=(KeyAttribute("lsk", "S"),) if local else (),
        included=included,
    )


def select_plan(
    where: str,
    *,
    columns: str = "*",
    key: KeySchema = COMPOSITE,
    via_index: IndexDefinition | None = None,
    parameters: tuple[Any, ...] = (),
    **options: bool,
) -> SelectPlan:
    source = "tab" if via_index is None else "tab.idx"
    statement = parse_statement(f"SELECT {columns} FROM {source} {where}")
    assert isinstance(statement, Select)
    return plan_select(statement, bind(statement, list(parameters)), key, via_index, **options)


def write_plan(text: str, key: KeySchema = COMPOSITE) -> Write:
    statement = parse_statement(text)
    assert not isinstance(statement, Select)
    return plan_write(statement, bind(statement, []), key)


def reads_of(plan: SelectPlan) -> list[Any]:
    """Each read as its operation and its key or key condition, with the placeholders substituted."""
    return [(read.operation, *_key_or_condition(read)) for read in plan.reads]


def _key_or_condition(read: Read) -> list[Any]:
    request = read.request
    if "Key" in request:
        return [{name: next(iter(value.values())) for name, value in request["Key"].items()}]
    text = request.get("KeyConditionExpression")
    if text is None:
        return []
    for placeholder, name in request["ExpressionAttributeNames"].items():
        text = text.replace(placeholder, name)
    for placeholder, value in request["ExpressionAttributeValues"].items():
        text = text.replace(placeholder, next(iter(value.values())))
    return [text]


@pytest.mark.parametrize(
    ("where", "reads"),
    [
        ("", [("Scan",)]),
        ("WHERE pk = 'a' AND sk = 'b'", [("GetItem", {"pk": "a", "sk": "b"})]),
        ("WHERE 'b' = sk AND 'a' = pk", [("GetItem", {"pk": "a", "sk": "b"})]),
        ("WHERE pk = 'a'", [("Query", "pk = a")]),
        ("WHERE pk = 'a' AND sk > 'b'", [("Query", "pk = a AND sk > b")]),
        ("WHERE pk = 'a' AND 'b' >= sk", [("Query", "pk = a AND sk <= b")]),
        ("WHERE pk = 'a' AND begins_with(sk, 'b')", [("Query", "pk = a AND begins_with(sk, b)")]),
        ("WHERE pk = 'a' AND sk BETWEEN 'b' AND 'c'", [("Query", "pk = a AND sk BETWEEN b AND c")]),
        ("WHERE pk = 'a' AND sk >= 'b' AND sk <= 'c'", [("Query", "pk = a AND sk BETWEEN b AND c")]),
        ("WHERE pk IN ['b', 'a']", [("Query", "pk = a"), ("Query", "pk = b")]),
        (
            "WHERE pk = 'a' AND sk IN ('1', '2')",
            [("GetItem", {"pk": "a", "sk": "1"}), ("GetItem", {"pk": "a", "sk": "2"})],
        ),
        ("WHERE pk = 'a' OR pk = 'b' AND sk < 'x'", [("Query", "pk = a"), ("Query", "pk = b AND sk < x")]),
        ("WHERE pk = 'a' AND NOT sk = '1'", [("Query", "pk = a")]),
        ("WHERE pk = 'a' AND (x = 1 OR y = 2)", [("Query", "pk = a")]),
        ("WHERE pk > 'a'", [("Scan",)]),
        ("WHERE pk = 'a' OR sk = '1'", [("Scan",)]),
        ("WHERE NOT pk = 'a'", [("Scan",)]),
        ("WHERE pk = 'a' AND pk = 'b'", [("Scan",)]),
        ("WHERE pk = 'a' AND pk = 'a'", [("Query", "pk = a")]),
        ("WHERE pk = 'a' OR pk = 'a' AND NOT sk = '1'", [("Query", "pk = a")]),
        ("WHERE x = 1", [("Scan",)]),
        ("WHERE pk = 'a' ORDER BY sk DESC", [("Query", "pk = a")]),
        ("WHERE pk IN ['a', 'b'] ORDER BY pk DESC", [("Query", "pk = b"), ("Query", "pk = a")]),
    ],
)
def test_where_clause_is_planned_as_gets_queries_or_a_scan(where: str, reads: list[Any]) -> None:
    assert reads_of(select_plan(where)) == reads


@pytest.mark.parametrize(
    ("order", "forward"),
    [("", True), ("ORDER BY sk", True), ("ORDER BY sk DESC", False), ("ORDER BY pk ASC", False)],
    ids=["no ORDER BY", "the sort key", "the sort key DESC", "only the partition key: recorded as descending"],
)
def test_order_by_determines_the_query_direction(order: str, forward: bool) -> None:
    (read,) = select_plan(f"WHERE pk = 'a' {order}").reads
    assert read.request.get("ScanIndexForward", True) is forward


@pytest.mark.parametrize(
    ("where", "message"),
    [
        ("pk IN ['a', 'a']", OVERLAPPING),
        ("pk = 'a' OR pk = 'a'", OVERLAPPING),
        ("pk = 'a' AND (sk > '0' OR sk < '5')", OVERLAPPING),
        ("pk = 'a' AND (sk = '1' OR flag = 'two')", OVERLAPPING),
        ("(pk = 'a' AND flag = 'one') OR (pk = 'a' AND flag = 'two')", OVERLAPPING),
        ("pk = 'a' AND x = '1' OR pk = 'a' AND sk = '2'", OVERLAPPING),
        ("pk = 'a' AND x <> '1' OR pk = 'a' AND sk = '2'", OVERLAPPING),
        ("pk = 1 OR pk = 'a'", WRONG_TYPE + "pk"),
        ("pk = 'a' AND sk IN ['1', 2]", WRONG_TYPE + "sk"),
        (f"pk IN [{', '.join(f'{n!r}' for n in map(str, range(51)))}]", TOO_MANY_READS),
        (f"pk = 'a' AND sk IN [{', '.join(f'{n!r}' for n in map(str, range(51)))}]", TOO_MANY_READS),
        (f"pk IN [{', '.join(f'{n!r}' for n in map(str, range(26)))}] AND sk IN ['1', '2']", TOO_MANY_READS),
        ("pk > 'a' ORDER BY sk", ORDER_BY_NEEDS_CONDITION),
        ("pk = 'a' ORDER BY total DESC", "Attribute total in ORDER BY clause must be part of the primary key"),
        ("pk IN ['a', 'b'] ORDER BY sk DESC", ORDER_BY_NEEDS_KEY),
    ],
)  # fmt: skip
def test_select_with_invalid_key_conditions_or_order_is_refused(where: str, message: str) -> None:
    assert refusal(select_plan, f"WHERE {where}").validation_message == message


def test_order_by_requires_a_where_clause() -> None:
    message = "Must have WHERE clause in the statement when using ORDER BY clause."
    assert refusal(select_plan, "ORDER BY sk").validation_message == message


@pytest.mark.parametrize(
    "where",
    ["pk IN ['51 values'] OR flag = 'one'", "pk > 1", "pk = 'a' AND (sk < '1' OR sk > '1' OR sk = '1')"],
)
def test_select_accepts_where_clauses_that_need_a_scan_or_several_key_ranges(where: str) -> None:
    values = ", ".join(f"'v{n}'" for n in range(51))
    assert select_plan("WHERE " + where.replace("'51 values'", values)).reads


@pytest.mark.parametrize(
    ("where", "accepted"),
    [
        ("pk = 'a' AND sk = '1'", True),
        ("pk IN ['a'] AND sk IN ['1']", True),
        ("pk = 'a'", False),
        ("pk = 'a' AND sk = '1' AND x = 1", False),
        ("pk = 'a' AND sk = '1' AND pk = 'b'", False),
        ("pk = 'a' AND sk IN ['1', '2']", False),
        ("x = 1", False),
    ],
)
def test_select_in_a_batch_must_read_one_item_by_its_key(where: str, accepted: bool) -> None:
    if accepted:
        assert [read.operation for read in select_plan(f"WHERE {where}", single_item=True).reads] == ["GetItem"]
    else:
        assert refusal(select_plan, f"WHERE {where}", single_item=True).validation_message == BATCH_NEEDS_KEY


@pytest.mark.parametrize(
    ("kind", "where", "names"),
    [
        (IndexKind.GLOBAL, "g0 = 'y' AND np = '1'", "np"),
        (IndexKind.LOCAL, "pk = 'y' AND np = '1'", "np"),
        (IndexKind.LOCAL, "pk = 'p' AND lsk BETWEEN 'a' AND 'b' AND np IS MISSING", "np"),
        (IndexKind.GLOBAL, "g0 = 'y' AND NOT (np = '1' OR proj = 'x')", "np"),
        (IndexKind.GLOBAL, "g0 = 'y' AND b = '1' AND (a = '2' OR proj = '3')", "a, b"),
        (IndexKind.GLOBAL, "g0 = 'y' AND (zz = '1' OR aa = '2' OR mm = '3')", "zz, aa, mm"),
        (IndexKind.GLOBAL, "g0 IN ['y', 'z'] AND np = '1'", "np"),
        (IndexKind.GLOBAL, "(g0 = 'b' AND u1 = '1') OR (g0 = 'q' AND u2 = '1')", "u2"),
        (IndexKind.GLOBAL, "(g0 = 'q' AND u1 = '1') OR (g0 = 'b' AND u2 = '1')", "u1"),
    ],
)
def test_index_query_cannot_filter_on_unprojected_attributes(kind: IndexKind, where: str, names: str) -> None:
    message = refusal(select_plan, f"WHERE {where}", via_index=index(kind)).validation_message
    assert message == (
        "One or more parameter values were invalid: Secondary index idx does not project one or more filter "
        f"attributes: [{names}]"
    )


@pytest.mark.parametrize(
    "where",
    [
        "np = '1'",
        "g0 > 'a' AND np = '1'",
        "g0 = 'y' AND proj IS NOT MISSING",
        "(g0 = 'y' AND np = '1') OR g0 = 'z'",
        "g0 = 'y' AND (g0 = 'z' OR np = '1')",
        "(g0 = 'y' AND np = '1') OR aa = '1'",
    ],
)
def test_index_scan_can_filter_on_an_unprojected_attribute(where: str) -> None:
    assert all(read.request["IndexName"] == "idx" for read in select_plan(f"WHERE {where}", via_index=index()).reads)


@pytest.mark.parametrize(
    ("via_index", "options", "columns", "message"),
    [
        pytest.param(
            index(), {"consistent": True}, "*",
            "Strongly consistent read is not supported on Global Secondary Indexes", id="a strong read",
        ),
        pytest.param(
            index(), {}, "zdrop, adrop",
            "One or more parameter values were invalid: Global secondary index idx does not project [zdrop, adrop]",
            id="columns that are not projected",
        ),
        pytest.param(
            index(partitions=2), {"single_item": True}, "*",
            "PartiQL statements cannot be executed on tables with multi-attribute HASH keys or multi-attribute RANGE "
            "keys.", id="several partition attributes",
        ),
        pytest.param(index(), {"single_item": True}, "*", BATCH_NEEDS_KEY, id="in a batch"),
    ],
)  # fmt: skip
def test_unsupported_read_of_a_global_index_is_refused(
    via_index: IndexDefinition, options: dict[str, bool], columns: str, message: str
) -> None:
    assert (
        refusal(select_plan, "WHERE g0 = 'x'", columns=columns, via_index=via_index, **options).validation_message
        == message
    )


def test_local_index_read_may_select_unprojected_attributes() -> None:
    plan = select_plan("WHERE pk = 'x'", columns="np", via_index=index(IndexKind.LOCAL), consistent=True)
    assert plan.reads[0].request["ProjectionExpression"] == "#1"
    assert plan.columns is None


def test_nested_columns_are_named_after_their_last_path_component() -> None:
    plan = select_plan("WHERE pk = 'x' AND sk = 'y'", columns="m.k[1], m.sub, l[0], l[7], plain")
    assert plan.reads[0].request["ProjectionExpression"] == "#0, #1, #2"
    assert plan.reads[0].request["ExpressionAttributeNames"] == {"#0": "m", "#1": "l", "#2": "plain"}
    assert plan.columns is not None
    item: Item = {
        "m": {"M": {"k": {"L": [{"S": "a"}, {"S": "b"}]}, "sub": {"N": "1"}}},
        "l": {"L": [{"BOOL": True}]},
        "plain": {"S": "p"},
    }
    assert select_columns(item, plan.columns) == {
        "k[1]": {"S": "b"},
        "sub": {"N": "1"},
        "l[0]": {"BOOL": True},
        "plain": {"S": "p"},
    }


# Writes.


def test_insert_becomes_put_item_with_an_attribute_not_exists_condition() -> None:
    write = write_plan("INSERT INTO tab VALUE {'pk': 'a', 'sk': 'b', 'l': [1, {'x': <<1, 2>>}], 'n': null}")
    assert write == Write(
        "PutItem",
        {
            "TableName": "tab",
            "Item": {
                "pk": {"S": "a"},
                "sk": {"S": "b"},
                "l": {"L": [{"N": "1"}, {"M": {"x": {"NS": ["1", "2"]}}}]},
                "n": {"NULL": True},
            },
            "ConditionExpression": "attribute_not_exists(#0)",
            "ExpressionAttributeNames": {"#0": "pk"},
        },
        duplicate=True,
    )


def test_update_becomes_an_update_item_that_requires_the_item_to_exist() -> None:
    write = write_plan(
        "UPDATE tab SET a = 1, b.c = b.c + 2 SET l = list_append(l, [1]) REMOVE d[0] SET s = set_add(s, <<'x'>>) "
        "SET t = set_delete(t, <<1>>) WHERE sk = 'b' AND pk = 'a' AND (q <> 5 OR r = 1) RETURNING MODIFIED NEW *"
    )
    assert write.operation == "UpdateItem"
    assert write.request["Key"] == {"pk": {"S": "a"}, "sk": {"S": "b"}}
    assert write.request["UpdateExpression"] == (
        "SET #3 = :4, #4.#5 = #4.#5 + :5, #6 = list_append(#6, :6) REMOVE #7[0] ADD #8 :7 DELETE #9 :8"
    )
    assert write.request["ConditionExpression"] == "attribute_exists(#0) AND (#1 <> :2 OR #2 = :3)"
    assert write.request["ReturnValues"] == "UPDATED_NEW"
    assert set(write.request["ExpressionAttributeValues"]) == {f":{n}" for n in range(2, 9)}


def test_from_first_syntax_is_equivalent_to_an_update_statement() -> None:
    first = write_plan("FROM tab WHERE pk = 'a' AND sk = 'b' SET c = 1 REMOVE d RETURNING ALL NEW *")
    assert first == write_plan("UPDATE tab SET c = 1 REMOVE d WHERE pk = 'a' AND sk = 'b' RETURNING ALL NEW *")


def test_delete_of_a_missing_item_succeeds_regardless_of_its_conditions() -> None:
    write = write_plan("DELETE FROM tab WHERE pk = 'a' AND sk = 'b' AND q = 5 AND r = 6")
    assert write.request["ConditionExpression"] == "attribute_not_exists(#0) OR #1 = :2 AND #2 = :3"
    assert "ConditionExpression" not in write_plan("DELETE FROM tab WHERE pk = 'a' AND sk = 'b'").request


@pytest.mark.parametrize(
    ("where", "message"),
    [
        ("pk = 'a'", "Where clause does not contain a mandatory equality on all key attributes"),
        ("sk = 'a'", "Where clause does not contain a mandatory equality on all key attributes"),
        ("pk IN ['a'] AND sk = 'b'", "Where clause does not contain a mandatory equality on all key attributes"),
        ("pk = 'a' OR sk = 'b'", "Where clause does not contain a mandatory equality on all key attributes"),
        (
            "pk = 'a' AND sk = 'b' AND pk = 'c'",
            "Multiple conditions on same key pk. Only single item Update/Insert/Delete are supported",
        ),
        ("pk = 'a' AND sk = 1", WRONG_TYPE + "sk"),
    ],
)
def test_update_and_delete_must_specify_exactly_one_key(where: str, message: str) -> None:
    assert refusal(write_plan, f"UPDATE tab SET a = 1 WHERE {where}").validation_message == message
    assert refusal(write_plan, f"DELETE FROM tab WHERE {where}").validation_message == message


@pytest.mark.parametrize(
    ("item", "message"),
    [
        ("{'pk': 'a'}", "Key attribute should be present in the item: Key sk"),
        ("{'pk': 1, 'sk': 'b'}", WRONG_TYPE + "pk"),
    ],
)
def test_insert_without_a_valid_key_is_refused(item: str, message: str) -> None:
    assert refusal(write_plan, f"INSERT INTO tab VALUE {item}").validation_message == message


def test_repeated_identical_key_condition_is_accepted() -> None:
    assert write_plan("DELETE FROM tab WHERE pk = 'a' AND pk = 'a'", HASH).request["Key"] == {"pk": {"S": "a"}}


# Statements of transactions.


def transaction_plan(text: str) -> Write:
    statement = parse_statement(text, in_transaction=True)
    assert not isinstance(statement, Select)
    return plan_action(statement, bind(statement, []), COMPOSITE)


def test_exists_statement_is_planned_as_a_condition_check() -> None:
    assert transaction_plan("EXISTS(SELECT * FROM tab WHERE pk = 'a' AND sk = 'b' AND n > 1)") == Write(
        "ConditionCheck",
        {
            "TableName": "tab",
            "Key": {"pk": {"S": "a"}, "sk": {"S": "b"}},
            "ConditionExpression": "#0 > :2",
            "ExpressionAttributeNames": {"#0": "n"},
            "ExpressionAttributeValues": {":2": {"N": "1"}},
        },
    )


@pytest.mark.parametrize("where", ["", "WHERE pk = 'a' AND n = 1", "WHERE pk = 'a' AND sk = 'b'", "WHERE n = 1"])
def test_exists_requires_the_full_key_and_an_additional_condition(where: str) -> None:
    message = "EXISTS() must contain a single item read with additional condition"
    assert refusal(transaction_plan, f"EXISTS(SELECT * FROM tab {where})").validation_message == message


@pytest.mark.parametrize(
    "text",
    [
        "INSERT INTO tab VALUE {'pk': 'a', 'sk': 'b'}",
        "UPDATE tab SET c = 1 WHERE pk = 'a' AND sk = 'b' AND d = 2",
        "DELETE FROM tab WHERE pk = 'a' AND sk = 'b' AND d = 2",
    ],
)
def test_write_has_the_same_plan_inside_and_outside_a_transaction(text: str) -> None:
    assert transaction_plan(text) == write_plan(text)


@pytest.mark.parametrize("where", ["pk = 'a'", "pk = 'a' AND sk = 'b' AND pk = 'c'"])
def test_write_in_a_transaction_must_specify_exactly_one_full_primary_key(where: str) -> None:
    assert refusal(transaction_plan, f"DELETE FROM tab WHERE {where}").validation_message == (
        "The provided key element does not match the schema"
    )


@pytest.mark.parametrize(
    ("text", "request_"),
    [
        ("SELECT * FROM tab WHERE sk = 'b' AND pk = 'a'", {}),
        (
            "SELECT m.x, l[0] FROM tab WHERE pk = 'a' AND sk = 'b'",
            {"ProjectionExpression": "#0[0], #1.#2", "ExpressionAttributeNames": {"#0": "l", "#1": "m", "#2": "x"}},
        ),
        ("SELECT * FROM tab WHERE pk = 'a'", None),
        ("SELECT * FROM tab WHERE pk = 'a' AND sk = 'b' AND n = 1", None),
    ],
)
def test_select_in_a_transaction_must_read_one_item_by_its_key(text: str, request_: dict[str, Any] | None) -> None:
    statement = parse_statement(text, in_transaction=True)
    assert isinstance(statement, Select)
    key = {"TableName": "tab", "Key": {"pk": {"S": "a"}, "sk": {"S": "b"}}}
    assert plan_get(statement, bind(statement, []), COMPOSITE) == (None if request_ is None else key | request_)


# NextToken.


def test_next_token_is_valid_only_for_its_statement_and_parameters() -> None:
    statement = parse_statement("SELECT * FROM tab WHERE pk = ?")
    values = bind(statement, [{"S": "a"}])
    position = Position(0, {"pk": {"S": "a"}, "sk": {"N": "1"}})
    token = encode_token(statement, values, position)
    assert decode_token(statement, bind(statement, [{"S": "a"}]), token) == position
    mismatch = "NextToken does not match request"
    assert refusal(decode_token, statement, bind(statement, [{"S": "b"}]), token).validation_message == mismatch
    other = parse_statement("SELECT * FROM tab2 WHERE pk = ?")
    assert refusal(decode_token, other, bind(other, [{"S": "a"}]), token).validation_message == mismatch


@pytest.mark.parametrize("token", ["garbage", "AAAA", "é", "AQ==", "Av////////////////////8="])
def test_malformed_next_token_is_invalid(token: str) -> None:
    statement = parse_statement("SELECT * FROM tab")
    assert refusal(decode_token, statement, {}, token).validation_message == "Invalid NextToken"


# The plan for a random WHERE clause selects exactly the items that match the clause.

_texts = st.sampled_from(["", "a", "ab", "b", "c"])
_key_texts = st.sampled_from(["a", "ab", "b", "c"])
_operators = st.sampled_from(["=", "<>", "<", "<=", ">", ">="])
_atoms = st.one_of(
    st.builds(lambda value: f"pk = '{value}'", _key_texts),
    st.builds(lambda values: f"pk IN [{', '.join(map(repr, values))}]", st.lists(_key_texts, min_size=1, max_size=3)),
    st.builds(lambda operator, value: f"sk {operator} '{value}'", _operators, _key_texts),
    st.builds(lambda bounds: f"sk BETWEEN '{min(bounds)}' AND '{max(bounds)}'", st.tuples(_key_texts, _key_texts)),
    st.builds(lambda prefix: f"begins_with(sk, '{prefix}')", _key_texts),
    st.builds(lambda operator, value: f"x {operator} '{value}'", _operators, _texts),
    st.sampled_from(["x IS MISSING", "attribute_exists(x) = false", "y.z = 1"]),
)
_wheres = st.recursive(
    _atoms,
    lambda inner: st.one_of(
        st.builds(lambda parts: " AND ".join(f"({part})" for part in parts), st.lists(inner, min_size=2, max_size=3)),
        st.builds(lambda parts: " OR ".join(f"({part})" for part in parts), st.lists(inner, min_size=2, max_size=3)),
        st.builds(lambda part: f"NOT ({part})", inner),
    ),
    max_leaves=6,
)
_ITEMS: list[Item] = [
    {"pk": {"S": pk}, "sk": {"S": sk}, **extra}
    for pk in ("a", "ab", "b", "c")
    for sk in ("a", "ab", "b", "c")
    for extra in ({}, {"x": {"S": "b"}}, {"x": {"S": ""}, "y": {"M": {"z": {"N": "1"}}}})
]


def _planned(statement: Select, values: Item) -> SelectPlan | None:
    """The plan, or None for a WHERE clause that DynamoDB also refuses."""
    try:
        return plan_select(statement, values, COMPOSITE, None)
    except DynamoError as error:
        if error.message in (OVERLAPPING, TOO_MANY_READS):
            return None
        raise


def _simulated(read: Read) -> list[Item]:
    """The items that the native request returns, before the residual filter is applied."""
    request = read.request
    bindings = Bindings(request.get("ExpressionAttributeNames"), request.get("ExpressionAttributeValues"))
    items = _ITEMS
    if "Key" in request:
        return [item for item in items if {"pk": item["pk"], "sk": item["sk"]} == request["Key"]]
    for member in ("KeyConditionExpression", "FilterExpression"):
        if member in request:
            condition = parse_condition(request[member])
            items = [item for item in items if matches(condition, item, bindings)]
    return items


@settings(max_examples=examples(200))
@given(_wheres)
def test_planned_reads_return_exactly_the_items_that_match_the_where_clause(where: str) -> None:
    statement = parse_statement(f"SELECT * FROM tab WHERE {where}")
    assert isinstance(statement, Select)
    values = bind(statement, [])
    assert statement.where is not None
    bindings = Bindings(statement.where.names, values)
    wanted = [item for item in _ITEMS if matches(statement.where.condition, item, bindings)]
    plan = _planned(statement, values)
    if plan is None:
        return
    found: list[Item] = []
    for read in plan.reads:
        assert "KeyConditionExpression" not in read.request or "sk" not in _filter_names(read)
        items = _simulated(read)
        found += items if read.residual is None else [item for item in items if read.residual.holds(item)]
    assert sorted(map(str, found)) == sorted(map(str, wanted)), where


def _filter_names(read: Read) -> set[str]:
    """The attributes that a FilterExpression names: a native Query refuses key attributes there."""
    text = read.request.get("FilterExpression")
    if text is None:
        return set()
    names = read.request["ExpressionAttributeNames"]
    return {names[placeholder] for placeholder in parse_condition(text).names}
