"""The diagnosis of `trizone keys`: estimated throttling against an exact model, the summary and the time series."""

import hashlib
import random
from collections import Counter
from dataclasses import replace
from typing import Any, NamedTuple

import orjson
import pytest
from property_tests import examples

from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.throttling import Limit
from services.capacity.keys_report import POINTS_MAX, History, ReportScope, build_report
from services.capacity.minutes import Flow, HotKey, KeyMinute, Minute
from services.capacity.replay import would_throttle
from services.capacity.sentence import short_key
from topology.catalog.capacity import Capacity, key_range_of, rules_of
from topology.catalog.tables import ACTIVE, TableInfo
from topology.catalog.throttling import Switch
from topology.settings.capacity import CapacitySettings

pytestmark = pytest.mark.unit

# A tenth of AWS's limits, so that few requests reach them.
SETTINGS = CapacitySettings(
    key_range_write_units=100, on_demand_write_units=400, table_quota_units=1000, burst_s=30, peak_age_s=60
)
PARTITIONS = 12
# The table is created at the start of a minute, and the times of requests count from there.
CREATED_S = 1_800_000_000
PK = KeyAttribute("pk", "S")
INDEX = IndexDefinition(2, "ByStatus", IndexKind.GLOBAL, KeySchema(PK), (PK,), (), None)
WRITE = True
ON_DEMAND = Capacity(WRITE)


class Request(NamedTuple):
    time_s: float
    key: str
    units: float = 1.0


def provisioned(units: int, changed_s: int | None = None) -> Capacity:
    return Capacity(WRITE, provisioned=units, changed_at_ms=0 if changed_s is None else (CREATED_S + changed_s) * 1000)


def hash_of(key: str) -> bytes:
    return hashlib.blake2b(key.encode(), digest_size=16).digest()


def locate(ring_hash: bytes) -> int:
    return 1 + ring_hash[0] % PARTITIONS


def steady(rate: float, seconds: int, *, start_s: int = 0, keys: str | list[str] = "", units: int = 1) -> list[Request]:
    """`rate` evenly spaced writes per second, to the given keys in turn or else to distinct keys."""
    names = [keys] if isinstance(keys, str) else keys
    return [
        Request(start_s + (number + 0.5) / rate, names[number % len(names)] or f"key-{number}", units)
        for number in range(round(rate * seconds))
    ]


def throttled_by_model(requests: list[Request], capacity: Capacity) -> dict[Request, list[Limit]]:
    """The slow model: a request is admitted while all of its buckets are positive."""
    rules, refused = rules_of(capacity, SETTINGS, PARTITIONS), {}
    levels: dict[object, tuple[float, float]] = {}
    if capacity.provisioned:
        levels[rules.whole[0]] = (capacity.provisioned * SETTINGS.initial_s, 0.0)
    for request in sorted(requests):
        ring_hash = hash_of(request.key)
        own = {rule: rule for rule in rules.whole} | {
            key_range_of(locate(ring_hash), ring_hash, rules.slices): rules.key_range
        }
        now = {}
        for name, rule in own.items():
            level, since_s = levels.get(name, (rule.size, 0.0))
            now[name] = min(rule.size, level + rule.rate * (request.time_s - since_s))
        if limits := [rule.limit for name, rule in own.items() if now[name] <= 0]:
            refused[request] = limits
        else:
            levels |= {name: (level - request.units, request.time_s) for name, level in now.items()}
    return refused


def history(
    requests: list[Request], capacity: Capacity, *, is_on: bool = False, limit: Capacity | None = None
) -> History:
    """The history that routers record. With throttling on, they enforce `limit`, by default the capacity."""
    refused = throttled_by_model(requests, limit or capacity) if is_on else {}
    slices, minutes, weights = rules_of(capacity, SETTINGS, PARTITIONS).slices, dict[int, Minute](), {}
    for request in sorted(requests):
        number, second = divmod(int(request.time_s), 60)
        start_ms = (CREATED_S + number * 60) * 1000
        empty = Minute(start_ms, Flow(capacity._replace(is_write=False)), Flow(capacity))
        flow = minutes.setdefault(start_ms, empty).writes
        flow.enforced_seconds |= is_on << second
        if request in refused:
            flow.throttled_events += 1
            flow.throttled_units[second] = flow.throttled_units.get(second, 0) + request.units
            flow.throttled = dict(Counter(flow.throttled) + Counter(set(refused[request])))
            continue
        ring_hash = hash_of(request.key)
        for units in (flow.units, flow.range_units.setdefault(key_range_of(locate(ring_hash), ring_hash, slices), {})):
            units[second] = units.get(second, 0) + request.units
        flow.events, flow.largest = flow.events + 1, max(flow.largest, request.units)
        weights.setdefault(start_ms, Counter())[request.key] += request.units
    keys = [
        KeyMinute(
            start_ms,
            {"writes": [HotKey(hash_of(key), {"pk": {"S": key}}, weight) for key, weight in counts.most_common(20)]},
            {"writes": counts.total()},
        )
        for start_ms, counts in weights.items()
    ]
    return History(index=None, minutes=list(minutes.values()), keys=keys)


