"""The shared token buckets and the routers' accounts in virtual time, compared with a slow exact model."""

import heapq
import random
from collections import Counter
from fractions import Fraction
from itertools import count

import pytest

from dynamo.throttling import Limit
from router.capacity.account import STOCK_TICKS, TICK_MS, WAITING_MAX, Account, AccountContext
from router.capacity.buckets import NO_RANGE, Draw, Terms, draw
from services.capacity.bucket_store import decode_buckets, encode_buckets
from topology.catalog.capacity import Capacity
from topology.catalog.throttling import Switch
from topology.settings.capacity import CapacitySettings

pytestmark = pytest.mark.unit

START_MS = 1_700_000_040_000
ADMITTED = ()
READ, WRITE = False, True
STOCK_S = STOCK_TICKS * TICK_MS / 1000


def terms_of(capacity, *, left=None, frozen=False, number=1, **settings):
    return Terms(capacity, Switch(number, START_MS, left, frozen), CapacitySettings(**settings), 6, 9)


class World:
    """Routers that share one stored set of buckets. A draw takes `delay_ms` each way."""

    def __init__(self, terms, routers, delay_ms=1):
        self.now_ms, self.delay_ms = START_MS, delay_ms
        self.stored, self.draws = None, 0
        # While this is in the future, draws time out after three seconds.
        self.down_until_ms = 0
        self.timers, self._order = [], count()
        context = AccountContext(self._draw, self, self.call_later, routers)
        self.accounts = [Account(7, terms, context) for _ in range(routers)]
        self.decisions, self.admitted = [], 0.0

    def monotonic(self):
        return self.now_ms / 1000

    def wall_ms(self):
        return self.now_ms

    def call_later(self, delay_ms, callback):
        heapq.heappush(self.timers, (self.now_ms + delay_ms, next(self._order), callback))

    def advance_ms(self, milliseconds):
        end_ms = self.now_ms + milliseconds
        while self.timers and self.timers[0][0] <= end_ms:
            self.now_ms, _, callback = heapq.heappop(self.timers)
            callback()
        self.now_ms = end_ms

    def _draw(self, _resource_id, terms, request, on_grant):
        self.draws += 1
        if self.now_ms < self.down_until_ms:
            self.call_later(3000, lambda: on_grant(None))
            return

        def arrive():
            grant = draw(self.stored, terms, request, self.now_ms)
            self.stored = grant.buckets if grant.is_change else self.stored
            self.call_later(self.delay_ms, lambda: on_grant(grant))

        self.call_later(self.delay_ms, arrive)

    def request(self, router, key_range=NO_RANGE, units=1.0, cost=None):
        """`cost` is what turns out to be consumed, if that is more than was known at admission."""
        account = self.accounts[router]

        def decided(limits):
            self.decisions.append(limits)
            if limits == ADMITTED:
                self.admitted += cost or units
                if cost:
                    account.charge(key_range, cost - units, cost - units)

        if account.take(key_range, units):
            decided(ADMITTED)
        else:
            account.claim(key_range, units, decided)


class ExactModel:
    """One set of buckets that sees every request, in exact arithmetic. A bucket is [limit, rate, size, level]."""

    def __init__(self, table_buckets, range_rate):
        self.table_buckets, self.range_rate, self.ranges, self.admitted = table_buckets, range_rate, {}, 0

    def advance_ms(self, milliseconds):
        for bucket in [*self.table_buckets, *self.ranges.values()]:
            bucket[3] = min(bucket[2], bucket[3] + Fraction(bucket[1] * milliseconds, 1000))

    def request(self, key_range, units, cost=None):
        own = self.ranges.setdefault(key_range, [Limit.KEY_RANGE, *[self.range_rate] * 3])
        limits = tuple(dict.fromkeys(bucket[0] for bucket in [*self.table_buckets, own] if bucket[3] < min(1, units)))
        if not limits:
            self.admitted += cost or units
            for bucket in [*self.table_buckets, own]:
                bucket[3] -= Fraction(cost or units)
        return limits


CASES = {
    "provisioned": (Capacity(WRITE, provisioned=3), {"burst_s": 4}, lambda: [[Limit.PROVISIONED, 3, 12, 3]]),
    "maximum": (Capacity(WRITE, maximum=3), {}, lambda: [[Limit.MAX_ON_DEMAND, 3, 3, 3]]),
    "on demand": (Capacity(WRITE), {"on_demand_write_units": 3}, lambda: [[Limit.KEY_RANGE, 3, 3, 3]]),
    "quota": (Capacity(WRITE), {"table_quota_units": 3}, lambda: [[Limit.ACCOUNT, 3, 3, 3]]),
}


