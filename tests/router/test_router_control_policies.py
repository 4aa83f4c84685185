"""Resource policies of a table."""

from typing import Any

import pytest
from control_bench import ARN, INVALID, VALIDATION, Bench
from refusals import refusal

pytestmark = pytest.mark.unit


@pytest.fixture
def bench() -> Bench:
    return Bench()


POLICY = '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Resource": "*"}]}'
CANONICAL = '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Resource":"*"}]}'
NO_POLICY_FOUND = ("PolicyNotFoundException", f"Resource-based policy not found for the provided ResourceArn: {ARN}")
POLICY_REVISION = "Resource-based policy not found for the provided ResourceArn: Requested "


def test_policy_put_and_delete_check_the_expected_revision(bench: Bench) -> None:
    bench.create_table()
    assert refusal(bench.call, "GetResourcePolicy", ResourceArn=ARN) == NO_POLICY_FOUND
    assert refusal(bench.call, "DeleteResourcePolicy", ResourceArn=ARN, ExpectedRevisionId="7") == (
        "PolicyNotFoundException",
        f"{POLICY_REVISION}update for policy with revision id 7, but table music has no associated policy.",
    )
    assert (
        refusal(bench.call, "PutResourcePolicy", ResourceArn=ARN, Policy=POLICY, ExpectedRevisionId="7").code
        == "PolicyNotFoundException"
    )
    first = bench.call("PutResourcePolicy", ResourceArn=ARN, Policy=POLICY, ExpectedRevisionId="NO_POLICY")[
        "RevisionId"
    ]
    assert bench.call("GetResourcePolicy", ResourceArn=ARN) == {"Policy": CANONICAL, "RevisionId": first}
    assert bench.call("PutResourcePolicy", ResourceArn=ARN, Policy=CANONICAL)["RevisionId"] == first
    other = POLICY.replace("Allow", "Deny")
    second = bench.call("PutResourcePolicy", ResourceArn=ARN, Policy=other, ExpectedRevisionId=first)["RevisionId"]
    assert second != first
    stale = (
        "PolicyNotFoundException",
        f"{POLICY_REVISION}update for policy with revision id {first}, but the policy associated to target table music "
        f"has revision id {second}.",
    )
    assert refusal(bench.call, "PutResourcePolicy", ResourceArn=ARN, Policy=POLICY, ExpectedRevisionId=first) == stale
    assert refusal(bench.call, "DeleteResourcePolicy", ResourceArn=ARN, ExpectedRevisionId=first) == stale
    assert refusal(bench.call, "PutResourcePolicy", ResourceArn=ARN, Policy=POLICY, ExpectedRevisionId="NO_POLICY") == (
        "PolicyNotFoundException",
        f"{POLICY_REVISION}policy update expecting none to be present for table music, but a policy exists with "
        f"revision id {second}.",
    )
    assert bench.call("DeleteResourcePolicy", ResourceArn=ARN) == {"RevisionId": second}
    assert bench.call("DeleteResourcePolicy", ResourceArn=ARN) == {}
    assert refusal(bench.call, "GetResourcePolicy", ResourceArn=ARN) == NO_POLICY_FOUND


def test_table_can_be_created_with_a_policy(bench: Bench) -> None:
    bench.create_table(ResourcePolicy=POLICY)
    assert bench.call("GetResourcePolicy", ResourceArn=ARN)["Policy"] == CANONICAL


BAD_POLICY = INVALID + "Invalid policy document: "


@pytest.mark.parametrize(
    ("members", "error"),
    [
        pytest.param({"Policy": "{not json"}, BAD_POLICY + "This policy contains invalid Json", id="invalid JSON"),
        pytest.param({"Policy": ""}, BAD_POLICY + "This policy contains invalid Json", id="empty"),
        pytest.param(
            {"Policy": '{"Statement": []}'},
            BAD_POLICY + "Could not parse the policy: Statement is empty!",
            id="no statement",
        ),
        pytest.param(
            {"Policy": '{"Statement": [{"Effect": "Allow"}]}'},
            BAD_POLICY + "Missing required field Resource",
            id="no resource",
        ),
        pytest.param(
            {"Policy": POLICY + " " * 20480}, INVALID + "Maximum policy size of 20480 bytes exceeded", id="too large"
        ),
        pytest.param({"ResourceArn": "music"}, INVALID + "ARNs must start with 'arn:': music", id="a name"),
        pytest.param(
            {"ResourceArn": f"{ARN}/index/i"},
            INVALID
            + f"Invalid resource arn provided, only table or stream is accepted. Provided resource arn: {ARN}/index/i",
            id="an index",
        ),
        pytest.param(
            {"ResourceArn": f"{ARN}/backup/1"},
            INVALID + f"Provided Arn is not a DynamoDB resource arn: {ARN}/backup/1",
            id="a backup",
        ),
        pytest.param(
            {"ResourceArn": ARN.replace("000000000000", "123456789012")},
            "This action is only supported by accounts that match the resource owner’s account. "
            "Trizone has only one account: use 000000000000 in ARNs, or create the cluster with --account-id",
            id="another account",
        ),
    ],
)
def test_invalid_policy_or_resource_arn_is_refused(bench: Bench, members: dict[str, Any], error: str) -> None:
    bench.create_table()
    request = {"ResourceArn": ARN, "Policy": POLICY} | members
    assert refusal(bench.call, "PutResourcePolicy", **request) == (VALIDATION, error)
