"""The SDK's gRPC endpoint: call and response frames, and the limits on what a client can make a router buffer."""

import asyncio
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc.aio
import orjson
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2
from signed_peer import ACCESS, ALICE, SignedPeer

from access.callers import NOBODY, UNRESTRICTED
from access.signing import sign
from dynamo.errors import DynamoError
from router import limits
from router.counts import Counts
from router.operations.registry import CORE_OPERATIONS
from router.rpc.server import RpcServer
from router.rpc.session import FrameRefused, RpcCall, Session
from router.rpc.standard_services import Health
from runtime.clock import SystemClock
from testbed.harness.settings import free_http_port
from wire import api_pb2, data_pb2, services

pytestmark = pytest.mark.unit

ITEM = {"pk": {"S": "a"}, "text": {"S": "x" * 1000}}


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table("items", "pk S")
    store_bench.store("items", ITEM)
    return store_bench


@pytest.fixture
def counts() -> Counts:
    return Counts(CORE_OPERATIONS.metric_names)


@pytest.fixture
def session(bench: Any, counts: Counts) -> Session:
    session = Session(
        bench.operations, counts, bench.clock.monotonic, region="us-east-1", host="here", cluster_time=lambda: 50
    )
    session.caller = UNRESTRICTED
    return session


def call(number: int, operation: str = "GetItem", write: Any = None, **members: Any) -> api_pb2.Call:
    request = {"TableName": "items"} | (members or {"Key": {"pk": {"S": "a"}}})
    return api_pb2.Call(id=number, operation=operation, request=orjson.dumps(request), write=write)


def next_responses(session: Session) -> dict[int, Any]:
    """The next frame's response bodies or error codes, by call id."""
    frame = session.next_frame()
    return {response.id: response.failure.code or orjson.loads(response.body) for response in frame.answers}


def test_oversized_response_fails_its_call_but_not_the_session(
    session: Session,
) -> None:
    RpcCall(session, 1, b"", b"").succeed(bytes(limits.SDK_RESPONSE_BYTES_MAX + 1))
    session.handle_frame(api_pb2.CallFrame(calls=[call(2, "ListTables")]))
    assert next_responses(session) == {1: "AnswerTooLargeException", 2: {"TableNames": ["items"]}}


def test_responses_from_one_event_loop_iteration_are_sent_in_one_frame(
    bench: Any, session: Session, counts: Counts
) -> None:
    session.handle_frame(api_pb2.CallFrame(calls=[call(number) for number in range(1, 9)] + [call(9, "Nonsense")]))
    assert (session.in_flight, counts.in_flight) == (8, 8)
    bench.run()
    responses = next_responses(session)
    assert responses == {number: {"Item": ITEM} for number in range(1, 9)} | {9: "UnknownOperationException"}
    assert (session.in_flight, counts.in_flight, session.has_responses.is_set()) == (0, 0, False)


def test_second_response_to_a_call_is_dropped(bench: Any, session: Session) -> None:
    session.handle_frame(api_pb2.CallFrame(calls=[call(1)]))
    pending = bench.submitted[0]
    bench.run()
    pending.call.fail(DynamoError("Late", ""))
    assert next_responses(session) == {1: {"Item": ITEM}}
    assert session.in_flight == 0


@pytest.mark.parametrize(("is_repeat", "owner"), [(False, data_pb2.CLIENT), (True, data_pb2.CLIENT_AGAIN)])
def test_write_keeps_the_request_id_from_its_client(bench: Any, session: Session, is_repeat: bool, owner: int) -> None:
    write = api_pb2.WriteIdentity(request_id=b"r" * 16, issued_at=77, is_repeat=is_repeat)
    session.handle_frame(api_pb2.CallFrame(calls=[call(1, "PutItem", write, Item=ITEM)]))
    bench.run()
    (sent,) = bench.served
    assert (sent.request_id, sent.issued_at, sent.owner, sent.is_repeat) == (b"r" * 16, 77, owner, is_repeat)


