"""Connections to a cache node: order of replies, limits, malformed input, and stopping."""

import gc
import random
import socket
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

import pytest
from dax_port import LARGE_REPLY_BYTES, WAIT_S, Port, dax_port
from prometheus_client import CollectorRegistry

from dax.metrics import DaxCollector
from dax.protocol.limits import REQUEST_BYTES_MAX
from dax.serving.limits import Timeouts
from runtime.memory import MemoryBudget
from testbed.harness import dax_raw as raw
from wire.dax_pb2 import DaxCacheStatus, DaxStatus

pytestmark = pytest.mark.integration

HIT, MISS = raw.get_item("table", b"key"), raw.get_item("table", b"other")
CACHED = {0: b"cached"}
MIB = 1024 * 1024
PORT_FIELD, ROLE_FIELD, LEADER_ROLE = 3, 4, 1


@pytest.fixture
def port() -> Iterator[Port]:
    with dax_port() as started:
        yield started


def established(port: Port) -> raw.RawClient:
    client = port.connect()
    assert client.call(MISS)["table"] == "table"
    return client


def start_of_put(item_bytes: int) -> bytes:
    """A putItem up to the content of its item."""
    return raw.request(raw.PUT_ITEM, b"table", b"key") + b"\x5a" + item_bytes.to_bytes(4)


def test_handshake_sets_the_region_of_the_connection(port: Port) -> None:
    with port.connect(raw.hello() + raw.authorization(region="eu-west-1")) as client:
        assert client.call(MISS)["region"] == "eu-west-1"
        unsigned = raw.request(raw.AUTHORIZE_CONNECTION, "", "", b"?", None, None)
        assert client.call(unsigned + MISS)["region"] == "us-east-1"


def test_cached_reply_is_not_reused_after_the_region_or_table_changes(port: Port) -> None:
    with established(port) as client:
        assert (client.call(HIT), port.methods.calls) == (CACHED, 1)
        client.call(raw.authorization(region="eu-west-1") + MISS)
        assert client.call(HIT) != CACHED
        client.call(raw.authorization() + MISS)
        assert client.call(HIT) == CACHED
        port.methods.prefixes["us-east-1", "table"] = b"i2"
        port.server.copy.tables = replace(port.server.copy.tables, version=1)
        assert client.call(HIT) != CACHED


def test_pipelined_cache_hit_is_answered_after_the_slow_request_before_it(port: Port) -> None:
    with established(port) as client:
        client.send(raw.get_item("held", b"key"))
        port.wait_until(lambda: port.methods.calls == 2)
        held_bytes = port.server.buffers.used_bytes
        client.send(HIT)
        port.wait_until(lambda: port.server.buffers.used_bytes > held_bytes)
        port.on_loop(port.methods.release.set)
        assert (client.read_reply()["table"], client.read_reply()) == ("held", CACHED)


def test_put_payload_that_looks_like_a_get_request_is_not_served_as_a_cache_hit(port: Port) -> None:
    with established(port) as client:
        client.send(start_of_put(len(HIT)))
        port.wait_until(lambda: port.server.buffers.used_bytes)
        held_bytes = port.server.buffers.used_bytes
        client.send(HIT)
        port.wait_until(lambda: port.server.buffers.used_bytes > held_bytes)
        assert client.call(raw.items(None))["table"] == "table"


def test_request_with_500000_cbor_elements_is_served(port: Port) -> None:
    with port.connect() as client:
        assert client.call(raw.request(raw.PUT_ITEM, b"table", b"key", [0] * 500_000, None))["table"] == "table"


def test_pipelined_requests_get_replies_in_order_even_after_a_half_close(port: Port) -> None:
    names = [f"t{number}" for number in range(1000)]
    with port.connect() as client:
        client.send(b"".join(raw.get_item(name, b"key") for name in names) + raw.authorization() * 40 + MISS)
        client.socket.shutdown(socket.SHUT_WR)
        assert [client.read_reply()["table"] for _ in range(1001)] == [*names, "table"]
        assert client.read_to_end() == b""


@pytest.mark.parametrize(
    ("table", "name"), [("missing", "ResourceNotFoundException"), ("defect", "InternalServerError")]
)
def test_connection_stays_open_after_an_error_reply(port: Port, table: str, name: str) -> None:
    with port.connect() as client:
        assert client.call(raw.get_item(table, b"key")).name == name
        assert client.call(HIT) == CACHED