def report(
    *histories: History, switch: Switch | None = None, since_s: int = 7200, end_s: int = 4000, **ring: Any
) -> Any:
    settings = {"BillingMode": "PAY_PER_REQUEST"}
    table = TableInfo(1, "Orders", "us-east-1", ACTIVE, KeySchema(PK), CREATED_S * 1000, "", settings, b"")
    subject = ReportScope(
        table=table,
        index=None,
        since_s=since_s,
        end_ms=(CREATED_S + end_s) * 1000,
        top=3,
        settings=SETTINGS,
        switch=switch,
        partitions=PARTITIONS,
        **{"locate": locate} | ring,
    )
    return orjson.loads(orjson.dumps(build_report(subject, histories)))


def estimate(recorded: History) -> Counter[Limit]:
    by_minute = would_throttle(recorded.minutes, SETTINGS, PARTITIONS, CREATED_S * 1000)
    assert not any(reads for reads, _ in by_minute.values())
    return sum((Counter(writes) for _, writes in by_minute.values()), Counter())


def test_enabling_throttling_does_not_change_estimates_for_earlier_traffic() -> None:
    recorded = history(steady(50, 5) + steady(1, 1, start_s=40), provisioned(10))
    before = estimate(recorded)
    recorded.minutes[0].writes.enforced_seconds = 1 << 40
    assert estimate(recorded) == before
    assert report(recorded)["finding"]["state"] == "would_throttle"


# At least one seed for each of the four capacities.
@pytest.mark.parametrize("seed", range(max(4, examples(12))))
def test_estimated_throttling_agrees_with_a_per_request_reference_model(seed: int) -> None:
    rng = random.Random(seed)
    capacity = [provisioned(40), provisioned(120), ON_DEMAND, Capacity(WRITE, maximum=150)][seed % 4]
    requests, start_s = steady(300, 2, units=2, keys=["hot", ""]), 2
    while start_s < 55:
        rate, seconds, hot_share = rng.choice((10, 60, 150, 300)), rng.randint(2, 8), rng.choice((0, 0.2, 0.9))
        for _ in range(rate * seconds):
            key = "hot" if rng.random() < hot_share else f"key-{rng.randrange(10_000)}"
            requests.append(Request(start_s + rng.random() * seconds, key, rng.randint(1, 3)))
        start_s += seconds + rng.choice((0, 0, 1, 12))
    refused, estimated = throttled_by_model(requests, capacity), estimate(history(requests, capacity))
    assert len(refused) > 100
    assert estimated.total() == pytest.approx(len(refused), abs=0.015 * len(requests))
    exact = Counter(limit for limits in refused.values() for limit in limits)
    assert estimated.most_common(1)[0][0] == exact.most_common(1)[0][0]


def test_diagnosis_predicts_throttling_after_one_very_large_write() -> None:
    large = steady(1, 1, units=100)
    assert not estimate(history(large, provisioned(1)))
    later = large + steady(1, 1, start_s=70) + steady(1, 1, start_s=130)
    assert estimate(history(later, provisioned(1))) == {Limit.PROVISIONED: 1}


def test_throttling_is_not_estimated_for_periods_when_it_was_really_enforced() -> None:
    assert not estimate(history(steady(50, 5), provisioned(5), is_on=True))


