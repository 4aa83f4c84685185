"""The console's load keeps its schedule, its limits and the permissions of the user who started it."""

import asyncio
import json
from collections.abc import Callable, Coroutine
from functools import wraps
from http import HTTPStatus
from typing import Any

import pytest

from access.callers import UNRESTRICTED, Caller
from console import limits
from console.load import Load, prepare_table
from console.replies import Refusal, Reply
from dynamo.errors import internal_server_error
from router.counts import Counts
from runtime.clock import ManualClock

pytestmark = pytest.mark.unit


def on_loop(test: Callable[..., Coroutine[None, None, None]]) -> Callable[..., None]:
    return wraps(test)(lambda **arguments: asyncio.run(test(**arguments)))


class HangingRouter:
    """Runs a load whose requests get no response until the test sends one."""

    def __init__(self, per_s: int) -> None:
        self.calls: list[Any] = []
        self.clock, self.counts, self.is_signed_in = ManualClock(), Counts(["any"]), True
        self.load = Load(self, self.counts, "us-east-1", self.clock)
        self.set_rate(per_s)

    def set_rate(self, per_s: object) -> None:
        self.load.command({"per_s": per_s}, self._caller, lambda: None)

    def dispatch(self, target: bytes, call: Any) -> None:
        self.calls.append(call)

    def _caller(self) -> Caller:
        if not self.is_signed_in:
            raise Refusal(HTTPStatus.UNAUTHORIZED, "signed out")
        return UNRESTRICTED

    async def tick_after(self, seconds: float) -> None:
        await asyncio.sleep(0)
        self.clock.advance(seconds)
        # Timers fire in order, so the load's next tick comes before this one.
        await asyncio.sleep(limits.LOAD_TICK_S + 0.002)


@on_loop
async def test_load_generator_keeps_sending_to_a_hung_router_up_to_its_request_limit() -> None:
    router = HangingRouter(per_s=1000)
    await router.tick_after(0.0995)
    assert len(router.calls) == 100
    for _ in range(21):
        await router.tick_after(limits.LOAD_CATCH_UP_S)
    assert len(router.calls) == limits.LOAD_IN_FLIGHT_MAX
    assert len({call.body for call in router.calls}) == 2 * limits.LOAD_KEYS
    router.calls[0].fail(internal_server_error())
    await router.tick_after(0.1)
    assert len(router.calls) == limits.LOAD_IN_FLIGHT_MAX + 1
    assert router.counts.errors == {(0, "InternalServerError"): 1}


@pytest.mark.parametrize("cause", ["stopped", "expired", "signed out"])
@on_loop
async def test_load_generator_halts_when_stopped_timed_out_or_signed_out(cause: str) -> None:
    router = HangingRouter(per_s=100)
    await router.tick_after(0)
    router.is_signed_in = cause != "signed out"
    if cause == "stopped":
        router.set_rate(0)
    await router.tick_after(limits.LOAD_S if cause == "expired" else 1)
    assert (len(router.calls), router.load.report()["per_s"]) == (1, 0)


@pytest.mark.parametrize("per_s", [None, True, -1, 1001, 0.5, "20"])
@on_loop
async def test_load_generator_refuses_an_invalid_request_rate(per_s: object) -> None:
    with pytest.raises(Refusal) as raised:
        HangingRouter(per_s=0).set_rate(per_s)
    assert "an integer from 0 to 1000" in raised.value.text


@pytest.mark.parametrize(
    ("status", "description", "reason"),
    [
        (200, {"Table": {"KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}]}}, "the console did not create it"),
        (400, {"__type": "coral#AccessDeniedException", "Message": "alice is not authorized"}, "not authorized"),
    ],
)
def test_load_generator_refuses_unrelated_or_forbidden_tables(status: int, description: object, reason: str) -> None:
    with pytest.raises(Refusal) as raised:
        prepare_table(lambda *_: Reply(json.dumps(description).encode(), status=status))
    assert reason in raised.value.text
