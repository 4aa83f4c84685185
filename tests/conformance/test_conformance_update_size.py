"""The two size limits of an update: on its expression, and on the resulting item.

Source: AWS's published checks.
"""

import pytest
from conformance_support import VALIDATION, item, values
from refusals import refusal

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

LIMIT = 400 * 1024
TOO_LARGE = (VALIDATION, "Item size to update has exceeded the maximum allowed size")
STORED = item(k="1", m={"x": "a"}, n=0, s={"a"})


@pytest.fixture(scope="module")
def table(tables):
    return tables.create("k")


def update(table, expression, length, **more):
    operands = values(v="x" * length, **more)
    return {
        "TableName": table,
        "Key": item(k="1"),
        "UpdateExpression": expression,
        "ExpressionAttributeValues": operands,
    }


@pytest.mark.parametrize(
    ("expression", "operands", "cost"),
    [
        ("SET v = :v", {}, 23),
        ("SET m.x = :v", {}, 28),
        ("SET v = :v, n = n + :zero", {"zero": 0}, 23 + 71),
        ("SET v = :v, n = if_not_exists(n, :zero)", {"zero": 0}, 23 + 76),
        ("SET v = :v ADD n :zero", {"zero": 0}, 23 + 21),
        ("SET v = :v DELETE s :long", {"long": {"x" * 200}}, 23 + 2),
        ("SET v = :v REMOVE ww", {}, 23 + 3),
    ],
)
def test_each_clause_of_an_update_counts_towards_the_limit(client, table, expression, operands, cost):
    client.put_item(TableName=table, Item=STORED)
    client.update_item(**update(table, expression, LIMIT - cost, **operands))
    too_large = update(table, expression, LIMIT - cost + 1, **operands) | {"ConditionExpression": "attribute_exists(z)"}
    assert refusal(client.update_item, **too_large) == TOO_LARGE
    assert refusal(client.transact_write_items, TransactItems=[{"Update": too_large}]) == TOO_LARGE


def test_partiql_limits_only_the_resulting_item(client, table):
    client.put_item(TableName=table, Item=item(k="1"))
    statement = f"""UPDATE "{table}" SET v = ? WHERE k = '1'"""
    client.execute_statement(Statement=statement, Parameters=[{"S": "x" * (LIMIT - 3)}])
    assert refusal(client.execute_statement, Statement=statement, Parameters=[{"S": "x" * (LIMIT - 2)}]) == TOO_LARGE
