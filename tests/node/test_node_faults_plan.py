"""Fault rules: their validation, their combined effects and their expiry."""

import math

import pytest

from local.clients.faults import ANY, IN, OUT, link_rule, machine_rule
from node.faults.plan import NO_MACHINE_EFFECTS, TTL_MS_MAX, FaultPlan, InvalidRule, LinkEnd, describe
from replication.transport.shaping import NO_EFFECTS, Direction
from runtime.clock import ManualClock, SkewedClock
from wire import faults_pb2 as pb

pytestmark = pytest.mark.unit

FROM_N2 = LinkEnd(is_router=False, name="n2", direction=Direction.IN)
TO_N2 = LinkEnd(is_router=False, name="n2", direction=Direction.OUT)
TO_R1 = LinkEnd(is_router=True, name="r1", direction=Direction.OUT)


def plan_with(*rules: pb.FaultRule) -> FaultPlan:
    plan = FaultPlan()
    plan.set(rules, keep=False, now=100.0)
    return plan


@pytest.mark.parametrize(
    ("rule", "affected", "unaffected"),
    [
        pytest.param(link_rule(for_s=1, peer="n2", cut=True), [FROM_N2, TO_N2], [TO_R1], id="a node, both ways"),
        pytest.param(link_rule(for_s=1, peer="n2", cut=True, direction=IN), [FROM_N2], [TO_N2], id="incoming"),
        pytest.param(link_rule(for_s=1, peer="n2", cut=True, direction=OUT), [TO_N2], [FROM_N2], id="outgoing"),
        pytest.param(link_rule(for_s=1, peer="n3", cut=True), [], [FROM_N2, TO_N2], id="another node"),
        pytest.param(link_rule(for_s=1, peer=ANY, cut=True), [FROM_N2, TO_N2], [TO_R1], id="every node"),
        pytest.param(link_rule(for_s=1, router=ANY, cut=True), [TO_R1], [FROM_N2], id="every router"),
        pytest.param(link_rule(for_s=1, peer=ANY, router=ANY, cut=True), [TO_R1, TO_N2], [], id="everything"),
        pytest.param(link_rule(for_s=1, router="n2", cut=True), [], [TO_N2], id="a router with a node's name"),
    ],
)
def test_a_rule_affects_only_the_links_it_names(
    rule: pb.FaultRule, affected: list[LinkEnd], unaffected: list[LinkEnd]
) -> None:
    plan = plan_with(rule)
    assert all(plan.link_effects(end).cut for end in affected)
    assert all(plan.link_effects(end) == NO_EFFECTS for end in unaffected)


def test_each_rule_expires_at_its_own_time() -> None:
    plan = plan_with(
        link_rule(id="short", for_s=1, peer="n2", cut=True), machine_rule(id="long", for_s=5, sync_delay_ms=100)
    )
    assert plan.next_end() == 101.0
    assert plan.expire(100.9) == []
    assert plan.expire(101.0) == ["short"]
    assert plan.link_effects(TO_N2) == NO_EFFECTS
    assert plan.machine_effects().sync_delay_s == pytest.approx(0.1)
    assert plan.expire(105.0) == ["long"]
    assert plan.machine_effects() == NO_MACHINE_EFFECTS
    assert plan.next_end() == math.inf


def test_new_fault_rules_replace_existing_rules_unless_the_keep_option_is_set() -> None:
    plan = plan_with(link_rule(id="a", for_s=1, peer="n2", cut=True))
    new = plan.set([machine_rule(id="b", for_s=1, sync_fails=True)], keep=True, now=100.0)
    assert [rule.id for rule in new] == ["b"]
    assert [active.rule.id for active in plan.active()] == ["a", "b"]
    # Setting a rule again extends it, but does not repeat its one-time effect.
    assert plan.set([machine_rule(id="b", for_s=9, sync_fails=True)], keep=False, now=100.0) == []
    assert [(active.rule.id, active.ends_at) for active in plan.active()] == [("b", 109.0)]
    plan.clear(["unknown"])
    assert len(plan.active()) == 1
    plan.clear()
    assert plan.active() == []


