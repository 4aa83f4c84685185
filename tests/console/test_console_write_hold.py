"""A router that holds back a write for the control API, driven through its admin endpoint."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from console.replies import Refusal
from console.write_hold import WriteHoldBridge

pytestmark = pytest.mark.unit


def request(server, operation):
    target = b"DynamoDB_20120810." + operation
    return SimpleNamespace(target=target, body=b"{}", encoded=None, connection=SimpleNamespace(server=server))


def test_paused_writes_resume_in_order_when_released():
    events = []
    server = SimpleNamespace(hold=None, enqueue=events.append, send=events.append)

    async def scenario():
        bridge = WriteHoldBridge(None, wait_s=30, servers=[server], fault_token="token")

        async def command(name):
            return json.loads(await asyncio.to_thread(bridge.command, {"command": name, "token": "token"}))["state"]

        assert await command("arm") == "armed"
        read, first, second = (request(server, name) for name in (b"GetItem", b"PutItem", b"DeleteItem"))
        assert [server.hold.holds_request(sent) for sent in (read, first, second)] == [False, True, True]
        assert [await command(name) for name in ("arm", "run", "run")] == ["held", "running", "running"]
        first.encoded = b"HTTP/1.1 500 "
        assert [server.hold.holds_response(sent) for sent in (read, first)] == [False, True]
        assert (await command("arm"), events) == ("lost", [first])
        assert (await command("release"), events, server.hold) == ("off", [first, first, second], None)

    asyncio.run(scenario())


@pytest.mark.parametrize(("own", "given"), [("token", "other"), ("token", None), ("", "")])
def test_pausing_a_write_requires_the_fault_injection_token(own, given):
    async def scenario():
        with pytest.raises(Refusal) as raised:
            WriteHoldBridge(None, wait_s=0.01, servers=[], fault_token=own).command({"command": "arm", "token": given})
        assert raised.value.status == 401

    asyncio.run(scenario())