@pytest.mark.parametrize(
    "wrong",
    [
        call(1, "BatchWriteItem", api_pb2.WriteIdentity(request_id=b"r" * 16)),
        call(1, "PutItem", api_pb2.WriteIdentity(request_id=b"short"), Item=ITEM),
    ],
    ids=["an operation that is not one write", "an id of another size"],
)
def test_request_id_is_refused_if_malformed_or_sent_with_a_batch_write(
    bench: Any, session: Session, wrong: api_pb2.Call
) -> None:
    session.handle_frame(api_pb2.CallFrame(calls=[wrong]))
    assert next_responses(session) == {1: "ValidationException"}
    assert not bench.submitted


def test_write_with_a_timestamp_far_in_the_future_is_refused(bench: Any, session: Session) -> None:
    """The partition's leader would advance its clock to that time."""
    write = api_pb2.WriteIdentity(request_id=b"r" * 16, issued_at=(2 * 24 * 3600 * 1000) << 16)
    session.handle_frame(api_pb2.CallFrame(calls=[call(1, "PutItem", write, Item=ITEM)]))
    assert next_responses(session) == {1: "ServiceUnavailable"}
    assert not bench.submitted


def test_call_over_the_in_flight_limit_gets_service_unavailable_immediately(
    monkeypatch: pytest.MonkeyPatch, bench: Any, session: Session
) -> None:
    monkeypatch.setattr(limits, "SESSION_CALLS_IN_FLIGHT_MAX", 3)
    session.handle_frame(api_pb2.CallFrame(calls=[call(1), call(2)]))
    session.handle_frame(api_pb2.CallFrame(calls=[call(3), call(4)]))
    assert next_responses(session) == {3: "ServiceUnavailable"}
    bench.run()
    assert next_responses(session).keys() == {1, 2, 4}


def test_whole_frame_is_refused_if_it_contains_too_many_calls(
    monkeypatch: pytest.MonkeyPatch, bench: Any, session: Session, counts: Counts
) -> None:
    monkeypatch.setattr(limits, "SESSION_CALLS_IN_FLIGHT_MAX", 3)
    with pytest.raises(FrameRefused):
        session.handle_frame(api_pb2.CallFrame(calls=[call(number) for number in range(4)]))
    assert (session.in_flight, counts.in_flight, bench.submitted) == (0, 0, [])


def scan(number: int) -> api_pb2.Call:
    return call(number, "Scan", Limit=1)


def test_concurrent_large_reads_are_limited_per_session(
    monkeypatch: pytest.MonkeyPatch, bench: Any, session: Session, counts: Counts
) -> None:
    monkeypatch.setattr(limits, "SESSION_LARGE_READS_MAX", 2)
    wrong = call(3, "Scan", Limit=-1)  # fails as soon as it starts
    session.handle_frame(api_pb2.CallFrame(calls=[scan(1), scan(2), wrong, wrong, scan(4), scan(5), scan(6), call(7)]))
    assert (len(bench.submitted), session.in_flight) == (3, 8), "two pages, and the item that need not wait"
    frames = []
    while session.in_flight:
        bench.run()
        assert session.has_responses.is_set(), "otherwise the remaining reads would wait forever"
        frames.append(set(next_responses(session)))
    assert frames == [{1, 2, 7}, {3, 4, 5}, {6}]
    assert counts.in_flight == 0


def test_queued_large_reads_are_dropped_when_the_client_session_ends(
    monkeypatch: pytest.MonkeyPatch, bench: Any, session: Session, counts: Counts
) -> None:
    monkeypatch.setattr(limits, "SESSION_LARGE_READS_MAX", 1)
    session.handle_frame(api_pb2.CallFrame(calls=[scan(1), scan(2), scan(3)]))
    session.end()
    assert (session.in_flight, counts.in_flight) == (1, 1)
    bench.run()
    assert next_responses(session).keys() == {1}
    assert counts.in_flight == 0


