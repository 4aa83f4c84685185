"""Expressions: reserved words, placeholders, limits, errors that do not depend on an item, and updates.

Sources: developer guide (expressions, reserved words, quotas), recorded responses of the service.
"""

from collections.abc import Callable
from decimal import Decimal
from typing import Any

import pytest
from conformance_support import CONDITION_FAILED, INVALID, ONE_ERROR, VALIDATION, Tables, item, values
from refusals import refusal

pytestmark = [pytest.mark.cluster, pytest.mark.fast]


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    return tables.create("pk")


def condition(text: str, names: Any = None, **placeholders: Any) -> dict[str, Any]:
    request: dict[str, Any] = {"ConditionExpression": text}
    if names:
        request["ExpressionAttributeNames"] = names
    if placeholders:
        request["ExpressionAttributeValues"] = values(**placeholders)
    return request


SYNTAX = "Invalid ConditionExpression: Syntax error; "
INVALID_CONDITIONS = [
    pytest.param(condition(""), "Invalid ConditionExpression: The expression can not be empty;", id="empty"),
    pytest.param(condition("a = :v AND", v=1), SYNTAX + 'token: "<EOF>", near: "AND"', id="ends too early"),
    pytest.param(condition("a = :v)", v=1), SYNTAX + 'token: ")", near: ":v)"', id="one parenthesis too many"),
    pytest.param(
        condition("status = :v", v=1),
        "Invalid ConditionExpression: Attribute name is a reserved keyword; reserved keyword: status",
        id="reserved word",
    ),
    pytest.param(
        condition("a.size = :v", v=1),
        "Invalid ConditionExpression: Attribute name is a reserved keyword; reserved keyword: size",
        id="reserved word inside a path",
    ),
    pytest.param(
        condition("((a = :v))", v=1),
        "Invalid ConditionExpression: The expression has redundant parentheses;",
        id="redundant parentheses",
    ),
    pytest.param(
        condition("#n = :v", v=1),
        "Invalid ConditionExpression: An expression attribute name used in the document path is not defined; "
        "attribute name: #n",
        id="undefined name",
    ),
    pytest.param(
        condition("a = :w", v=1),
        "Invalid ConditionExpression: An expression attribute value used in expression is not defined; "
        "attribute value: :w",
        id="undefined value",
    ),
    pytest.param(
        condition("a = :v", v=1, w=2),
        "Value provided in ExpressionAttributeValues unused in expressions: keys: {:w}",
        id="unused value",
    ),
    pytest.param(
        condition("a = :v", {"#n": "n"}, v=1),
        "Value provided in ExpressionAttributeNames unused in expressions: keys: {#n}",
        id="unused name",
    ),
    pytest.param(
        condition("unknown(a)"),
        "Invalid ConditionExpression: Invalid function name; function: unknown",
        id="unknown function",
    ),
    pytest.param(
        condition("attribute_exists(a, b)"),
        "Invalid ConditionExpression: Incorrect number of operands for operator or function; operator or function: "
        "attribute_exists, number of operands: 2",
        id="too many operands",
    ),
    pytest.param(
        condition("begins_with(a, :v)", v=1),
        "Invalid ConditionExpression: Incorrect operand type for operator or function; operator or function: "
        "begins_with, operand type: N",
        id="prefix of a number",
    ),
    pytest.param(
        condition("a < :v", v=True),
        "Invalid ConditionExpression: Incorrect operand type for operator or function; operator or function: <, "
        "operand type: BOOL",
        id="ordering comparison of booleans",
    ),
    pytest.param(
        condition("attribute_type(a, :v)", v="X"),
        "Invalid ConditionExpression: Invalid attribute type name found; type: X, valid types: "
        "{S,SS,N,NS,B,BS,BOOL,NULL,L,M}",
        id="unknown type",
    ),
    pytest.param(
        condition("a = a"),
        "Invalid ConditionExpression: The first operand must be distinct from the remaining operands for this operator "
        "or function; operator: =, first operand: [a]",
        id="attribute compared with itself",
    ),
    pytest.param(
        condition("a BETWEEN :x AND :y", x=2, y=1),
        "Invalid ConditionExpression: The BETWEEN operator requires upper bound to be greater than or equal to lower "
        "bound; lower bound operand: AttributeValue: {N:2}, upper bound operand: AttributeValue: {N:1}",
        id="BETWEEN with reversed bounds",
    ),
    pytest.param(
        condition("a BETWEEN :x AND :y", x=2, y="b"),
        "Invalid ConditionExpression: The BETWEEN operator requires same data type for lower and upper bounds; lower "
        "bound operand: AttributeValue: {N:2}, upper bound operand: AttributeValue: {S:b}",
        id="BETWEEN of two types",
    ),
]


