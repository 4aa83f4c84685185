"""Tags of a table."""

from typing import Any

import pytest
from control_bench import ARN, MISSING_ARN, NOT_FOUND, VALIDATION, Bench
from refusals import refusal

pytestmark = pytest.mark.unit


@pytest.fixture
def bench() -> Bench:
    return Bench()


def tag(key: str, value: str = "v") -> dict[str, str]:
    return {"Key": key, "Value": value}


def test_tags_are_added_replaced_listed_and_removed(bench: Bench) -> None:
    bench.create_table(Tags=[tag("a"), tag("b")])

    def listed() -> list[dict[str, str]]:
        response = bench.call("ListTagsOfResource", ResourceArn=ARN, NextToken="ignored")
        assert response.keys() == {"Tags"}
        return list(response["Tags"])

    assert listed() == [tag("a"), tag("b")]
    assert bench.call("TagResource", ResourceArn=ARN, Tags=[tag("b", ""), tag("ключ 1")]) is None
    assert listed() == [tag("a"), tag("b", ""), tag("ключ 1")]
    assert bench.call("UntagResource", ResourceArn=ARN, TagKeys=["a", "absent"]) is None
    assert listed() == [tag("b", ""), tag("ключ 1")]
    sent = len(bench.commands)
    bench.call("TagResource", ResourceArn=ARN, Tags=[tag("b", "")])
    bench.call("UntagResource", ResourceArn=ARN, TagKeys=["absent"])
    assert len(bench.commands) == sent


TOO_MANY = "Number of Tags exceed the current limit for the provided ResourceArn"
BAD_ARN = "Invalid TableArn: Invalid ResourceArn provided as input "


@pytest.mark.parametrize(
    ("name", "members", "error"),
    [
        pytest.param("TagResource", {"Tags": []}, (VALIDATION, "Invalid TableArn"), id="no arn"),
        pytest.param(
            "TagResource",
            {"ResourceArn": "music", "Tags": [tag("a")]},
            (VALIDATION, "One or more parameter values were invalid: ARNs must start with 'arn:': music"),
            id="a name in place of an arn",
        ),
        pytest.param(
            "ListTagsOfResource",
            {"ResourceArn": f"{ARN}/index/i"},
            (VALIDATION, f"{BAD_ARN}{ARN}/index/i"),
            id="an index",
        ),
        pytest.param(
            "TagResource",
            {"ResourceArn": ARN, "Tags": []},
            (VALIDATION, "Atleast one Tag needs to be provided as Input."),
            id="no tags",
        ),
        pytest.param(
            "UntagResource",
            {"ResourceArn": ARN, "TagKeys": []},
            (VALIDATION, "Atleast one Tag Key needs to be provided as Input."),
            id="no keys",
        ),
        pytest.param(
            "ListTagsOfResource",
            {"ResourceArn": MISSING_ARN},
            (NOT_FOUND, f"Requested resource not found: ResourceArn: {MISSING_ARN} not found"),
            id="list of a missing table",
        ),
        pytest.param(
            "TagResource",
            {"ResourceArn": MISSING_ARN, "Tags": [tag("a")]},
            (NOT_FOUND, f"Requested resource not found: ResourceArn: {MISSING_ARN} not found"),
            id="tag for a missing table",
        ),
        pytest.param(
            "TagResource",
            {"ResourceArn": ARN, "Tags": [tag("AWS:x")]},
            (VALIDATION, "Tag Key cannot be prefixed with aws:, Key: AWS:x"),
            id="a reserved key",
        ),
        pytest.param(
            "UntagResource",
            {"ResourceArn": ARN, "TagKeys": ["aws:x"]},
            (VALIDATION, "Tag Key cannot be prefixed with aws:, Key: aws:x"),
            id="a reserved key removed",
        ),
        pytest.param(
            "TagResource",
            {"ResourceArn": ARN, "Tags": [tag("a#")]},
            (VALIDATION, "The Tag Key provided is invalid, Key: a#"),
            id="a bad key",
        ),
        pytest.param(
            "TagResource",
            {"ResourceArn": ARN, "Tags": [tag("a", "#")]},
            (VALIDATION, "The Tag Value provided is invalid, Value: #"),
            id="a bad value",
        ),
        pytest.param(
            "TagResource",
            {"ResourceArn": ARN, "Tags": [tag("a"), tag("a")]},
            (VALIDATION, "Duplicate Tag Keys provided as input: Duplicate Tag Key found a"),
            id="a key twice",
        ),
        pytest.param(
            "TagResource",
            {"ResourceArn": ARN, "Tags": [tag(f"n{number}") for number in range(50)]},
            (VALIDATION, TOO_MANY),
            id="fifty-one after merging",
        ),
    ],
)
def test_invalid_tag_request_is_refused(
    bench: Bench, name: str, members: dict[str, Any], error: tuple[str, str]
) -> None:
    bench.create_table(Tags=[tag("there")])
    assert refusal(bench.call, name, **members) == error