@pytest.mark.parametrize("routers", [1, 3])
@pytest.mark.parametrize("case", CASES)
def test_throttling_decisions_match_the_reference_model_under_light_load(case, routers):
    capacity, settings, table_buckets = CASES[case]
    rng, expected = random.Random(case), []
    world = World(terms_of(capacity, key_range_write_units=2, **settings), routers, delay_ms=0)
    model = ExactModel(table_buckets(), range_rate=2)
    for _ in range(600):
        gap_ms = rng.choice([70, 70, 110, 250, 250, 6000 if rng.random() < 0.1 else 90])
        world.advance_ms(gap_ms)
        model.advance_ms(gap_ms)
        key_range = rng.choice([1, 1, 1, 2, 3])
        world.request(rng.randrange(routers), key_range)
        expected.append(model.request(key_range, 1))
    world.advance_ms(0)
    # A router that knows of one empty bucket does not query the others, so it may report fewer limits.
    assert [bool(limits) for limits in world.decisions] == [bool(limits) for limits in expected]
    assert all(set(found) <= set(limits) for found, limits in zip(world.decisions, expected, strict=True))
    assert 100 < expected.count(ADMITTED) < 500


@pytest.mark.parametrize("routers", [1, 3])
@pytest.mark.parametrize("hot_share", [0.0, 0.8])
def test_token_bucket_under_heavy_load_matches_the_reference_model(routers, hot_share):
    rng = random.Random(routers)
    world = World(terms_of(Capacity(WRITE, provisioned=300), burst_s=3, key_range_write_units=150), routers)
    model = ExactModel([[Limit.PROVISIONED, 300, 900, 300]], range_rate=150)
    # Overload, a pause that fills the burst capacity, a rate below the limits, and overload again.
    for seconds, requests_per_s in [(3, 1000), (4, 0), (2, 40), (4, 1000)]:
        before = world.admitted, model.admitted, len(world.decisions)
        for _ in range(seconds * 100):
            world.advance_ms(10)
            model.advance_ms(10)
            for _ in range(requests_per_s // 100 or rng.random() < requests_per_s / 100):
                key_range = 0 if rng.random() < hot_share else rng.randrange(6)
                cost = 5 if rng.random() < 0.1 else None
                world.request(rng.randrange(routers), key_range, cost=cost)
                model.request(key_range, 1, cost)
        assert world.admitted - before[0] == pytest.approx(model.admitted - before[1], rel=0.04, abs=10)
        if requests_per_s == 40:
            assert set(world.decisions[before[2] :]) == {ADMITTED}
    assert Limit.KEY_RANGE in {limit for limits in world.decisions for limit in limits} or not hot_share


@pytest.mark.parametrize("delay_ms", [0, 5])
def test_router_does_not_throttle_requests_that_fit_within_the_throughput_limit(delay_ms):
    for seed in range(60):
        rng, world = random.Random(seed), World(terms_of(Capacity(WRITE, maximum=1500)), routers=1, delay_ms=delay_ms)
        for _ in range(5):
            world.advance_ms(rng.choice([0, 3, 20, 150]))
            world.request(0, rng.randrange(4), units=200.0)
        world.advance_ms(3000)
        assert world.decisions == [ADMITTED] * 5, seed


@pytest.mark.parametrize("limit", ["key_range_write_units", "on_demand_write_units"])
def test_returning_unused_tokens_to_the_shared_bucket_causes_no_throttling(limit):
    for gap_ms in range(0, 800, 10):
        world = World(terms_of(Capacity(WRITE), **{limit: 500}), routers=1, delay_ms=90)
        for wait_ms in (gap_ms, 3000):
            world.request(0, key_range=1, units=250.0)
            world.advance_ms(wait_ms)
        assert world.decisions == [ADMITTED] * 2, gap_ms


def test_router_prefetches_tokens_under_load_and_returns_unused_ones_when_idle():
    world = World(terms_of(Capacity(READ, provisioned=10_000), initial_s=10), routers=1)
    for number in range(20_000):
        world.advance_ms(number % 4 == 0)
        world.request(0, number % 6)
    world.advance_ms(2000)
    assert world.admitted == 20_000
    assert world.draws < 60
    assert not world.timers
    # The router has returned all unused units.
    level = draw(world.stored, world.accounts[0].terms, Draw({}, [], {}), world.now_ms).buckets.whole
    assert level[Limit.PROVISIONED.value] == pytest.approx(100_000 + 70_000 - 20_000)


@pytest.mark.parametrize("routers", [1, 3])
def test_token_bucket_that_never_refills_admits_exactly_its_initial_capacity(routers):
    rng = random.Random(routers)
    world = World(terms_of(Capacity(WRITE, provisioned=1000), left=10, frozen=True), routers)
    for _ in range(60):
        world.request(rng.randrange(routers), units=3)
    world.advance_ms(3_600_000)
    assert world.admitted == 9
    world.request(0)
    world.request(routers - 1)
    world.advance_ms(1000)
    assert (world.admitted, world.decisions.count((Limit.PROVISIONED,))) == (10, 58)
    assert not world.timers


def test_capacity_refunded_by_one_router_can_be_used_by_another():
    world = World(terms_of(Capacity(WRITE), left=1, frozen=True), routers=2)
    for router in (0, 1):
        world.request(router)
        world.advance_ms(5)
    world.accounts[0].charge(NO_RANGE, -1, -1)
    world.advance_ms(5)
    world.request(1)
    world.advance_ms(5)
    assert world.decisions == [ADMITTED, (Limit.MAX_ON_DEMAND,), ADMITTED]


@pytest.mark.parametrize("routers", [1, 3])
@pytest.mark.parametrize("capacity", [Capacity(WRITE, provisioned=100), Capacity(WRITE, maximum=100)])
def test_capacity_limit_is_enforced_while_shared_token_buckets_are_unreachable(capacity, routers):
    world, rng, by_second = World(terms_of(capacity), routers), random.Random(2), []
    for second in range(16):
        world.down_until_ms = world.now_ms + 5000 if second == 3 else world.down_until_ms
        before = world.admitted
        for _ in range(500):
            world.advance_ms(2)
            world.request(rng.randrange(routers))
        by_second.append(world.admitted - before)
    world.advance_ms(10_000)
    assert len(world.decisions) == 8000
    assert None not in world.decisions
    assert min(by_second) > 40
    assert sum(by_second[:3]) == pytest.approx(400, abs=10)
    assert sum(by_second[4:9]) == pytest.approx(500, abs=30)
    # A bucket of one second has filled up meanwhile, and is not charged for the time of the outage.
    assert 1650 < world.admitted <= (1700 if capacity.provisioned else 1800) + 100 * STOCK_S
    assert not world.timers


def test_burst_capacity_is_unavailable_while_the_rate_limiter_is_unreachable():
    world = World(terms_of(Capacity(WRITE, provisioned=100)), routers=2)
    world.advance_ms(600_000)
    world.down_until_ms = world.now_ms + 60_000
    for _ in range(5000):
        world.request(0)
    world.advance_ms(3000)
    assert (len(world.decisions), world.admitted) == (5000, 50)


def test_burst_capacity_is_not_lost_when_fetching_tokens_is_slow():
    world = World(terms_of(Capacity(WRITE, provisioned=1)), routers=1, delay_ms=700)
    world.advance_ms(600_000)
    for _ in range(400):
        world.request(0)
    world.advance_ms(5000)
    assert world.admitted == pytest.approx(300, abs=2)


def test_requests_fail_when_a_frozen_token_bucket_is_unreachable():
    world = World(terms_of(Capacity(WRITE, provisioned=5), left=10, frozen=True), routers=1)
    world.down_until_ms = world.now_ms + 1
    for _ in range(WAITING_MAX + 2):
        world.request(0)
    assert world.decisions == [None]
    world.advance_ms(4000)
    assert Counter(world.decisions) == {None: WAITING_MAX + 2}
    assert not world.timers


def admitted_at_once(stored, terms, now_ms, requests=100):
    """Return the number of one-unit requests that are admitted, and the buckets afterwards."""
    grant = draw(stored, terms, Draw({}, [(NO_RANGE, 1.0)] * requests, {}), now_ms)
    return grant.refusals.count(ADMITTED), grant.buckets


def test_unused_capacity_is_saved_for_five_minutes():
    terms = terms_of(Capacity(WRITE, provisioned=2))
    assert [admitted_at_once(None, terms, START_MS + s * 1000, requests=999)[0] for s in (0, 10, 5000)] == [2, 22, 600]


def test_a_large_item_overdraws_the_bucket_and_later_requests_pay_for_it():
    terms = terms_of(Capacity(WRITE, provisioned=1))
    grant = draw(None, terms, Draw({}, [(NO_RANGE, 400.0)], {}), START_MS)
    assert grant.refusals == [ADMITTED]
    assert [admitted_at_once(grant.buckets, terms, START_MS + s * 1000)[0] for s in (399, 400)] == [0, 1]


def test_new_capacity_applies_from_the_time_of_the_change():
    _, stored = admitted_at_once(None, terms_of(Capacity(WRITE, provisioned=1)), START_MS)
    raised = terms_of(Capacity(WRITE, provisioned=10, changed_at_ms=START_MS + 20_000))
    assert admitted_at_once(stored, raised, START_MS + 23_000)[0] == 20 + 30


@pytest.mark.parametrize("frozen", [False, True])
def test_buckets_follow_a_change_of_the_billing_mode(frozen):
    provisioned = terms_of(Capacity(WRITE, provisioned=7), left=30, frozen=frozen)
    on_demand = terms_of(Capacity(WRITE, maximum=20), left=30, frozen=frozen)
    stored, counts = None, []
    for terms in (provisioned, on_demand, provisioned):
        admitted, stored = admitted_at_once(stored, terms, START_MS, requests=12)
        counts.append(admitted)
    assert counts == ([12, 12, 6] if frozen else [12, 12, 7])


@pytest.mark.parametrize("maximum", [0, 100])
@pytest.mark.parametrize("left", [0, 10])
def test_preset_token_bucket_does_not_refill_before_its_first_use(left, maximum):
    world = World(terms_of(Capacity(WRITE, maximum=maximum), left=left), routers=2)
    world.advance_ms(60_000)
    for router, admitted in ((0, left), (1, left + 25)):
        for _ in range(25):
            world.request(router)
        world.advance_ms(1000)
        assert world.admitted == admitted
    assert not world.timers


def test_token_bucket_refills_from_a_manually_set_level():
    assert admitted_at_once(None, terms_of(Capacity(WRITE, provisioned=5), left=10), START_MS + 2000)[0] == 20


def test_changing_the_throttling_setting_resets_the_buckets():
    _, stored = admitted_at_once(None, terms_of(Capacity(WRITE, provisioned=5), left=10, frozen=True), START_MS)
    again = terms_of(Capacity(WRITE, provisioned=5), left=4, frozen=True, number=2)
    assert admitted_at_once(stored, again, START_MS)[0] == 4


def test_an_on_demand_table_serves_twice_its_previous_peak_half_an_hour_later():
    terms, stored, by_minute = terms_of(Capacity(WRITE), on_demand_write_units=10, table_quota_units=35), None, {}
    for second in [*range(60), 29 * 60, *range(31 * 60, 32 * 60), 63 * 60]:
        by_minute[second // 60], stored = admitted_at_once(stored, terms, START_MS + second * 1000)
    assert by_minute == {0: 10, 29: 10, 31: 20, 63: 35}
    assert draw(stored, terms, Draw({}, [(1, 1.0)], {}), stored.at_ms).refusals == [(Limit.ACCOUNT,)]


def test_warm_throughput_is_available_immediately_but_a_hot_key_is_still_throttled():
    terms = terms_of(Capacity(WRITE, warm=9000))
    assert admitted_at_once(None, terms, START_MS, requests=10_000)[0] == 9000
    grant = draw(None, terms, Draw({}, [(5, 1.0)] * 2000, {}), START_MS)
    assert Counter(grant.refusals) == {ADMITTED: 1000, (Limit.KEY_RANGE,): 1000}
    assert grant.slices * terms.partitions * 1000 >= 9000


def test_token_bucket_still_refills_after_the_clock_jumps_back():
    terms = terms_of(Capacity(WRITE, provisioned=1), burst_s=5)
    _, stored = admitted_at_once(None, terms, START_MS + 86_400_000)
    grant = draw(stored, terms, Draw({}, [(NO_RANGE, 1.0)], {}), START_MS)
    assert grant.is_change
    assert admitted_at_once(grant.buckets, terms, START_MS + 3000)[0] == 3


def test_token_buckets_survive_encoding_and_decoding():
    terms, request = terms_of(Capacity(WRITE)), Draw({}, [(3, 1.0)], {})
    stored = draw(draw(None, terms, request, START_MS).buckets, terms, request, START_MS + 60_000).buckets
    assert stored.recent_peaks
    assert stored.ranges
    read = decode_buckets(encode_buckets(stored))
    assert (read.recent_peaks, read.ranges, read.whole) == (stored.recent_peaks, stored.ranges, stored.whole)
    assert draw(read, terms, request, START_MS + 120_000).refusals == [ADMITTED]


def test_both_partitions_inherit_the_remaining_capacity_after_a_split():
    before = terms_of(Capacity(WRITE, provisioned=50), left=1000.0, key_range_write_units=10)
    after, parent, child = before._replace(splits=((7, 1),)), 256, 7 * 256
    stored = draw(None, before, Draw({}, [(parent, 1.0)] * 7, {}), START_MS).buckets
    admitted = []
    # The second router does not know of the split yet.
    for terms, key_range in ((after, child), (before, parent), (after, child)):
        grant = draw(stored, terms, Draw({}, [(key_range, 1.0)] * 2, {}), START_MS)
        stored = decode_buckets(encode_buckets(grant.buckets))
        admitted.append(grant.refusals.count(ADMITTED))
    assert admitted == [2, 2, 1]
    assert (stored.ranges, list(stored.whole.values())) == ({parent: 1.0, child: 0.0}, [988.0])
