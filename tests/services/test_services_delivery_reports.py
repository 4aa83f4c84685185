"""A worker reports deliveries to its router and sends the duplicates that it requests, but works without it."""

import asyncio
import socket
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import uvloop

from runtime.clock import ManualClock
from services.interception.deliveries import serve_reports
from services.jobs.delivery_reports import RESPONSE_TIMEOUT_S, UNREAD_BYTES_MAX, DeliveryReport, RouterChannel
from services.triggers.batches import DeliveryFailure, Record
from services.triggers.reporting import Reporter
from services.triggers.status import TriggerStatus

pytestmark = pytest.mark.integration

SPEC = {
    "FunctionArn": "arn:aws:lambda:eu-west-1:000000000000:function:count",
    "EventSourceArn": "arn:aws:dynamodb:eu-west-1:000000000000:table/Orders/stream/2030",
}
BATCH = [Record(1, b"{}", 0), Record(2, b"{}", 0)]


class Router:
    """A fake request log, and a fake injector whose rule matches every delivery."""

    def __init__(self, channel):
        self.channel, self.clock = channel, ManualClock()
        self.logged, self.injections, self.redeliveries = [], 0, 0

    def serve(self):
        return asyncio.create_task(serve_reports(self, self, self.clock, self.channel))

    def add_delivery(self, report, *, is_match):
        assert (report.function, report.region, report.table, report.records) == ("count", "eu-west-1", "Orders", 2)
        self.logged.append((report.outcome, "duplicate" if report.is_duplicate else "match" if is_match else ""))

    def match_delivery(self, *_):
        self.injections += 1
        return True

    async def until(self, condition):
        for _ in iter(condition, True):
            await asyncio.sleep(0)


@asynccontextmanager
async def connected(timeout_s=60.0, **spec):
    worker_socket, router_socket = socket.socketpair()
    transport, channel = await asyncio.get_running_loop().create_unix_connection(
        lambda: RouterChannel(timeout_s), sock=worker_socket
    )
    status = TriggerStatus(SimpleNamespace(id="job", progress={}), ManualClock())
    worker = SimpleNamespace(transport=transport, channel=channel, status=status, calls=0)

    async def deliver(*outcomes):
        remaining = list(outcomes)

        async def send(batch):
            assert batch == BATCH
            worker.calls += 1
            return await remaining.pop(0) if asyncio.isfuture(remaining[0]) else remaining.pop(0)

        return await Reporter(channel, SPEC | spec, status, ManualClock()).deliver(send, BATCH)

    worker.deliver = deliver
    with router_socket:
        yield worker, Router(router_socket)
        transport.abort()


@pytest.mark.parametrize(
    ("spec", "outcomes", "logged"),
    [
        ({}, [None, None], [("ok", "match"), ("ok", "duplicate")]),
        ({}, [None, DeliveryFailure("seen before")], [("ok", "match"), ("FunctionError", "duplicate")]),
        ({}, [DeliveryFailure("the second record failed", taken=1)], [("FunctionError", "")]),
        ({"TumblingWindowInSeconds": 5}, [None], [("ok", "")]),
    ],
)
def test_injected_duplicate_is_sent_only_if_the_original_delivery_succeeded(spec, outcomes, logged):
    async def run():
        async with connected(**spec) as (worker, router):
            serving = router.serve()
            assert await worker.deliver(*outcomes) == outcomes[0]
            await router.until(lambda: len(router.logged) == len(logged))
            assert (router.logged, worker.calls, router.redeliveries) == (logged, len(outcomes), 0)
            assert ("seen before" in worker.status.fields["last_error"]) == any(outcomes[1:])
        await serving

    uvloop.run(run())


@pytest.mark.parametrize("late_s", [0, RESPONSE_TIMEOUT_S])
def test_trigger_worker_keeps_delivering_when_the_router_stalls(late_s):
    async def run():
        async with connected(timeout_s=0.01) as (worker, router):
            assert [await worker.deliver(None) for _ in range(3)] == [None] * 3
            router.clock.advance(late_s)
            serving = router.serve()
            await router.until(lambda: len(router.logged) == 3 and not router.redeliveries)
            assert router.logged == [("ok", "" if late_s else "match"), ("ok", ""), ("ok", "")]
            assert (worker.calls, router.injections) == (3, 0 if late_s else 1)
        await serving

    uvloop.run(run())


def test_worker_send_buffer_is_bounded_when_the_router_stops_reading():
    async def run():
        async with connected() as (worker, _):
            for _ in range(100):
                await worker.channel.report(DeliveryReport("f" * 50_000, "", "", 1, 0, 0, "ok"))
            assert worker.transport.get_write_buffer_size() < UNREAD_BYTES_MAX + 51_000

    uvloop.run(run())


def test_trigger_deliveries_continue_after_the_router_disconnects():
    async def run():
        async with connected(timeout_s=3600) as (worker, router):
            asyncio.get_running_loop().call_soon(router.channel.close)
            assert [await worker.deliver(None) for _ in range(2)] == [None] * 2

    uvloop.run(run())


@pytest.mark.parametrize("ending", ["cancelled", "worker exits"])
def test_interrupted_redelivery_is_no_longer_counted_as_in_progress(ending):
    async def run():
        async with connected() as (worker, router):
            serving = router.serve()
            delivery = asyncio.create_task(worker.deliver(None, asyncio.Future()))
            await router.until(lambda: worker.calls == 2)
            assert router.redeliveries == 1
            (delivery.cancel if ending == "cancelled" else worker.transport.abort)()
            await router.until(lambda: not router.redeliveries)
            delivery.cancel()
        await serving

    uvloop.run(run())
