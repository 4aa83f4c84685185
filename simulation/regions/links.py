"""The network between the routers of all regions, which replaces router.regions.transport, and region-level faults.

Invariants: a request arrives at most once, in any order and with any delay. A refused request never arrives.
"""

import asyncio
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from functools import partial

from router.regions.calls import RegionUnreachable
from services.global_tables.control import MEMBER_NEWS
from services.global_tables.receiving import SHIP
from simulation.base.world import Action, World
from simulation.cluster.router import RouterMachine, RouterProcess
from simulation.regions.region import Region
from wire.regions_pb2 import RegionAnswer, RegionRequest

FAULT_S = (0.5, 15.0)
_FAULTS = ("region_cut", "region_alone", "region_slow", "region_lossy", "region_down")
_LOCAL_LATENCY_S = 0.001
_SLOW_S_MAX = 3.0
_LOSS_PROBABILITY = 0.3
# Longer than a short `regions.leave_wait_ms`, and shorter than the timeout of a call.
_SLOW_SHIPMENT_S = 5.0
# The probability that a caller detects a cut or a paused router, and fails without sending.
_NOTICED_PROBABILITY = 0.7

_Respond = Callable[[RegionAnswer | RegionUnreachable], None]


def _broken() -> RegionUnreachable:
    return RegionUnreachable("the connection broke", may_have_happened=True)


class Links:
    def __init__(self, world: World, regions: Mapping[str, Region], latency_s: float) -> None:
        self.faults: Counter[str] = Counter()
        # Regions that are isolated from all others, while their clients keep running.
        self.severed: set[str] = set()
        # (caller, callee) pairs of regions whose calls are blocked, as by a firewall.
        self.cut: set[tuple[str, str]] = set()
        # Regions whose SHIP calls take seconds, while their other calls are unaffected.
        self.slow_shippers: set[str] = set()
        # By calling region: the start and end time of each MEMBER_NEWS call that got a response.
        self._exchanges: defaultdict[str, list[tuple[float, float]]] = defaultdict(list)
        self.on_sent: Callable[[RegionRequest], None] = lambda _request: None
        self._world = world
        self._regions = regions
        self._latency_s = latency_s
        self._rng = world.random_stream("links")
        self._kinds = self._rng.sample(_FAULTS, self._rng.randint(1, len(_FAULTS)))
        self._interval_s = self._rng.choice((8.0, 20.0))
        # The end time of each link fault, by (fault, source, target).
        self._until_s: defaultdict[tuple[str, str, str], float] = defaultdict(lambda: -math.inf)
        self._routers: dict[str, RouterMachine] = {}
        for region in regions.values():
            region.cluster.progress.are_regions_healthy = self._are_regions_healthy
            for router in region.cluster.routers.values():
                self._routers[router.settings.router(router.router_id).grpc_address] = router
                router.call_router = self._call

    # ------------------------------------------------------------------ calls
    async def _call(self, caller: RouterProcess, address: str, request: RegionRequest) -> RegionAnswer:
        if request.method == SHIP and request.source in self.slow_shippers:
            await asyncio.sleep(_SLOW_SHIPMENT_S)
        router, began_s = self._routers[address], self._world.now
        source, target, server = caller.machine.region, router.region, router.process
        is_cut = (source != target and self.severed & {source, target}) or (source, target) in self.cut
        if not caller.is_alive or server is None or is_cut:
            raise RegionUnreachable("nobody listens")
        is_silent = server.is_paused or self._has("region_cut", source, target)
        if is_silent and self._rng.random() < _NOTICED_PROBABILITY:
            raise RegionUnreachable("it does not answer")
        ended: asyncio.Future[RegionAnswer | RegionUnreachable] = caller.loop.create_future()

        def end(outcome: RegionAnswer | RegionUnreachable) -> None:
            self._deliver(target, source, caller, lambda: None if ended.done() else ended.set_result(outcome))

        sent = request.SerializeToString()
        self._world.add_to_digest(sent)
        self.on_sent(request)
        is_lost = self._has("region_lossy", source, target) and self._rng.random() < _LOSS_PROBABILITY
        if is_lost:
            end(_broken())
        if not is_lost or self._rng.random() < 0.5:
            self._deliver(source, target, server, partial(self._serve, server, sent, end, is_lost=is_lost))
        if isinstance(outcome := await ended, RegionUnreachable):
            raise outcome
        if request.method == MEMBER_NEWS and outcome.body:
            self._exchanges[source].append((began_s, self._world.now))
        return outcome

    def longest_silence_s(self, region: str, since_s: float) -> float:
        """Return the longest interval since `since_s` during which `region` may have reached no other region."""
        longest_s = 0.0
        for began_s, ended_s in self._exchanges[region]:
            longest_s, since_s = max(longest_s, ended_s - since_s), max(since_s, began_s)
        return max(longest_s, self._world.now - since_s)

    def _serve(self, server: RouterProcess, sent: bytes, end: _Respond, *, is_lost: bool) -> None:
        task = server.loop.create_task(server.core.cluster.regions.serve(RegionRequest.FromString(sent)))
        task.add_done_callback(lambda _: end(task.result() if server.is_alive and not task.cancelled() else _broken()))
        if is_lost:
            # A real server cancels a handler at an arbitrary point when it notices that the connection has closed.
            server.loop.call_later(self._rng.expovariate(1 / self._latency_s), task.cancel)

    def _deliver(self, source: str, target: str, receiver: RouterProcess, arrive: Action) -> None:
        delay_s = (_LOCAL_LATENCY_S if source == target else self._latency_s) * self._rng.uniform(0.7, 1.3)
        if self._has("region_slow", source, target):
            delay_s += self._rng.uniform(0.0, _SLOW_S_MAX)
        receiver.later(delay_s + max(0.0, self._until_s["region_cut", source, target] - self._world.now), arrive)

    def _are_regions_healthy(self) -> bool:
        is_faulty = (
            self.severed or self.cut or self.slow_shippers or self._world.now < max(self._until_s.values(), default=0)
        )
        return not is_faulty and all(region.cluster.progress.can_run_workers for region in self._regions.values())

    def _has(self, fault: str, source: str, target: str) -> bool:
        return self._world.now < self._until_s[fault, source, target]

    # ------------------------------------------------------------------ faults
    def inject_faults_until(self, end_s: float) -> None:
        """Inject region faults at random times. All of them end by `end_s`."""
        pause_s = self._rng.expovariate(1 / self._interval_s)
        if self._world.now + pause_s < end_s:
            self._world.at(pause_s, partial(self._inject_fault, end_s))

    def _inject_fault(self, end_s: float) -> None:
        fault, (one, *others) = (
            self._rng.choice(self._kinds),
            self._rng.sample(list(self._regions), len(self._regions)),
        )
        seconds = min(self._rng.uniform(*FAULT_S), end_s - self._world.now)
        self.faults[fault] += 1
        where = one
        if fault == "region_down":
            self._regions[one].power_off()
            self._world.at(seconds, self._regions[one].power_on)
        elif fault == "region_alone":
            for other in others:
                self._until_s["region_cut", one, other] = self._world.now + seconds
                self._until_s["region_cut", other, one] = self._world.now + seconds
        else:
            where = f"{one} to {others[0]}"
            self._until_s[fault, one, others[0]] = self._world.now + seconds
        self._world.trace_event(f"fault {fault}: {where} for {seconds:.1f} s")
        self.inject_faults_until(end_s)