@pytest.mark.parametrize(("second_load_s", "is_throttled"), [(60, True), (120, False)], ids=["recent", "old"])
def test_throttling_estimate_models_the_delay_of_on_demand_scaling(second_load_s: int, is_throttled: bool) -> None:
    requests = steady(35, 60, units=10) + steady(60, 10, start_s=second_load_s, units=10)
    wide = SETTINGS.model_copy(update={"key_range_write_units": 1000})
    by_minute = would_throttle(history(requests, ON_DEMAND).minutes, wide, PARTITIONS, 0)
    assert any(writes for _, writes in by_minute.values()) == is_throttled


def test_throttling_estimate_uses_the_capacity_provisioned_at_the_time() -> None:
    before = history(steady(5, 60), provisioned(5))
    after = history(steady(20, 10, start_s=60) + steady(20, 10, start_s=70), provisioned(50, changed_s=70))
    both = replace(before, minutes=[*before.minutes, *after.minutes])
    assert estimate(both)[Limit.PROVISIONED] == 10 * (20 - 5) - 5


NEIGHBORS = [key for key in map("near-{}".format, range(200)) if locate(hash_of(key)) == 1][:10]
EXCEEDED = "Writes to table Orders {} because they exceeded "
LOADS = {
    "provisioned": (
        steady(50, 10),
        provisioned(5),
        "its provisioned capacity of 5 units per second; ",
        ", so the cause is the capacity, not a hot key.",
        "capacity",
    ),
    "a frequent key within its limit": (
        steady(50, 10, keys="hot"),
        provisioned(1),
        'its provisioned capacity of 1 unit per second; the hottest key, pk="hot", took 100% of the write units',
        " but did not reach the limit for one key, so the cause is the capacity.",
        "capacity",
    ),
    "maximum": (steady(50, 10), Capacity(WRITE, maximum=10), "its maximum on-demand throughput of 10 ", "", "capacity"),
    "on-demand": (steady(600, 5), ON_DEMAND, "its current on-demand throughput of 400 units", "", "capacity"),
    "quota": (steady(1500, 4), Capacity(WRITE, warm=4000), "its throughput quota of 1,000 units", "", "capacity"),
    "hot key": (
        steady(450, 5, keys="hot") + steady(50, 5),
        ON_DEMAND,
        'the limit of 100 units per second for one key range; the hottest key, pk="hot", took ',
        " of the write units, so the cause is that key, not the capacity.",
        "hot_key",
    ),
    "a short burst on one key": (
        steady(400, 1, start_s=50, keys="hot") + steady(300, 45),
        provisioned(1000),
        'the limit of 100 units per second for one key range; the hottest key, pk="hot", took ',
        "",
        "hot_key",
    ),
    "hot range": (
        steady(300, 5, keys=NEIGHBORS),
        provisioned(1000),
        "the limit of 100 units per second for one key range; ",
        "took 10% of the write units, so the cause is a hot key range, not a single key.",
        "hot_range",
    ),
}


@pytest.mark.parametrize("is_on", [False, True], ids=["off", "on"])
@pytest.mark.parametrize("name", LOADS)
def test_summary_names_the_exceeded_limit_and_the_cause_of_throttling(name: str, is_on: bool) -> None:
    requests, capacity, start, end, cause = LOADS[name]
    found = report(history(requests, capacity, is_on=is_on))
    verb = "were throttled" if is_on else "would have been throttled"
    assert found["sentence"].startswith(EXCEEDED.format(verb) + start)
    assert found["sentence"].endswith(end)
    assert (found["finding"]["state"], found["finding"]["cause"]) == ("throttled" if is_on else "would_throttle", cause)


def test_report_says_more_capacity_will_not_fix_a_hot_key() -> None:
    found = report(history(steady(300, 5, keys="hot"), provisioned(5)))
    assert found["sentence"].endswith("which is over the limit for one key, so more capacity alone will not help.")
    assert (found["finding"]["limit"], found["finding"]["cause"]) == ("ProvisionedThroughput", "hot_key")


def test_summary_names_the_index_that_caused_back_pressure() -> None:
    index = replace(history(steady(50, 4, keys="open"), provisioned(5), is_on=True), index=INDEX)
    found = report(history(steady(5, 4), provisioned(100), is_on=True), index)
    assert found["sentence"].startswith(
        "Writes to table Orders were throttled by back-pressure from index ByStatus, which exceeded its provisioned "
        'capacity of 5 units per second; the index\'s hottest key, pk="open", took 100%'
    )
    assert found["finding"]["index"] == "ByStatus"


