"""Calls between regions over real sockets, with test methods."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from refusals import refused

from dynamo.arns import DEFAULT_ACCOUNT
from dynamo.errors import conditional_check_failed
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from router.regions.calls import BODY_BYTES_MAX, BYTES_MAX, CALLS_MAX, RegionCall, RegionUnreachable
from router.regions.link import Regions
from router.regions.transport import PipeTransport
from router.routing.catalog_copy import CatalogCopy
from router.rpc.region_streams import RegionStreams
from runtime.tasks import TaskOwner
from topology.catalog.tables import NO_TABLES
from topology.settings.account import qualified
from topology.settings.regions import OtherRegion, RegionSettings
from wire.catalog_pb2 import RegionLink
from wire.http2.server import PipeServer
from wire.regions_pb2 import RegionHello

pytestmark = pytest.mark.unit

SETTINGS = read_settings(SHIPPED_CONFIG)
TOKEN = "t" * 32
TIMEOUT_S = 50.0
LOADED = replace(NO_TABLES, version=1)


class Router:
    """The cross-region part of a router. Until `start`, it accepts connections but hangs, as after SIGSTOP."""

    def __init__(self, region: str, stack: AsyncExitStack) -> None:
        self.region = region
        self.server = PipeServer(message_bytes_max=1024)
        self.port = self.server.add_insecure_port("127.0.0.1:0")
        self.address = f"127.0.0.1:{self.port}"
        self.name = self.address.encode()
        self.copy = CatalogCopy()
        self.copy.tables = LOADED
        self.links_in_catalog: list[RegionLink] = []
        self.has_nodes = True
        self.hold_started, self.released, self.hold_ended = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._stack = stack

    async def start(self, routers: list[Router], token: str = TOKEN, account_id: str = DEFAULT_ACCOUNT) -> None:
        others = tuple(
            OtherRegion(name=region, routers=tuple(router.address for router in routers if router.region == region))
            for region in {router.region for router in routers} - {self.region}
        )
        ports = [router.port for router in routers if router.region == self.region]
        own = tuple(SETTINGS.routers[0].model_copy(update={"grpc_port": port}) for port in ports)
        hello, tasks = RegionHello(token=token, cluster_id=qualified(self.region, account_id)), TaskOwner()
        self.regions = Regions(
            SETTINGS.model_copy(update={"routers": own, "regions": RegionSettings(own=self.region, others=others)}),
            address=self.address,
            copy=self.copy,
            confirm=self._confirm,
            reaches_nodes=lambda: self.has_nodes,
            methods={"echo": self._echo, "status.echo": self._echo, "hold": self._hold, "fail": self._fail},
            transport=PipeTransport(hello, tasks),
        )
        self.streams = RegionStreams(hello, self.regions.serve)
        self.streams.add_to(self.server)
        await self.server.start()
        self._stack.push_async_callback(self.server.stop, None)
        self._stack.push_async_callback(tasks.close)

    def start_call(self, target: str, method: str = "echo", body: bytes = b"", **options: bool) -> asyncio.Task[bytes]:
        return asyncio.create_task(self.regions.call(self.region, target, method, body, timeout_s=TIMEOUT_S, **options))

    async def _confirm(self) -> None:
        self.copy.tables, self.copy.region_links = LOADED, self.links_in_catalog

    async def _echo(self, call: RegionCall) -> bytes:
        return call.body or self.name

    async def _hold(self, _call: RegionCall) -> bytes:
        self.hold_started.set()
        try:
            await self.released.wait()
        finally:
            self.hold_ended.set()
        return self.name

    async def _fail(self, call: RegionCall) -> bytes:
        raise conditional_check_failed(call.body) if call.body else KeyError("a defect")


def with_routers(test: Callable[[Router, Router, Router], Awaitable[None]]) -> Callable[[], None]:
    """Run the test with one router in `east` and two in `west`."""

    async def run() -> None:
        async with asyncio.timeout(TIMEOUT_S), AsyncExitStack() as stack:
            await test(Router("east", stack), Router("west", stack), Router("west", stack))

    def run_on_loop() -> None:
        asyncio.run(run())

    return run_on_loop


async def start(*routers: Router, token: str = TOKEN) -> None:
    for router in routers:
        await router.start(list(routers), token)


async def expect_unreachable(call: Awaitable[bytes], reason: str, *, may_have_happened: bool = False) -> None:
    with pytest.raises(RegionUnreachable, match=reason) as failed:
        await call
    assert failed.value.may_have_happened == may_have_happened
    assert TOKEN not in failed.value.message


@with_routers
async def test_slow_cross_region_call_does_not_block_later_calls(east: Router, west: Router, spare: Router) -> None:
    await start(east, west, spare)
    held = east.start_call("west", "hold")
    bodies = [b"x" * BODY_BYTES_MAX, *(b"%d" % number for number in range(200))]
    assert await asyncio.gather(*(east.start_call("west", body=body) for body in bodies)) == bodies
    west.released.set()
    assert await held == west.name


@with_routers
async def test_errors_are_the_same_for_local_and_remote_regions(east: Router, west: Router, spare: Router) -> None:
    await start(east, west, spare)
    for target in ("west", "unnamed"):
        with refused() as failed:
            await east.start_call(target, "fail", b"{}")
        assert vars(failed.error) == vars(conditional_check_failed(b"{}"))
        with refused("InternalServerError"):
            await east.start_call(target, "fail")
        with refused("ValidationException"):
            await east.start_call(target, body=bytes(BODY_BYTES_MAX + 1))
        await expect_unreachable(east.start_call(target, "newer"), "does not support the method")
        late = east.regions.call("east", target, "hold", b"", timeout_s=0.05)
        await expect_unreachable(late, "in time", may_have_happened=True)
    assert east.hold_ended.is_set()


@with_routers
async def test_unconfigured_region_cannot_call_other_regions(east: Router, west: Router, spare: Router) -> None:
    await start(east, west, spare)
    with refused(message_part="Invalid region"):
        await east.start_call("*system")
    await expect_unreachable(east.regions.call("unnamed", "west", "echo", b""), "do not list unnamed")
    east.regions.check_together(["east", "west"])
    east.regions.check_together(["east", "unnamed"])
    with refused(message_part="unnamed is not one of the connected"):
        east.regions.check_together(["east", "west", "unnamed"])


@with_routers
async def test_cross_region_call_is_refused_if_the_shared_secret_differs_or_is_missing(
    east: Router, west: Router, spare: Router
) -> None:
    for router, token in ((east, TOKEN), (west, "w" * 32), (spare, "")):
        await router.start([east, west, spare], token)
    await expect_unreachable(east.start_call("west"), "has a different regions.token; .* has no regions.token")


@with_routers
async def test_cross_region_call_is_refused_if_the_aws_account_ids_differ(
    east: Router, west: Router, spare: Router
) -> None:
    for router, account_id in ((east, "111122223333"), (west, DEFAULT_ACCOUNT), (spare, "444455556666")):
        await router.start([east, west, spare], account_id=account_id)
    await expect_unreachable(east.start_call("west"), "has a different account_id; .* has a different account_id")


@with_routers
async def test_calls_between_clusters_are_refused_when_no_shared_token_is_configured(
    east: Router, west: Router, spare: Router
) -> None:
    await start(east, west, spare, token="")
    await expect_unreachable(east.start_call("west"), "rejects calls from other clusters")
    assert await spare.start_call("west") == spare.name
    assert await spare.start_call("west", at_first_router=True) == west.name
    west.has_nodes = False
    assert await west.start_call("west", at_first_router=True) == spare.name
    assert await spare.start_call("west", at_first_router=True) == spare.name


@with_routers
async def test_a_call_that_may_have_run_is_not_sent_again(east: Router, west: Router, spare: Router) -> None:
    await start(east, west, spare)
    held = east.start_call("west", "hold")
    await west.hold_started.wait()
    await west.server.stop(None)
    await expect_unreachable(held, west.address, may_have_happened=True)
    assert west.hold_ended.is_set()
    assert await east.start_call("west") == spare.name
    assert not spare.hold_started.is_set()


@with_routers
async def test_stopping_router_finishes_its_calls_in_flight(east: Router, west: Router, spare: Router) -> None:
    await start(east, west, spare)
    held = east.start_call("west", "hold")
    await west.hold_started.wait()
    west.streams.leave()
    assert await east.start_call("west") == spare.name
    west.released.set()
    await west.server.stop(2 * TIMEOUT_S)
    assert await held == west.name


@pytest.mark.slow
@with_routers
async def test_hung_router_is_skipped_until_it_responds_again(east: Router, west: Router, spare: Router) -> None:
    for router in (east, spare):
        await router.start([east, west, spare])
    # The test would time out if each call waited for the hung router.
    for _ in range(100):
        assert await east.start_call("west") == spare.name
    await west.start([east, west, spare])
    while await east.start_call("west") != west.name:
        pass


@pytest.mark.slow
@with_routers
async def test_calls_stuck_on_a_slow_region_do_not_block_calls_to_other_regions(
    east: Router, west: Router, spare: Router
) -> None:
    await start(east, west, spare)
    for count, body in ((CALLS_MAX, b""), (BYTES_MAX // BODY_BYTES_MAX, bytes(BODY_BYTES_MAX))):
        west.released.clear()
        held = [east.start_call("west", "hold", body) for _ in range(count)]
        await expect_unreachable(east.start_call("west", body=b"x"), "too many calls")
        assert await east.start_call("unnamed", body=b"x") == b"x"
        west.released.set()
        assert set(await asyncio.gather(*held)) == {west.name}


@with_routers
async def test_calls_are_refused_while_the_link_is_paused(east: Router, west: Router, spare: Router) -> None:
    await start(east, west, spare)
    for router in (east, west):
        # The router has just started, and must read the catalog first.
        router.copy.tables = NO_TABLES
        router.links_in_catalog = [RegionLink(first="east", second="west", is_paused=True)]
        await expect_unreachable(east.start_call("west"), "paused")
        assert await east.start_call("west", "status.echo") == west.name
        router.copy.region_links = []
        assert await east.start_call("west") == west.name


@with_routers
async def test_simulated_latency_between_regions_applies_both_ways_and_extends_the_timeout(
    east: Router, west: Router, spare: Router
) -> None:
    await start(east, west, spare)
    east.copy.region_links = [
        RegionLink(first="east", second="near", delay_ms=100),
        RegionLink(first="east", second="west", delay_ms=60_000),
    ]
    now_s = asyncio.get_running_loop().time
    begun_s = now_s()
    await east.regions.call("east", "near", "echo", b"", timeout_s=0.05)
    assert now_s() - begun_s > 0.19
    assert await east.start_call("west", is_delayed=False) == west.name