def test_failed_request_leaves_no_reference_cycle(port: Port) -> None:
    gc.disable()
    try:
        with port.connect() as client:
            client.call(raw.get_item("missing", b"key"))
        assert port.methods.failed_request() is None
    finally:
        gc.enable()


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(raw.request(12345, "argument"), id="unknown method"),
        pytest.param(raw.request(raw.GET_ITEM) + b"\xff\xff\xff", id="not CBOR"),
        pytest.param(raw.get_item("garbled", b"key"), id="malformed arguments"),
        pytest.param(raw.request(raw.AUTHORIZE_CONNECTION, 1, 2, 3, 4, 5), id="malformed authorization"),
        pytest.param(raw.request(raw.AUTHORIZE_CONNECTION, "k" * MIB, "", b"", None, None), id="large authorization"),
        pytest.param(start_of_put(REQUEST_BYTES_MAX + 1), id="too large"),
    ],
)
def test_malformed_input_gets_an_error_and_closes_only_its_connection(port: Port, data: bytes) -> None:
    with established(port) as other, port.connect() as client:
        client.send(MISS + data + MISS * 50_000)
        assert client.read_reply()["table"] == "table"
        assert client.read_reply().codes[0] in (3, 4)
        assert client.read_to_end() == b""
        assert other.call(HIT) == CACHED
    assert port.server.dropped == {"malformed": 1}


def test_http_request_on_the_dax_port_is_disconnected_without_a_reply(port: Port) -> None:
    with port.connect(b"GET / HTTP/1.1\r\n\r\n") as client:
        assert client.read_to_end() == b""


