"""The permissions of SearchVectors."""

from typing import Any

import pytest
from access_bench import THINGS, Json, allow, auth_error, change_table, deny, recorded_needs, stored_policy, user

from access.least_privilege import needs_of, policy_for

pytestmark = pytest.mark.unit

ACTION, INDEX = "dynamodb:SearchVectors", f"{THINGS}/index/near"
SEARCH = {
    "TableName": "things",
    "IndexName": "near",
    "SearchVector": [{"N": "1"}],
    "TopK": 1,
    "ProjectionExpression": "pk",
    "SearchConditionExpression": "pk = :a",
    "ExpressionAttributeValues": {":a": {"S": "a"}},
}


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table("things", "pk S")
    return store_bench


@pytest.mark.parametrize(
    ("statement", "is_allowed"),
    [
        (allow(ACTION, INDEX), True),
        (allow(ACTION, [THINGS, f"{THINGS}/index/other"]), False),
        (allow(["dynamodb:Query", "dynamodb:Scan"]), False),
        *((allow(Null={f"dynamodb:{key}": "false"}), False) for key in ("LeadingKeys", "Attributes", "Select")),
    ],
)
def test_vector_search_needs_the_search_vectors_permission_on_the_index(
    bench: Any, statement: Json, is_allowed: bool
) -> None:
    assert (not auth_error(bench, user(statement), "SearchVectors", SEARCH)) is is_allowed


def test_vector_search_enforces_the_table_resource_policy_and_kms_permission(bench: Any) -> None:
    change_table(bench, ResourcePolicy=stored_policy(allow(ACTION, INDEX)))
    assert not auth_error(bench, user(), "SearchVectors", SEARCH)
    change_table(bench, ResourcePolicy=stored_policy(deny(ACTION, INDEX)))
    assert "explicit deny" in auth_error(bench, user(allow()), "SearchVectors", SEARCH)
    change_table(bench, key_arn="arn:aws:kms:us-east-1:000000000000:key/own")
    assert "kms:Decrypt" in auth_error(bench, user(allow(ACTION)), "SearchVectors", SEARCH)


def test_generated_policy_puts_no_conditions_on_the_vector_search_permission(bench: Any) -> None:
    needs = recorded_needs(bench, "PutItem", {"TableName": "things", "Item": {"pk": {"S": "a"}}})
    needs += recorded_needs(bench, "SearchVectors", SEARCH)
    put, search = policy_for(needs_of({"Needs": needs}), leading_keys=True, attributes=True)["Statement"]
    assert "Condition" in put
    assert search == allow([ACTION], [INDEX])