def test_session_stops_reading_calls_while_too_many_responses_are_unsent(
    monkeypatch: pytest.MonkeyPatch, bench: Any, session: Session
) -> None:
    monkeypatch.setattr(limits, "ANSWER_FRAME_BYTES_MAX", 3000)
    monkeypatch.setattr(limits, "SESSION_RESPONSE_BYTES_MAX", 5000)
    session.handle_frame(api_pb2.CallFrame(calls=[call(number) for number in range(8)]))
    bench.run()
    assert not session.has_capacity.is_set()
    frames = []
    while session.has_responses.is_set():
        frames.append(len(next_responses(session)))
    assert frames == [3, 3, 2]
    assert session.has_capacity.is_set()


def test_draining_session_ends_after_its_last_response_is_sent(bench: Any, session: Session) -> None:
    session.handle_frame(api_pb2.CallFrame(calls=[call(1)]))
    session.leave()
    assert session.next_frame().is_leaving
    assert not session.is_over
    bench.run()
    assert not session.is_over
    assert next_responses(session).keys() == {1}
    assert session.is_over


def test_client_that_does_not_read_is_disconnected(
    monkeypatch: pytest.MonkeyPatch, bench: Any, counts: Counts, tmp_path: Path
) -> None:
    """Over real gRPC: the flow control windows fill, the router stops reading, and then it ends the session."""
    monkeypatch.setattr(limits, "WRITE_STALL_MS_MAX", 200)
    monkeypatch.setattr(limits, "SESSION_RESPONSE_BYTES_MAX", 1 << 20)
    bench.store("items", {"pk": {"S": "large"}, "text": {"S": "x" * 300_000}})
    asyncio.run(_overload(bench, counts, tmp_path))


async def _start(
    bench: Any, counts: Counts, directory: Path, health: Health | None = None, **options: Any
) -> tuple[RpcServer, str]:
    port = free_http_port(directory, 1)
    server = RpcServer(
        operations=bench.operations,
        counts=counts,
        clock=SystemClock(),
        greeting=api_pb2.Greeting(router_id="r1"),
        cluster_time=lambda: 5,
        request_bytes_max=1 << 20,
        sessions_max=1,
        health=health or Health(lambda: True, lambda: True),
        **options,
    )
    await server.start("127.0.0.1", port)
    return server, f"127.0.0.1:{port}"


def _open_stream(channel: grpc.aio.Channel, **options: Any) -> Any:
    method: Any = channel.stream_stream(services.CLIENT_SESSION, request_serializer=api_pb2.CallFrame.SerializeToString)
    return method(**options)


async def _read_all(stream: Any) -> None:
    while await stream.read() is not grpc.aio.EOF:
        pass


async def _overload(bench: Any, counts: Counts, directory: Path) -> None:
    server, address = await _start(bench, counts, directory)
    submitted_count = 0
    async with services.open_channel(address) as channel:
        stream = _open_stream(channel)
        large = [call(1, Key={"pk": {"S": "large"}})] * 4

        async def send_forever() -> None:
            while True:
                await stream.write(api_pb2.CallFrame(calls=large))

        sender = asyncio.create_task(send_forever())
        async with asyncio.timeout(30):
            while not submitted_count or counts.sdk_sessions:
                await asyncio.sleep(0.001)
                submitted_count += len(bench.submitted)
                bench.run()
        sender.cancel()
        await asyncio.gather(sender, return_exceptions=True)
        stream.cancel()
    assert 4 <= submitted_count < 1000
    await server.stop(100)


def test_grpc_stream_is_closed_if_the_client_sends_nothing_or_exceeds_a_limit(
    monkeypatch: pytest.MonkeyPatch, bench: Any, counts: Counts, tmp_path: Path
) -> None:
    monkeypatch.setattr(limits, "HEADER_READ_MS_MAX", 300)
    monkeypatch.setattr(limits, "SESSION_CALLS_IN_FLIGHT_MAX", 3)

    async def connect() -> list[grpc.StatusCode]:
        server, address = await _start(bench, counts, tmp_path)
        async with services.open_channel(address) as channel, asyncio.timeout(30):
            silent = [_open_stream(channel), _open_stream(channel)]
            codes = [await stream.code() for stream in silent]
            monkeypatch.setattr(limits, "HEADER_READ_MS_MAX", 30_000)
            greedy = _open_stream(channel)
            await greedy.write(api_pb2.CallFrame(calls=[call(1)] * 4))
            with pytest.raises(grpc.aio.AioRpcError):
                await _read_all(greedy)
            codes.append(await greedy.code())
        await server.stop(100)
        return codes

    late, surplus, greedy = asyncio.run(connect())
    assert {late, surplus} == {grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE}
    assert greedy is grpc.StatusCode.RESOURCE_EXHAUSTED