def test_server_keeps_serving_after_randomly_corrupted_input(port: Port) -> None:
    rng, valid = random.Random(35), raw.hello() + raw.authorization() + HIT + raw.request(raw.ENDPOINTS) + MISS
    for _ in range(200):
        data = bytearray(valid)
        for _ in range(rng.randint(1, 3)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        with port.connect(bytes(data)) as client, suppress(OSError):
            client.socket.shutdown(socket.SHUT_WR)
            client.read_to_end()
    with established(port) as client:
        assert client.call(HIT) == CACHED


@pytest.mark.parametrize(
    ("limit", "sent"),
    [("hello_s", b""), ("hello_s", raw.hello()[:-1]), ("request_s", raw.hello() + HIT[:-1])],
    ids=["silence", "half a hello", "half a request"],
)
@pytest.mark.slow
def test_slow_input_times_out_but_an_idle_connection_does_not(limit: str, sent: bytes) -> None:
    with dax_port(timeouts=Timeouts(**{limit: 1.0})) as port, established(port) as idle, port.connect(sent) as slow:
        assert slow.read_to_end() == b""
        assert idle.call(HIT) == CACHED
        assert port.server.dropped == {"timeout": 1}


def test_pipelined_requests_pause_until_the_client_reads_its_large_replies(port: Port) -> None:
    with established(port) as other, port.connect() as client:
        client.send(raw.get_item("large", b"key") * 3)
        port.wait_until(lambda: port.server.buffers.used_bytes > MIB)
        assert other.call(HIT) == CACHED
        assert port.methods.calls == 2
        assert [len(client.read_reply()) for _ in range(3)] == [LARGE_REPLY_BYTES] * 3


def test_client_that_never_reads_its_reply_is_disconnected_after_a_timeout() -> None:
    with dax_port(timeouts=Timeouts(reply_s=0.05)) as port, port.connect() as client:
        client.send(raw.get_item("large", b"key"))
        port.wait_until(lambda: port.server.dropped == {"timeout": 1} and not port.server.connections)


def test_server_applies_backpressure_to_a_connection_while_a_request_is_in_progress(port: Port) -> None:
    with port.connect() as client:
        client.send(raw.get_item("held", b"key"))
        client.socket.settimeout(0.3)
        with pytest.raises(TimeoutError):
            client.send(MISS * (32 * MIB // len(MISS)))
        assert port.server.buffers.peak_bytes < MIB


def test_large_requests_and_replies_are_refused_while_buffer_memory_is_exhausted() -> None:
    with dax_port(buffers=MemoryBudget(MIB), timeouts=Timeouts(linger_s=1.0)) as port, established(port) as first:
        first.send(start_of_put(3 * MIB) + bytes(2 * MIB))
        port.wait_until(lambda: port.server.buffers.used_bytes >= 2 * MIB)
        with established(port) as second, established(port) as third:
            assert "too many large requests" in second.call(start_of_put(MIB) + bytes(MIB) + b"\xf6").message
            third.send(raw.get_item("large", b"key"))
            port.wait_until(lambda: port.server.dropped == {"memory": 2})
        assert first.call(bytes(MIB) + b"\xf6")["table"] == "table"


def test_server_at_its_connection_limit_drops_unauthenticated_clients_first() -> None:
    with dax_port(connections_max=2) as port, established(port) as first, port.connect(b"") as unauthenticated:
        port.wait_until(lambda: len(port.server.connections) == 2)
        with established(port) as second, port.connect() as third:
            assert unauthenticated.read_to_end() == b""
            assert "limits.connections_max" in third.read_reply().message
            assert (first.call(HIT), second.call(HIT)) == (CACHED, CACHED)


def test_aborted_connection_stays_tracked_until_its_request_finishes(port: Port) -> None:
    with port.connect() as client:
        client.send(raw.get_item("held", b"key"))
        port.wait_until(lambda: port.methods.calls)
        port.on_loop(next(iter(port.server.connections)).abort)
        assert client.read_to_end() == b""
    assert len(port.server.connections) == 1
    port.on_loop(port.methods.release.set)
    port.wait_until(lambda: not port.server.connections)


def test_stopping_finishes_running_requests_and_closes_idle_connections(port: Port) -> None:
    with established(port) as idle, port.connect() as busy:
        busy.send(raw.get_item("held", b"key"))
        port.wait_until(lambda: port.methods.calls == 2)
        stopped = port.start_draining()
        assert idle.read_to_end() == b""
        port.on_loop(port.methods.release.set)
        assert (busy.read_reply()["table"], busy.read_to_end()) == ("held", b"")
        stopped(WAIT_S)


@pytest.mark.parametrize("end", ["clients leave", "peers stop too", "leader is gone", "time is up"])
def test_draining_node_keeps_serving_but_omits_itself_from_endpoint_discovery(port: Port, end: str) -> None:
    port.state.leader_id, port.state.live_nodes = "d1", ("d1", "d2")
    with established(port) as client:
        stopped = port.start_draining()
        port.wait_until(lambda: port.state.is_draining)
        with port.connect() as discovery:
            (peer,) = discovery.call(raw.request(raw.ENDPOINTS))
            assert (peer[PORT_FIELD], peer[ROLE_FIELD]) == (8112, LEADER_ROLE)
        assert client.call(HIT) == CACHED
        if end == "clients leave":
            client.close()
        elif end == "peers stop too":
            port.state.live_nodes = ()
        elif end == "leader is gone":
            port.state.leader_id = ""
        else:
            port.clock.advance(5)
        stopped(WAIT_S)


def test_metrics_report_requests_errors_and_cache_usage(port: Port) -> None:
    status = DaxStatus(node_id="d1", leader_id="d1", items=DaxCacheStatus(hits=3), queries=DaxCacheStatus(bytes=7))
    registry = CollectorRegistry()
    registry.register(DaxCollector(port.server, lambda: status))
    with established(port) as client:
        for request in (HIT, raw.get_item("missing", b"key"), raw.request(12345)):
            client.call(request)
    expected = [
        ("requests_total", {"method": "GetItem", "error": ""}, 2),
        ("requests_total", {"method": "GetItem", "error": "ResourceNotFoundException"}, 1),
        ("request_seconds_count", {"method": "GetItem"}, 3),
        ("connections_dropped_total", {"reason": "malformed"}, 1),
        ("cache_hits_total", {"cache": "item"}, 3),
        ("cache_used_bytes", {"cache": "query"}, 7),
        ("is_leader", {}, 1),
        ("is_caching", {}, 0),
    ]
    for name, labels, value in expected:
        assert registry.get_sample_value(f"trizone_dax_{name}", labels) == value, name
