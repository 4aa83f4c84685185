"""How commands parse a router's responses."""

import pytest

from local.clients.router_client import JsonReply

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("body", "code", "message"),
    [
        (b'{"TableNames": []}', "", ""),
        (b'{"__type": "com.amazon.coral.validate#ValidationException", "message": "no"}', "ValidationException", "no"),
        (b'{"__type": "AccessDeniedException", "Message": "no"}', "AccessDeniedException", "no"),
    ],
)
def test_error_response_is_parsed_regardless_of_type_prefix_and_message_field_case(
    body: bytes, code: str, message: str
) -> None:
    assert JsonReply.parse(body)[1:] == (code, message)


@pytest.mark.parametrize("body", [b"", b"[]", b"<html>"])
def test_response_body_that_is_not_a_json_object_is_rejected(body: bytes) -> None:
    with pytest.raises(ValueError, match=r"."):
        JsonReply.parse(body)
