"""A fault has the same name, parameters and effect in every interface."""

import json
import random
import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from chaos import scenario_loader, victims
from chaos.faults.base import FaultState
from chaos.scenario import Scenario
from chaos.targets.roster import Member
from local.control.cluster import STALL_START_S
from local.control.faults import effect_of
from node.faults.injector import ACT_AFTER_S
from node.faults.plan import FaultPlan, LinkEnd, check_rule
from replication.transport.shaping import Direction
from services.interception.rules import Rule, parse_rule
from topology.base.faults import FAULTS, Fault, InvalidFault, find_fault, request_rule
from wire.fault_rules import RulesByNode

pytestmark = pytest.mark.unit

NODES, ROUTERS = {"n1": "az-a", "n2": "az-b", "n3": "az-c"}, {"r1": "az-a"}
MEMBERS = [Member(name, az, name in ROUTERS) for name, az in (NODES | ROUTERS).items()]


def load(fault: dict[str, Any], *workloads: str) -> Scenario:
    document = {"name": "a", "about": "One fault.", "seconds": 1, "workload": dict.fromkeys(workloads)}
    return scenario_loader.load(json.dumps(document | {"faults": [{"at": 0, "for": 1, **fault}]}), "a.yaml")


def in_scenario(fault: str, **given: Any) -> tuple[RulesByNode, FaultState]:
    view, rules, state, rng = victims.ClusterView(MEMBERS, {}), {}, FaultState(), random.Random(0)
    arena: Any = SimpleNamespace(
        rng=rng,
        target=SimpleNamespace(members=MEMBERS, is_running=lambda _: True),
        view=lambda: view,
        pick=lambda text: victims.choose(text, view, rng),
        set_rules=rules.__setitem__,
        expect_exit=lambda *_, **__: None,
        note=lambda text: state.saved.update(note=text),
        wait=lambda *_: (),
    )
    state.id = "test"
    list(load({"fault": fault, **given}).faults[0].inject(arena, state) or ())
    return rules, state


def from_table(fault: str, **given: Any) -> RulesByNode:
    return find_fault(fault).rules(find_fault(fault).checked(given), NODES, ROUTERS, "test")


def latency_ms(rules: RulesByNode, sender: str, receiver: str) -> float:
    total_s = 0.0
    for node, other, direction in ((sender, receiver, Direction.OUT), (receiver, sender, Direction.IN)):
        plan = FaultPlan()
        plan.set(rules.get(node, ()), keep=False, now=0)
        total_s += plan.link_effects(LinkEnd(other in ROUTERS, other, direction)).latency_s
    return total_s * 1000


@pytest.mark.parametrize("row", [row for row in FAULTS if row.victims in ("links", "nodes")], ids=lambda row: row.name)
def test_fault_has_the_same_effect_in_each_interface_and_spelling(row: Fault) -> None:
    given = {key.name.replace("_", "-"): key.maximum for key in row.parameters if key.maximum and key.name != "for"}
    given |= {"victim": "az-a"} | ({"to": "n2"} if row.name == "cut" else {})
    found = []
    for name in (row.name, row.name.replace("-", "_")):
        for rules in (from_table(name, **given), in_scenario(name, **given)[0]):
            for rule in (rule for own in rules.values() for rule in own):
                check_rule(rule)
                rule.ClearField("ttl_ms")
            found.append(rules)
    assert found[0]
    assert found == [found[0]] * len(found)


@pytest.mark.parametrize(("victim", "to"), [("n1", "n2"), ("n1", "r1"), ("r1", "n1")])
@pytest.mark.parametrize(("direction", "expected"), [("both", (250, 250)), ("out", (250, 0)), ("in", (0, 250))])
def test_link_delay_is_applied_once_per_direction(
    victim: str, to: str, direction: str, expected: tuple[int, int]
) -> None:
    rules = from_table("delay", victim=victim, to=to, ms=250, direction=direction)
    assert (latency_ms(rules, victim, to), latency_ms(rules, to, victim)) == expected


def test_delay_can_also_lose_frames_and_limit_the_bandwidth() -> None:
    choice = {"fault": "delay", "victim": "n1", "to": "n2", "ms": 5, "loss_percent": 2, "bytes_per_s": 9000}
    rules, _ = in_scenario("mix", of=[choice])
    (link,) = (rule.link for rule in rules["n1"])
    assert (link.latency_ms, link.loss_percent, link.bytes_per_s) == (5, 2, 9000)


@pytest.mark.parametrize(
    ("given", "name"),
    [({"fault": "Hang_Reads", "victim": "n1"}, "hang-reads"), ({"fault": "restart-all"}, "restart_all")],
)
def test_scenario_records_a_fault_under_one_spelling(given: dict[str, Any], name: str) -> None:
    assert load(given).faults[0].fault == name


