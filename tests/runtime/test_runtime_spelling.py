"""Suggestions for misspelt names."""

import pytest

from runtime.spelling import did_you_mean

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("given", "meant"),
    [("Ordrs", "Orders"), ("ORDERS", "Orders"), ("us-west1", "us-west-1"), ("Music", None), ("", None)],
)
def test_did_you_mean_suggests_a_name_only_if_it_is_similar(given: str, meant: str | None) -> None:
    found = did_you_mean(given, ["Orders", "us-east-1", "us-west-1"])
    assert found == (f'; did you mean "{meant}"?' if meant else "")