@pytest.mark.parametrize("compression", grpc.Compression)
def test_frame_size_limit_applies_after_decompression(
    bench: Any, counts: Counts, tmp_path: Path, compression: grpc.Compression
) -> None:
    async def connect() -> None:
        server, address = await _start(bench, counts, tmp_path)
        async with services.open_channel(address) as channel, asyncio.timeout(30):
            stream = _open_stream(channel, compression=compression)
            await stream.write(api_pb2.CallFrame(calls=[call(7, Key={"pk": {"S": "x" * 5000}})]))
            _, frame = [api_pb2.AnswerFrame.FromString(await stream.read()) for _ in range(2)]
            assert [response.id for response in frame.answers] == [7]
            too_long = "x" * ((1 << 20) + limits.CALL_FRAME_OVERHEAD_BYTES)
            await stream.write(api_pb2.CallFrame(calls=[call(8, Key={"pk": {"S": too_long}})]))
            with pytest.raises(grpc.aio.AioRpcError):
                await _read_all(stream)
            assert await stream.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        await server.stop(100)

    asyncio.run(connect())


@pytest.mark.parametrize(
    ("last_frames", "code"), [([], grpc.StatusCode.OK), ([b"\xff\xff"], grpc.StatusCode.INTERNAL)], ids=["end", "bad"]
)
def test_calls_in_flight_complete_after_a_half_close_or_a_bad_frame(
    bench: Any, counts: Counts, tmp_path: Path, last_frames: list[bytes], code: grpc.StatusCode
) -> None:
    # More scans than can run concurrently: the queued ones get responses too.
    calls = [call(0), *map(scan, range(1, limits.SESSION_LARGE_READS_MAX + 5))]

    async def serve_slowly() -> None:
        while True:
            await asyncio.sleep(0.05)
            bench.run()

    async def connect() -> None:
        server, address = await _start(bench, counts, tmp_path)
        nodes = asyncio.create_task(serve_slowly())
        async with services.open_channel(address) as channel, asyncio.timeout(30):
            sent = [api_pb2.CallFrame(calls=calls).SerializeToString(), *last_frames]
            stream = channel.stream_stream(services.CLIENT_SESSION)(iter(sent))
            completed = []
            with suppress(grpc.aio.AioRpcError):
                async for frame in stream:
                    completed += [
                        response.id for response in api_pb2.AnswerFrame.FromString(frame).answers if response.body
                    ]
            assert (sorted(completed), await stream.code()) == (list(range(len(calls))), code)
        nodes.cancel()
        await server.stop(100)

    asyncio.run(connect())
    assert counts.in_flight == 0


def test_health_service_reports_readiness_until_the_router_stops(bench: Any, counts: Counts, tmp_path: Path) -> None:
    request, response = health_pb2.HealthCheckRequest, health_pb2.HealthCheckResponse

    async def connect() -> None:
        ready = asyncio.Event()
        server, address = await _start(bench, counts, tmp_path, Health(ready.is_set, lambda: False))
        async with services.open_channel(address) as channel, asyncio.timeout(30):
            stub = health_pb2_grpc.HealthStub(channel)
            watch, unknown = stub.Watch(request()), stub.Watch(request(service="other"))
            assert (await watch.read()).status == response.NOT_SERVING
            assert (await unknown.read()).status == response.SERVICE_UNKNOWN
            ready.set()
            assert (await watch.read()).status == response.SERVING
            assert (await stub.Check(request(service="trizone.api.v1.Database"))).status == response.SERVING
            assert (await stub.Check(request(service="majority"))).status == response.NOT_SERVING
            assert await stub.Check(request(service="other")).code() is grpc.StatusCode.NOT_FOUND
            # Watches must not make the stop wait for this long.
            await server.stop(600_000)
            assert (await watch.read()).status == response.NOT_SERVING

    asyncio.run(connect())