@pytest.mark.parametrize(
    ("rule", "message"),
    [
        (pb.FaultRule(id="x", ttl_ms=1), "has neither `link` nor `machine`"),
        (pb.FaultRule(ttl_ms=1, machine=pb.MachineFault(sync_fails=True)), "needs an id"),
        (machine_rule(for_s=0, sync_fails=True), "ttl_ms must be from 1"),
        (machine_rule(for_s=TTL_MS_MAX / 1000 + 1, sync_fails=True), f"to {TTL_MS_MAX}, not"),
        (machine_rule(for_s=1), "has no effect on the machine"),
        (machine_rule(for_s=1, clock_drift_ppm=-1_000_000), "clock_drift_ppm must be from -500000"),
        (machine_rule(for_s=1, sync_delay_ms=10**6), "sync_delay_ms must be"),
        (machine_rule(for_s=1, stall_ms=10**6), "stall_ms must be"),
        (machine_rule(for_s=1, pause_ms=10**6), "pause_ms must be"),
        (machine_rule(for_s=1, clock_offset_ms=10**12), "clock_offset_ms must be"),
        (link_rule(for_s=1, cut=True), "has no remote end"),
        (link_rule(for_s=1, peer="n2"), "has no effect on the link"),
        (link_rule(for_s=1, peer="n2", latency_ms=10**6), "latency_ms must be"),
        (link_rule(for_s=1, peer="n2", loss_percent=101), "loss_percent must be from 0 to 100"),
        (link_rule(for_s=1, peer="n2", loss_percent=math.nan), "loss_percent must be from 0 to 100"),
        (link_rule(for_s=1, peer="n2", cut=True, direction=7), "unknown direction 7"),
    ],
)
def test_an_invalid_rule_is_rejected_and_changes_nothing(rule: pb.FaultRule, message: str) -> None:
    plan = plan_with(link_rule(id="a", for_s=1, peer="n2", cut=True))
    with pytest.raises(InvalidRule, match=message.replace("`", ".")):
        plan.set([machine_rule(for_s=1, sync_fails=True), rule], keep=False, now=100.0)
    assert [active.rule.id for active in plan.active()] == ["a"]


def test_the_number_of_rules_is_bounded() -> None:
    with pytest.raises(InvalidRule, match="at most 256 rules"):
        plan_with(*(machine_rule(for_s=1, sync_fails=True) for _ in range(257)))


def test_disk_and_clock_faults_from_several_rules_are_combined() -> None:
    effects = plan_with(
        machine_rule(for_s=1, sync_delay_ms=100, clock_offset_ms=-500, clock_drift_ppm=400_000),
        machine_rule(for_s=1, sync_delay_ms=50, disk_full=True, clock_drift_ppm=400_000),
    ).machine_effects()
    assert effects.sync_delay_s == pytest.approx(0.15)
    assert effects.clock_offset_ms == -500
    assert effects.disk_full
    assert not effects.sync_fails
    assert effects.clock_rate == pytest.approx(1.5), "the combined drift is capped"


@pytest.mark.parametrize(
    ("rule", "text"),
    [
        (link_rule(for_s=1, peer="n2", cut=True), "to and from node n2: silence"),
        (link_rule(for_s=1, router=ANY, cut=True, direction=IN), "from every router: silence"),
        (
            link_rule(for_s=1, peer="n2", router="r1", latency_ms=20, jitter_ms=5, loss_percent=1.5, direction=OUT),
            "to node n2 and router r1: 20 ms later and up to 5 ms more, 1.5 % of frames lost",
        ),
        (
            link_rule(for_s=1, peer="n2", bytes_per_s=9, reset=True),
            "to and from node n2: streams reset, at most 9 bytes/s",
        ),
        (machine_rule(for_s=1, reads_hang=True), "disk reads hang"),
        (machine_rule(for_s=1, sync_delay_ms=9, sync_fails=True), "every sync takes 9 ms longer, the next sync fails"),
        (machine_rule(for_s=1, pause_ms=9, kill=True), "the process was stopped for 9 ms, the process kills itself"),
        (machine_rule(for_s=1, clock_offset_ms=-5), "the wall clock is -5 ms off"),
    ],
)
def test_fault_rule_has_a_readable_description(rule: pb.FaultRule, text: str) -> None:
    assert describe(rule) == text


def test_monotonic_time_does_not_jump_when_clock_skew_is_added_or_removed() -> None:
    real = ManualClock()
    clock = SkewedClock(real)
    before = clock.monotonic()
    for rate in (1.5, 0.5, 1.0, 0.5):
        clock.skew(offset_ms=-60_000, rate=rate)
        assert clock.monotonic() == pytest.approx(before)
        real.advance(1.0)
        assert clock.monotonic() == pytest.approx(before + rate)
        assert clock.wall_ms() == real.wall_ms() - 60_000
        before = clock.monotonic()
    clock.skew(offset_ms=0, rate=1.0)
    assert clock.wall_ms() == real.wall_ms()