@pytest.mark.parametrize(("members", "message"), INVALID_CONDITIONS)
def test_invalid_condition_is_refused_even_when_the_item_is_missing(
    client: Any, table: str, members: dict[str, Any], message: str
) -> None:
    key = item(pk="absent")
    for call, request in ((client.put_item, {"Item": key}), (client.delete_item, {"Key": key})):
        assert refusal(call, TableName=table, **request, **members) == (VALIDATION, ONE_ERROR + message)
    assert "Item" not in client.get_item(TableName=table, Key=key, ConsistentRead=True)


def test_expression_is_limited_to_4096_bytes(client: Any, table: str) -> None:
    longest = "attribute_not_exists(" + "a" * (4096 - len("attribute_not_exists()")) + ")"
    client.put_item(TableName=table, Item=item(pk="long"), ConditionExpression=longest)
    code, message = refusal(client.put_item, TableName=table, Item=item(pk="long"), ConditionExpression=longest + " ")
    assert code == VALIDATION
    assert message.startswith(
        ONE_ERROR + "Invalid ConditionExpression: Expression size has exceeded the maximum allowed size;"
    )


def test_expression_with_more_than_300_operators_is_refused(client: Any, table: str) -> None:
    # 150 comparisons and 149 ANDs are 299 operators.
    text = " AND ".join("a <> :v" for _ in range(150))
    client.put_item(TableName=table, Item=item(pk="wide"), **condition(text, v=1))
    code, message = refusal(
        client.put_item, TableName=table, Item=item(pk="wide"), **condition(text + " AND b <> :v", v=1)
    )
    assert code == VALIDATION
    assert message.startswith(ONE_ERROR + "Invalid ConditionExpression: The expression contains too many operators")


def test_in_operator_is_limited_to_100_operands(client: Any, table: str) -> None:
    def put_with_operands(count: int) -> None:
        placeholders = {f"v{n}": n for n in range(count)}
        text = f"NOT a IN ({', '.join(':' + name for name in placeholders)})"
        client.put_item(TableName=table, Item=item(pk="in"), **condition(text, **placeholders))

    put_with_operands(100)
    assert refusal(put_with_operands, 101).code == VALIDATION


# --- updates ----------------------------------------------------------------------------------------------------------

BEFORE = item(n=5, s="text", l=[1, 2, 3], m={"a": 1, "b": {"c": 2}}, words={"a", "b"}, numbers={1, 2})