def test_summary_explains_when_throttling_was_forced_by_the_throttle_command() -> None:
    recorded = history(steady(20, 1), provisioned(1000), is_on=True, limit=provisioned(5))
    frozen = report(recorded, switch=Switch(1, CREATED_S * 1000, left=10, is_frozen=True))
    assert "because they used up the 10 units that `trizone throttle --frozen` left it" in frozen["sentence"]
    assert frozen["finding"]["cause"] == report(recorded)["finding"]["cause"] == "frozen"
    unspent = report(history(steady(3, 1), ON_DEMAND, is_on=True), switch=Switch(1, 0, left=10, is_frozen=True))
    assert unspent["sentence"].startswith("No limit was reached: writes to table Orders have not exceeded the 10 units")


def test_throttling_before_a_change_of_capacity_is_not_blamed_on_the_new_capacity() -> None:
    recorded = history(steady(50, 4), provisioned(1000, changed_s=30), is_on=True, limit=provisioned(5))
    assert "exceeded its earlier provisioned capacity;" in report(recorded)["sentence"]


@pytest.mark.parametrize(
    ("requests", "text"),
    [
        (steady(4, 10, keys="a"), "40% of its provisioned capacity of 10 units per second; the hottest"),
        (steady(30, 2, start_s=40), "300% of its provisioned capacity of 10 units per second, which burst capacity"),
    ],
)
def test_summary_reports_peak_utilization_if_nothing_was_throttled(requests: list[Request], text: str) -> None:
    sentence = report(history(requests, provisioned(10)))["sentence"]
    assert sentence.startswith(f"No limit was reached: writes to table Orders peaked at {text}")


def test_throttling_estimate_accounts_for_previously_spent_burst_capacity() -> None:
    recorded = history(steady(50, 10, start_s=50) + steady(20, 2, start_s=60), provisioned(5))
    assert report(recorded, since_s=10, end_s=70)["resources"][0]["writes"]["would_throttle"] == 30
    idle = report(replace(recorded, keys=[]), since_s=120, end_s=400)
    assert idle["sentence"] == "Table Orders had no reads or writes in the last 2 minutes."
    assert idle["resources"][0]["writes"]["series"] == []


def test_hottest_key_share_is_relative_to_all_consumed_capacity() -> None:
    recorded = history(steady(1, 10, keys="a"), ON_DEMAND)
    recorded.minutes[0].writes.units[30] = 90
    assert report(recorded)["finding"]["hottest_share"] == 0.1


@pytest.mark.parametrize(("seconds", "step_s"), [(10, 1), (3600, 60)])
def test_longer_traffic_history_is_reported_in_larger_time_steps(seconds: int, step_s: int) -> None:
    found = report(history(steady(2, seconds), provisioned(1)))
    writes = found["resources"][0]["writes"]
    assert found["step_s"] == step_s
    assert [point["consumed"] for point in writes["series"]] == [0, *[2] * (seconds // step_s), 0]
    assert len(writes["series"]) == len(found["resources"][0]["reads"]["series"]) <= POINTS_MAX
    assert {point["capacity"] for point in writes["series"]} == {1}
    assert sum(point["would_throttle"] for point in writes["series"]) == writes["would_throttle"] == seconds - 1


def test_displayed_keys_are_escaped_and_shortened_in_the_middle() -> None:
    assert short_key({"pk": {"S": "\x1b[2J\x9b\u202e\n"}}) == r'pk="\u001b[2J\x9b\u202e\n"'
    text = short_key({"pk": {"S": "a" * 2000 + "-17"}, "sk": {"N": "5"}})
    assert len(text) < 60
    assert text.endswith('-17" sk=5')


def test_hot_key_is_still_diagnosed_after_a_split_has_moved_it() -> None:
    recorded, parent = history(steady(150, 10, keys="hot"), ON_DEMAND, is_on=True), locate(hash_of("hot"))
    moved = report(recorded, locate=lambda _: 13, births={13: (parent, (CREATED_S + 20) * 1000)})
    assert moved == report(recorded)
    assert moved["finding"]["cause"] == "hot_key"
    long_ago = report(recorded, locate=lambda _: 13, births={13: (parent, (CREATED_S - 20) * 1000)})
    assert long_ago["finding"]["cause"] == "hot_range"
