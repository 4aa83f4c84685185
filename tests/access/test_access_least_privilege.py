"""Generating a policy from recorded needs, and comparing a policy with them."""

from typing import Any

import pytest

from access.accounts import user_principal
from access.callers import Need, Principal
from access.evaluation import evaluate
from access.least_privilege import LEADING_KEYS_MAX, compare, needs_of, policy_for, relocate, to_terraform
from access.policy import parse_policy
from access.recording import Recording
from dynamo.arns import table_arn

pytestmark = pytest.mark.unit


def need(action: str, table: str = "orders", **keys: str) -> Need:
    context = {f"dynamodb:{key}": tuple(values.split()) for key, values in keys.items()}
    return Need(f"dynamodb:{action}", table_arn("r", table), context)


def user(document: dict[str, Any]) -> Principal:
    return user_principal("u", (parse_policy(document, "identity", "p"),), {})


def allows(document: dict[str, Any], wanted: Need) -> bool:
    return evaluate(user(document), wanted, {}).is_allowed


def test_generated_policy_groups_resources_that_need_the_same_actions() -> None:
    needs = [need("PutItem", "a"), need("GetItem", "a", leadingkeys="1"), need("GetItem", "b"), need("GetItem", "c")]
    assert policy_for(needs)["Statement"] == [
        {"Effect": "Allow", "Action": ["dynamodb:GetItem", "dynamodb:PutItem"], "Resource": [table_arn("r", "a")]},
        {"Effect": "Allow", "Action": ["dynamodb:GetItem"], "Resource": [table_arn("r", "b"), table_arn("r", "c")]},
    ]


@pytest.mark.parametrize(
    ("recorded", "written"),
    [
        ("t/stream/2030-01-01T00:00:00.000", "t/stream/*"),
        ("t/backup/0123-abc", "t/backup/*"),
        ("*/backup/*", "*/backup/*"),
        ("t/index/by-day", "t/index/by-day"),
        ("*", "*"),
        ("t*${x}", "t${*}${$}{x}"),
    ],
)
def test_generated_policy_uses_wildcards_for_stream_and_backup_ids_but_not_for_names(
    recorded: str, written: str
) -> None:
    assert policy_for([need("Query", recorded)])["Statement"][0]["Resource"] == [table_arn("r", written)]


def test_generated_policy_allows_kms_keys_only_through_dynamodb() -> None:
    key, via = "arn:aws:kms:r:000000000000:key/", {"kms:viaservice": ("dynamodb.r.amazonaws.com",)}
    document = policy_for([Need("kms:Decrypt", key + "1", via)])
    assert allows(document, Need("kms:Decrypt", key + "2", via))
    assert not allows(document, Need("kms:Decrypt", key + "1"))


def test_generated_policy_keeps_an_s3_prefix_wildcard() -> None:
    document = policy_for([Need("s3:PutObject", "arn:aws:s3:::key/exports/*")])
    assert document["Statement"][0]["Resource"] == ["arn:aws:s3:::key/exports/*"]


def test_global_arn_gets_no_region_when_a_policy_is_retargeted() -> None:
    needs = [need("Query"), Need("a:b", "arn:aws:dynamodb::000000000000:global-table/t"), Need("a:b", "*")]
    assert [moved.resource for moved in relocate(needs, account="123456789012", region="*")] == [
        "arn:aws:dynamodb:*:123456789012:table/orders",
        "arn:aws:dynamodb::123456789012:global-table/t",
        "*",
    ]


def test_generated_leading_keys_condition_allows_only_the_observed_key_prefixes() -> None:
    document = policy_for([need("PartiQLSelect", leadingkeys="USER#1 a*"), need("Scan")], leading_keys=True)
    assert allows(document, need("PartiQLSelect", leadingkeys="USER#2"))
    assert not allows(document, need("PartiQLSelect", leadingkeys="USER#2 ab"))
    assert not allows(document, need("PartiQLSelect"))


def test_leading_keys_condition_is_omitted_for_too_many_distinct_keys() -> None:
    needs = [need("GetItem", leadingkeys=str(number)) for number in range(LEADING_KEYS_MAX + 1)]
    assert policy_for(needs, leading_keys=True) == policy_for(needs)


def test_generated_policy_allows_only_the_attributes_that_requests_accessed() -> None:
    needs = [
        need("GetItem", attributes="id total", select="SPECIFIC_ATTRIBUTES"),
        need("UpdateItem", attributes="id total", returnvalues="NONE"),
        need("Query", attributes="id", select="ALL_ATTRIBUTES"),
    ]
    document = policy_for(needs, attributes=True)
    assert not allows(document, need("GetItem", attributes="id card", select="SPECIFIC_ATTRIBUTES"))
    assert not allows(document, need("GetItem", attributes="id", select="ALL_ATTRIBUTES"))
    assert not allows(document, need("UpdateItem", attributes="id", returnvalues="ALL_OLD"))
    assert allows(document, need("Query", attributes="card", select="ALL_ATTRIBUTES"))


def test_policy_audit_lists_missing_unused_and_wildcard_permissions() -> None:
    resources = [table_arn("*", "orders"), table_arn("*", "old")]
    statement = {"Effect": "Allow", "Action": ["dynamodb:Get*", "dynamodb:Scan"], "Resource": resources}
    needs = [need("GetItem"), need("PutItem", leadingkeys="1"), need("PutItem", leadingkeys="2"), need("Scan", "new")]
    found = compare(user({"Statement": statement}), needs, lambda _: {})
    assert [missing for missing, _ in found.missing] == [needs[1], needs[3]]
    assert [name for _, name in found.unused] == ["dynamodb:Scan", resources[1]]
    assert found.wildcards == [("statement 1 of policy p", "dynamodb:Get*", ["dynamodb:GetItem"])]


def test_terraform_does_not_interpolate_policy_text() -> None:
    text = to_terraform(policy_for([need("GetItem", leadingkeys="*%{a}")], leading_keys=True))
    assert '"$${*}%%{a}"' in text


def test_generated_policy_omits_conditions_if_too_many_were_recorded() -> None:
    recording = Recording(bytes_max=10_000)
    recording.add([*(need("GetItem", leadingkeys=f"A#{n}") for n in range(100)), need("PutItem", leadingkeys="1")])
    result = recording.to_json()
    assert (result["ContextDropped"], result["Overflowed"]) == (True, False)
    assert policy_for(needs_of(result), leading_keys=True) == policy_for([need("GetItem"), need("PutItem")])
    recording.add(need("GetItem", f"table{number}") for number in range(100))
    assert recording.to_json()["Overflowed"]