UPDATES = [
    pytest.param("SET n = n + :v", {"v": 2}, {"n": {"N": "7"}}, id="sum"),
    pytest.param("SET n = :v - n", {"v": 2}, {"n": {"N": "-3"}}, id="difference"),
    pytest.param("SET n = n - :v", {"v": 7}, {"n": {"N": "-2"}}, id="decrement"),
    pytest.param("SET n = n + :v", {"v": Decimal("1E-27")}, {"n": {"N": "5." + "0" * 26 + "1"}}, id="exact sum"),
    pytest.param("SET n = :v", {"v": "new"}, item(n="new"), id="a value of another type"),
    pytest.param("SET n = if_not_exists(n, :v) + :v", {"v": 3}, item(n=8), id="counter"),
    pytest.param(
        "SET x = if_not_exists(n, :v)", {"v": 9}, {"x": {"N": "5"}}, id="if_not_exists of an existing attribute"
    ),
    pytest.param(
        "SET x = if_not_exists(y, :v)", {"v": 9}, {"x": {"N": "9"}}, id="if_not_exists of a missing attribute"
    ),
    pytest.param("SET l = list_append(l, :v)", {"v": [4]}, item(l=[1, 2, 3, 4]), id="append"),
    pytest.param("SET l = list_append(:v, l)", {"v": [0]}, item(l=[0, 1, 2, 3]), id="prepend"),
    pytest.param("SET l[1] = :v", {"v": 9}, item(l=[1, 9, 3]), id="element of a list"),
    pytest.param("SET l[9] = :v", {"v": 9}, item(l=[1, 2, 3, 9]), id="element beyond the list is appended"),
    pytest.param("SET m.b.c = :v", {"v": 9}, item(m={"a": 1, "b": {"c": 9}}), id="inside a map"),
    pytest.param("SET n = s, s = n", {}, {"n": {"S": "text"}, "s": {"N": "5"}}, id="operands read the original item"),
    pytest.param("REMOVE s, m.a, l[0]", {}, {"s": None} | item(l=[2, 3], m={"b": {"c": 2}}), id="remove"),
    pytest.param("REMOVE l[0], l[2]", {}, item(l=[2]), id="list indexes refer to the original list"),
    pytest.param("REMOVE absent", {}, {}, id="remove a missing attribute"),
    pytest.param("ADD n :v, x :v", {"v": -6}, item(n=-1, x=-6), id="add to an existing and a missing number"),
    pytest.param("ADD words :v", {"v": {"c"}}, item(words={"a", "b", "c"}), id="add to a set"),
    pytest.param("DELETE words :v", {"v": {"a", "z"}}, item(words={"b"}), id="delete from a set"),
    pytest.param("DELETE words :v", {"v": {"a", "b"}}, {"words": None}, id="an emptied set is removed"),
    pytest.param("DELETE absent :v", {"v": {"a"}}, {}, id="delete from a missing set"),
    pytest.param(
        "SET n = :v REMOVE s ADD numbers :w DELETE words :x",
        {"v": 1, "w": {3}, "x": {"a"}},
        {"s": None} | item(n=1, numbers={1, 2, 3}, words={"b"}),
        id="all clauses",
    ),
]


def canonical(found: dict[str, Any]) -> dict[str, Any]:
    """The item with the elements of its sets sorted."""
    return {
        name: {kind: sorted(content) if kind in ("SS", "NS", "BS") else content for kind, content in typed.items()}
        for name, typed in found.items()
    }


@pytest.mark.parametrize(("text", "placeholders", "changed"), UPDATES)
def test_update_expression_changes_the_item(
    client: Any, table: str, request: pytest.FixtureRequest, text: str, placeholders: Any, changed: dict[str, Any]
) -> None:
    key = item(pk=request.node.name)
    client.put_item(TableName=table, Item=key | BEFORE)
    members = {"ExpressionAttributeValues": values(**placeholders)} if placeholders else {}
    response = client.update_item(TableName=table, Key=key, UpdateExpression=text, ReturnValues="ALL_NEW", **members)
    expected = {name: content for name, content in (key | BEFORE | changed).items() if content is not None}
    assert canonical(response["Attributes"]) == canonical(expected)
    stored = client.get_item(TableName=table, Key=key, ConsistentRead=True)["Item"]
    assert canonical(stored) == canonical(expected)


