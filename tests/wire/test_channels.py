"""Blocking gRPC channels against a real server that is restarted on the same port."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

import grpc
import pytest

from wire import channels
from wire import data_pb2 as pb
from wire.channels import BlockingChannel, Channels
from wire.services import ADMIN_STATUS, CHANNEL_OPTIONS

pytestmark = pytest.mark.integration

OK, UNAVAILABLE = grpc.StatusCode.OK, grpc.StatusCode.UNAVAILABLE


@contextmanager
def serving(address: str = "127.0.0.1:0", handle: Callable[[Any], object] = lambda _: None) -> Iterator[str]:
    """Run a server that passes each call's context to `handle`, and yield its address."""

    def status(_: bytes, context: grpc.ServicerContext) -> bytes:
        handle(context)
        return pb.NodeStatus(node_id=context.peer()).SerializeToString()

    service, _, method = ADMIN_STATUS[1:].partition("/")
    handler = grpc.method_handlers_generic_handler(service, {method: grpc.unary_unary_rpc_method_handler(status)})
    with ThreadPoolExecutor(2) as threads:
        server = grpc.server(threads, [handler])
        port = server.add_insecure_port(address)
        server.start()
        try:
            yield f"127.0.0.1:{port}"
        finally:
            server.stop(None).wait()


def start(channel: BlockingChannel, **options: Any) -> Any:
    return channel.start(ADMIN_STATUS, pb.StatusRequest(), pb.NodeStatus, 10, **options)


@pytest.fixture(autouse=True)
def _long_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep gRPC's own reconnection from rescuing a test on a slow machine."""
    backoff = {f"grpc.{name}_reconnect_backoff_ms": 60_000 for name in ("initial", "min", "max")}
    monkeypatch.setattr(channels, "CHANNEL_OPTIONS", tuple((dict(CHANNEL_OPTIONS) | backoff).items()))


def test_first_call_after_a_server_restart_succeeds() -> None:
    with serving() as address:
        channel = BlockingChannel(address)
        assert start(channel).code() == OK
    with closing(channel):
        # The first call may only find the old connection closed. The second is refused, which starts the back-off.
        assert [start(channel).code() for _ in range(2)] == [UNAVAILABLE, UNAVAILABLE]
        with serving(address):
            assert start(channel).code() == OK


def test_consecutive_calls_reuse_a_healthy_connection() -> None:
    with serving() as address, closing(BlockingChannel(address)) as channel:
        assert start(channel).result().node_id == start(channel).result().node_id


def test_a_failed_call_does_not_cancel_one_in_flight() -> None:
    released = threading.Event()

    def handle(context: grpc.ServicerContext) -> None:
        if "slow" not in dict(context.invocation_metadata()):
            context.abort(UNAVAILABLE, "not now")
        released.wait(10)

    with serving(handle=handle) as address, closing(BlockingChannel(address)) as channel:
        slow = start(channel, metadata=(("slow", "yes"),))
        assert [start(channel).code() for _ in range(2)] == [UNAVAILABLE, UNAVAILABLE]
        released.set()
        assert slow.code() == OK


def test_only_channels_whose_address_changed_are_replaced() -> None:
    with serving() as first, serving() as second, closing(Channels({"a": first, "b": first, "c": first})) as group:
        before = dict(group)
        group.set_addresses({"a": second, "b": first})
        assert [(name, channel.address) for name, channel in group.items()] == [("a", second), ("b", first)]
        assert group["b"] is before["b"]
        for name in ("a", "c"):
            with pytest.raises(ValueError, match="closed"):
                start(before[name])