def test_report_describes_victims_and_effects_in_words() -> None:
    _, state = in_scenario("delay", victim="n2", to="n3", direction="in", ms=200)
    assert (state.subject, state.detail) == ("traffic from n3 to n2", "200 ms of added latency")
    _, state = in_scenario("isolate", victim="az-a")
    assert (state.subject, state.detail) == ("traffic between az-a (n1, r1) and the rest of the cluster", "")


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"fault": "dely"}, 'did you mean "delay". Expected one of: kill, pause'),
        ({"fault": "slow_link"}, "unknown fault 'slow_link'.*one of: .*delay, loss, bandwidth"),
        ({"fault": "sync_failure"}, "unknown fault 'sync_failure'.*one of: .*fail-sync"),
        ({"fault": "delay", "ms": 5, "jiter_ms": 5}, "Expected one of: .*ms, jitter_ms"),
        ({"fault": "delay", "ms": 5, "jitter_ms": 5, "jitter-ms": 6}, "mean the same"),
        ({"fault": "delay", "ms": 40_000}, "from 0 to 30000, not 40000"),
        ({"fault": "delay", "ms": True}, "must be a"),
        ({"fault": "cut"}, "to.*required"),
        ({"fault": "clock"}, "no effect; set offset_ms or drift_ppm"),
    ],
)
def test_invalid_fault_gets_the_same_error_wherever_it_is_defined(given: dict[str, Any], message: str) -> None:
    given = given | {"victim": "n1"}
    with pytest.raises(InvalidFault, match=message):
        from_table(**given)
    for fault in (given, {"fault": "mix", "of": [given]}):
        with pytest.raises(scenario_loader.ScenarioError, match=message):
            load(fault)


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"kind": "reorder", "operation": "PutItem"}, "does not apply to PutItem"),
        ({"kind": "short-page"}, "would miss its time limit"),
        ({"kind": "error", "error": "ResourceNotFoundException"}, "a table was deleted"),
    ],
)
def test_scenario_with_an_unsuitable_request_fault_is_refused(given: dict[str, Any], message: str) -> None:
    with pytest.raises(scenario_loader.ScenarioError, match=message):
        load({"fault": "request", **given}, "tables", "backups", "transfers")


def test_request_faults_have_the_same_defaults_in_the_chaos_tool_and_the_router() -> None:
    row = find_fault("request")
    given = request_rule(row.checked({"kind": "error", "count": 1}))
    assert given.keys() == Rule.model_fields.keys() - {"shapes", "lasting"}
    assert parse_rule(given) == Rule(kind="error")


def test_request_fault_in_a_scenario_can_list_several_operations_and_tables() -> None:
    fault = {"fault": "request", "kind": "error", "operation": ["GetItem", "writes"], "table": ["one", "two"]}
    (rule,) = load(fault, "transfers").request_rules
    assert (rule.operation, rule.table) == (("GetItem", "writes"), ("one", "two"))


def test_typescript_types_declare_every_fault_with_its_parameters() -> None:
    types = (Path(__file__).parents[2] / "plugins/npm/index.d.ts").read_text(encoding="utf-8")
    interface = types.partition("export interface FaultParameters {")[2].partition("\n}")[0]
    declared = dict(re.findall(r'^  "?([a-z-]+)"?: (.*);$', interface, re.MULTILINE))
    assert list(declared) == [row.name for row in FAULTS]
    for row in FAULTS:
        for key in row.parameters:
            if key.name in row.fields.values():
                assert f" {key.name.replace('_', '')}{':' if key.is_required else '?:'}" in declared[row.name].lower()


def test_stall_injection_does_not_time_out_before_the_stall_is_due() -> None:
    assert STALL_START_S >= ACT_AFTER_S


def test_scenario_reports_fault_parameters_that_have_no_effect():
    assert "ignores `only`" in in_scenario("isolate", victim="n1", to="n2", only="routers")[1].saved["note"]
    assert "ignores `for`" in in_scenario("mix", of=[{"fault": "isolate", "victim": "n1", "for": 3}])[1].saved["note"]


def test_workload_tolerates_only_errors_injected_into_the_table_it_uses():
    fault = {"fault": "request", "kind": "error", "error": "AccessDeniedException"}
    assert load(fault).injected_errors == {"AccessDeniedException"}
    assert not load(fault | {"table": "orders"}).injected_errors


def test_partly_isolated_az_is_not_marked_as_cut_off():
    row = find_fault("isolate")
    cases = ({"victim": "az-b"}, {"victim": "az-b", "only": "routers"}, {"victim": "n2"})
    assert [row.zone_rule_id(row.checked(given), NODES) for given in cases] == ["az-az-b", "", ""]


def test_fault_duration_becomes_the_ttl_of_the_fault_rule_on_the_node():
    row, settings = find_fault("slow-disk"), SimpleNamespace(nodes=[SimpleNamespace(id="n1", az="a")], routing_zones={})
    effect, _ = effect_of(row, row.checked({"victim": "n1", "ms": 1, "for": 5}), settings, "test")
    assert effect.rules[0]["n1"][0].ttl_ms == 5000