INVALID_UPDATES = [
    pytest.param(
        "SET pk = :v", {"v": "b"}, INVALID + "Cannot update attribute pk. This attribute is part of the key", id="key"
    ),
    pytest.param("", {}, "Invalid UpdateExpression: The expression can not be empty;", id="empty"),
    pytest.param(
        "INVALID SYNTAX HERE",
        {},
        'Invalid UpdateExpression: Syntax error; token: "INVALID", near: "INVALID SYNTAX"',
        id="no clause",
    ),
    pytest.param(
        "SET a = :v",
        {},
        "Invalid UpdateExpression: An expression attribute value used in expression is not defined; "
        "attribute value: :v",
        id="undefined value",
    ),
    pytest.param(
        "SET a = :v SET b = :v",
        {"v": 1},
        'Invalid UpdateExpression: The "SET" section can only be used once in an update expression;',
        id="one clause twice",
    ),
    pytest.param(
        "SET a = :v, a.b = :v",
        {"v": 1},
        "Invalid UpdateExpression: Two document paths overlap with each other; must remove or rewrite one of these "
        "paths; path one: [a], path two: [a, b]",
        id="paths that overlap",
    ),
    pytest.param(
        "SET a[0] = :v, a.b = :v",
        {"v": 1},
        "Invalid UpdateExpression: Two document paths conflict with each other; must remove or rewrite one of these "
        "paths; path one: [a, [0]], path two: [a, b]",
        id="paths that conflict",
    ),
    pytest.param(
        "ADD a :v",
        {"v": "s"},
        "Invalid UpdateExpression: Incorrect operand type for operator or function; operator: ADD, operand type: "
        "STRING, typeSet: ALLOWED_FOR_ADD_OPERAND",
        id="add a string",
    ),
    pytest.param(
        "DELETE a :v",
        {"v": 1},
        "Invalid UpdateExpression: Incorrect operand type for operator or function; operator: DELETE, operand type: "
        "NUMBER, typeSet: ALLOWED_FOR_ADD_OPERAND",
        id="delete a number",
    ),
    pytest.param(
        "SET a = b",
        {},
        "The provided expression refers to an attribute that does not exist in the item",
        id="missing source attribute",
    ),
    pytest.param(
        "SET a.b = :v",
        {"v": 1},
        "The document path provided in the update expression is invalid for update",
        id="path through a missing attribute",
    ),
]


@pytest.mark.parametrize(("text", "placeholders", "message"), INVALID_UPDATES)
def test_invalid_update_is_refused_and_creates_no_item(
    client: Any, table: str, text: str, placeholders: Any, message: str
) -> None:
    members = {"ExpressionAttributeValues": values(**placeholders)} if placeholders else {}
    key = item(pk=f"absent {text}")
    # Errors that depend on the table or the item have no prefix.
    prefix = ONE_ERROR if message.startswith("Invalid UpdateExpression") else ""
    assert refusal(client.update_item, TableName=table, Key=key, UpdateExpression=text, **members) == (
        VALIDATION,
        prefix + message,
    )
    assert "Item" not in client.get_item(TableName=table, Key=key, ConsistentRead=True)


# --- conditions -------------------------------------------------------------------------------------------------------


def writes(client: Any, key: dict[str, Any]) -> list[tuple[Callable[..., Any], dict[str, Any]]]:
    """A put, a delete and an update of one item. The update uses the placeholder `:v`."""
    return [
        (client.put_item, {"Item": key}),
        (client.delete_item, {"Key": key}),
        (client.update_item, {"Key": key, "UpdateExpression": "SET w = :v"}),
    ]


def test_put_update_and_delete_apply_only_when_the_condition_holds(client: Any, table: str) -> None:
    key, before = item(pk="guarded"), item(pk="guarded", v=1)
    outcomes = [key, None, before | item(w=1)]
    for (call, request), after in zip(writes(client, key), outcomes, strict=True):
        client.put_item(TableName=table, Item=before)
        for guard in (condition("v = :v", v=2), condition("attribute_not_exists(pk) AND v = :v", v=1)):
            assert refusal(call, TableName=table, **request, **guard) == CONDITION_FAILED
        assert client.get_item(TableName=table, Key=key, ConsistentRead=True)["Item"] == before
        call(TableName=table, **request, **condition("attribute_exists(pk) AND v = :v", v=Decimal("1.0")))
        assert client.get_item(TableName=table, Key=key, ConsistentRead=True).get("Item") == after


@pytest.mark.parametrize("requested", [True, False], ids=["requested", "not requested"])
def test_failed_condition_returns_the_item_only_on_request(client: Any, table: str, requested: bool) -> None:
    before = item(pk="shown", v=1)
    client.put_item(TableName=table, Item=before)
    members = {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"} if requested else {}
    for call, request in writes(client, item(pk="shown")):
        failure = refusal(call, TableName=table, **request, **condition("v = :v", v=2), **members)
        assert failure == CONDITION_FAILED
        assert failure.error.response.get("Item") == (before if requested else None)