@pytest.mark.parametrize("version", ["v1", "v1alpha"])
def test_reflection_describes_every_service_that_it_lists(
    bench: Any, counts: Counts, tmp_path: Path, version: str
) -> None:
    async def connect() -> None:
        server, address = await _start(bench, counts, tmp_path)
        async with services.open_channel(address) as channel, asyncio.timeout(30):
            stream = channel.stream_stream(f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo")()

            async def reflect(**request: str) -> Any:
                await stream.write(reflection_pb2.ServerReflectionRequest(**request).SerializeToString())
                return reflection_pb2.ServerReflectionResponse.FromString(await stream.read())

            names = [service.name for service in (await reflect(list_services="")).list_services_response.service]
            assert {"grpc.health.v1.Health", "trizone.api.v1.Database"} <= set(names)
            for name in names:
                assert (await reflect(file_containing_symbol=name)).file_descriptor_response.file_descriptor_proto
        await server.stop(100)

    asyncio.run(connect())


def test_queued_read_runs_with_the_current_permissions(counts: Counts) -> None:
    started: list[RpcCall] = []
    operations = SimpleNamespace(dispatch=lambda _target, rpc_call: started.append(rpc_call))
    session = Session(operations, counts, lambda: 0.0, region="us-east-1", host="here", cluster_time=lambda: 50)
    session.caller = UNRESTRICTED
    session.handle_frame(api_pb2.CallFrame(calls=map(scan, range(limits.SESSION_LARGE_READS_MAX + 1))))
    session.caller = NOBODY
    started[0].succeed(b"{}")
    session.next_frame()
    assert [rpc_call.caller for rpc_call in started[-2:]] == [UNRESTRICTED, NOBODY]


def test_queued_reads_fail_when_their_access_key_is_revoked(bench: Any, counts: Counts, tmp_path: Path) -> None:
    peer, last = SignedPeer(tmp_path), limits.SESSION_LARGE_READS_MAX
    signing = {"region": "us-east-1", "service": "dynamodb", "now_ms": peer.clock.wall_ms()}
    sent = sign(ALICE, "POST", services.CLIENT_SESSION, {"Host": "x"}, b"", **signing)
    metadata = [(name.lower().replace("host", "x-trizone-host"), value) for name, value in sent.items()]
    started: list[RpcCall] = []
    bench.operations = SimpleNamespace(dispatch=lambda _target, rpc_call: started.append(rpc_call))

    async def connect() -> None:
        server, address = await _start(bench, counts, tmp_path, gate=peer.gate)
        async with services.open_channel(address) as channel, asyncio.timeout(10):
            stream = _open_stream(channel, metadata=metadata)
            await stream.write(api_pb2.CallFrame(calls=map(scan, range(last + 1))))
            await stream.read()
            peer.reload(ACCESS.replace(ALICE.access_key, "AKIAOTHER"))
            await stream.write(api_pb2.CallFrame())
            frame = api_pb2.AnswerFrame.FromString(await stream.read())
            assert [(response.id, response.failure.code) for response in frame.answers] == [
                (last, "ServiceUnavailable")
            ]
            for rpc_call in started:
                rpc_call.succeed(b"{}")
            with pytest.raises(grpc.aio.AioRpcError, match="UnrecognizedClientException"):
                await _read_all(stream)
        await server.stop(100)

    asyncio.run(connect())
    assert (len(started), counts.in_flight) == (last, 0)


def test_unsigned_session_is_rejected_as_unauthenticated_even_if_it_sends_garbage(
    bench: Any, counts: Counts, tmp_path: Path
) -> None:
    async def connect() -> None:
        server, address = await _start(bench, counts, tmp_path, gate=SignedPeer(tmp_path).gate)
        async with services.open_channel(address) as channel, asyncio.timeout(30):
            stream = channel.stream_stream(services.CLIENT_SESSION)(iter([b"\xff" * 10_000]))
            assert await stream.code() is grpc.StatusCode.UNAUTHENTICATED
        await server.stop(100)

    asyncio.run(connect())
