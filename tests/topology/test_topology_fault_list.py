"""The sentences in the list of active faults."""

import pytest

from services.interception.rules import parse_rule
from topology.base.faults import KINDS, find_fault
from topology.base.tunables import HELD_MS
from topology.status.fault_links import Network
from topology.status.faults import injected_faults, request_faults, rule_faults
from wire import faults_pb2 as pb
from wire.catalog_pb2 import Catalog
from wire.data_pb2 import NodeStatus
from wire.fault_rules import link_rule, machine_rule

pytestmark = pytest.mark.unit

NETWORK = Network({"n1": "az-a", "n2": "az-b", "n3": "az-c", "n4": "az-a"}, {"r1": "", "r2": "az-b"})


def listed(rules):
    by_node = {node: [pb.ActiveFault(rule=rule, ms_left=rule.ttl_ms) for rule in some] for node, some in rules.items()}
    return list(rule_faults(NETWORK, by_node))


def rules_of(name, **arguments):
    fault = find_fault(name)
    values = fault.checked(arguments)
    rule_id = fault.zone_rule_id(values, {**NETWORK.nodes, **NETWORK.routers}) or "x"
    return fault.rules(values, NETWORK.nodes, NETWORK.routers, rule_id)


@pytest.mark.parametrize(
    ("name", "arguments", "text"),
    [
        ("isolate", {"victim": "az-b"}, "az-b is cut off from the rest of the cluster"),
        ("isolate", {"victim": "az-c"}, "az-c is cut off from the rest of the cluster"),
        ("isolate", {"victim": "n3"}, "n3 is cut off from the rest of the cluster"),
        ("isolate", {"victim": "n2", "only": "nodes"}, "n2 is cut off from the other nodes"),
        ("isolate", {"victim": "n2", "only": "routers"}, "n2 is cut off from the routers"),
        ("isolate", {"victim": "r1"}, "r1 is cut off from the rest of the cluster"),
        ("isolate", {"victim": "n1", "direction": "in"}, "traffic from the rest of the cluster to n1 is dropped"),
        ("cut", {"victim": "n2", "to": "n1"}, "the link between n1 and n2 is cut"),
        ("cut", {"victim": "r1", "to": "n2", "direction": "out"}, "traffic from r1 to n2 is dropped"),
        ("cut", {"victim": "az-a", "to": "az-b"}, "az-a is cut off from az-b"),
        ("delay", {"victim": "n1", "to": "n2", "ms": 1500}, "traffic between n1 and n2 is delayed by 1,500 ms"),
        ("loss", {"victim": "n1", "to": "r1", "percent": 2.5}, "traffic between n1 and r1 loses 2.5 % of its packets"),
        ("clock", {"victim": "n1", "drift_ppm": -100_000}, "node n1 has a clock that runs 10 % slow"),
    ],
)
def test_the_rules_of_one_command_are_one_sentence(name, arguments, text) -> None:
    assert [fault.line for fault in listed(rules_of(name, **arguments))] == [f"{text} (60 s left)"]


def test_a_fault_that_has_lost_some_of_its_rules_does_not_claim_their_links() -> None:
    rules = rules_of("isolate", victim="az-a")
    del rules["n1"]
    (fault,) = listed(rules)
    assert (("n1", "r1") in fault.links, ("n4", "r1") in fault.links) == (False, True)
    assert "the rest of the cluster" not in fault.text


def test_wildcards_name_every_link_and_a_finished_pause_is_not_listed() -> None:
    rules = [link_rule(for_s=1, router="*", direction=pb.FAULT_DIRECTION_OUT, cut=True)]
    (fault,) = listed({"n1": [*rules, machine_rule(for_s=9, pause_ms=9000)]})
    assert (fault.text, fault.links) == ("traffic from n1 to the routers is dropped", (("n1", "r1"), ("n1", "r2")))


def test_delays_come_from_the_newest_catalog_and_older_nodes_keep_their_own_words() -> None:
    statuses = [
        NodeStatus(node_id="n1", delays=Catalog(version=1, stream_delay_ms=5)),
        NodeStatus(node_id="n2", delays=Catalog(version=2, index_delay_ms=7, replica_delay_ms=HELD_MS)),
        NodeStatus(node_id="n3", faults=["x: disk reads hang"]),
    ]
    texts = [fault.text for fault in injected_faults(NETWORK, statuses, {})]
    assert texts == ["global indexes lag behind writes by at least 7 ms", "node n3: disk reads hang"]


@pytest.mark.parametrize(
    ("rule", "sentence", "fails_every_write"),
    [
        ({"kind": "error", "probability": 1.0}, "every request will fail with InternalServerError", True),
        ({"kind": "throttle", "count": 0, "table": "t"}, "every request on table t will be throttled", False),
        ({"kind": "throttle", "probability": 0.2}, "a request will be throttled, with a probability of 20 %", False),
        ({"kind": "stale-read"}, "an eventually consistent read will be stale, once per router", False),
        (
            {"kind": "delay", "count": 0, "skip": 2},
            "every request will be delayed by 1,000 ms, after the first 2",
            False,
        ),
    ],
)
def test_request_rule_describes_itself(rule, sentence, fails_every_write) -> None:
    assert (parse_rule(rule).sentence, parse_rule(rule).fails_every_write) == (sentence, fails_every_write)


def test_every_kind_of_request_fault_has_its_own_sentence() -> None:
    assert len({parse_rule({"kind": kind}).sentence for kind in KINDS}) == len(KINDS)


def test_a_request_rule_that_some_routers_have_used_up_names_the_others() -> None:
    rule = {"id": "a", "text": "error", "sentence": "it fails", "injections": 0, "ms_left": 5}
    assert [fault.text for fault in request_faults({"r1": [rule], "r2": [rule]})] == ["it fails"]
    assert [fault.text for fault in request_faults({"r1": [], "r2": [rule]})] == ["it fails, only through r2"]
