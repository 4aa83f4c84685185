"""The request handling shared by the endpoints of KMS, DAX, auto scaling, CloudWatch and Lambda."""

import asyncio
from typing import Any

import pytest
from refusals import refused

from dynamo.errors import validation
from runtime.tasks import TaskOwner
from services.jobs.barrier import ResetBarrier
from services.jobs.json_endpoint import CallRunner, parse_call

pytestmark = pytest.mark.unit


def test_an_unsupported_operation_is_rejected_before_its_body_is_read() -> None:
    assert asyncio.run(parse_call("kms", "KMS", {"ListKeys"}, "ListKeys", b'{"Limit": 1}')) == {"Limit": 1}
    with refused(message_part="The KMS operation Sign is not supported by this version of Trizone"):
        asyncio.run(parse_call("kms", "KMS", {"ListKeys"}, "Sign", b"["))


@pytest.mark.parametrize(
    ("error", "expected"),
    [(validation("no"), ("ValidationException", "no")), (KeyError("secret"), ("Internal", "Internal server error"))],
)
def test_exception_in_a_request_handler_becomes_an_error_response(error: Exception, expected: tuple[str, str]) -> None:
    async def serve() -> None:
        raise error

    async def run() -> None:
        exchange: Any = asyncio.get_running_loop().create_future()
        calls = CallRunner(
            "KMS", "Internal", lambda _exchange, sent: exchange.set_result(sent), TaskOwner(), ResetBarrier()
        )
        calls.start(exchange, "ListKeys", serve)
        assert calls.in_flight == 1
        sent = await exchange
        assert (sent.code, sent.message, calls.in_flight) == (*expected, 0)

    asyncio.run(run())
