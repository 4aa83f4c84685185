"""`dynamodb_local.shared_db` on the DAX port."""

import pytest

from dax.protocol.session import Authorization
from dax.serving.permissions import Client

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(("shared", "expected"), [("", "eu-west-1"), ("us-east-1", "us-east-1")])
def test_shared_db_setting_overrides_the_region_of_the_client(shared: str, expected: str) -> None:
    client = Client(None, "127.0.0.1", shared)
    string_to_sign = b"AWS4-HMAC-SHA256\n20260101T000000Z\n20260101/eu-west-1/dax/aws4_request\n0"
    assert client.authorize(Authorization("key", "0", string_to_sign, None, "test"), 0.0)
    assert client.region == expected
