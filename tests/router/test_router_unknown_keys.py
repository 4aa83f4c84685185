"""A condition key that AWS would set, but whose value Trizone cannot know, never lets a request through."""

from typing import Any

import pytest
from access_bench import allow, deny, user

from access.callers import Need
from access.evaluation import evaluate

pytestmark = pytest.mark.unit

LINK = {"aws:sourcevpce": ("office",)}


def is_allowed(action: str, context: Any, *statements: Any) -> bool:
    return evaluate(user(*statements).principal, Need(action, "*"), context).is_allowed


@pytest.mark.parametrize("key", ["aws:SourceVpc", "aws:SourceVpcArn", "aws:VpceAccount"])
def test_condition_on_the_vpc_fails_closed_only_on_a_private_link(key: str) -> None:
    for statements in ([allow(), deny(StringEquals={key: "a"})], [allow(StringEqualsIfExists={key: "a"})]):
        assert not is_allowed("dynamodb:GetItem", LINK, *statements)
        assert is_allowed("dynamodb:GetItem", {}, *statements)


def test_value_that_a_simulation_supplies_is_compared() -> None:
    denial = deny(StringEquals={"aws:SourceVpc": "vpc-1"})
    assert is_allowed("dynamodb:GetItem", LINK | {"aws:sourcevpc": ("vpc-2",)}, allow(), denial)


@pytest.mark.parametrize(
    ("action", "condition"),
    [
        ("s3:GetObject", {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}),
        ("kms:DisableKey", {"NumericLessThan": {"kms:TrailingDaysWithoutKeyUsage": "30"}}),
        ("kms:ScheduleKeyDeletion", {"NumericLessThan": {"kms:TrailingDaysWithoutKeyUsage": "30"}}),
    ],
)
def test_deny_on_an_unknown_key_applies_only_to_the_actions_that_have_it(action: str, condition: Any) -> None:
    assert not is_allowed(action, {}, allow(), deny(**condition))
    assert is_allowed("dynamodb:GetItem", {}, allow(), deny(**condition))


@pytest.mark.parametrize("key", ["aws:PrincipalOrgID", "aws:SourceArn", "aws:VpceOrgID"])
def test_key_that_aws_would_not_set_either_stays_absent(key: str) -> None:
    assert is_allowed("dynamodb:GetItem", LINK, allow(), deny(StringEquals={key: "a"}))
