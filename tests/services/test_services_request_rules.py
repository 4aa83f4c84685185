"""Validation of request fault rules, and the requests that they select."""

import asyncio

import pytest

from console.replies import Refusal
from console.request_faults import RequestFaultBridge
from services.interception.facts import facts_of
from services.interception.rules import RuleState, error_rate_rules, parse_rule
from topology.base.tunables import HELD_MS
from topology.settings.cluster import REPLICA_DELAY_MS_MAX, FaultInjectionSettings

pytestmark = pytest.mark.unit

PUT = ("PutItem", {"TableName": "orders"})
GET = ("GetItem", {"TableName": "orders"})


def selected(rule, requests):
    """The positions of the requests that get the fault. A request may name its region and its attempt."""
    progress, found = RuleState(parse_rule(rule), 0.0), []
    for position, (operation, request, *rest) in enumerate(requests):
        facts = facts_of(operation, request)
        if progress.selects(operation, facts, *rest):
            progress.injected(facts.shape, *rest[2:])
            found.append(position)
    return found


@pytest.mark.parametrize(
    ("rule", "cause"),
    [
        ({}, "kind: field required"),
        ({"kind": "lost-respons"}, 'did you mean "lost-response"'),
        ({"kind": "slow"}, "unknown kind 'slow'; expected one of lost-response, "),
        ({"kind": "error", "error": "Oops"}, "unknown error 'Oops'; expected one of InternalServerError, "),
        ({"kind": "error", "tabel": "orders"}, "unknown option 'tabel'.*table"),
        ({"kind": "error", "operation": "PutItems"}, "unknown operation 'PutItems'.*PutItem"),
        ({"kind": "error", "operation": "InvokeFunction"}, "unknown operation"),
        ({"kind": "error", "operation": "GetItem", "index": "by_owner"}, "GetItem does not read an index"),
        ({"kind": "error", "table": "arn:aws:dynamodb:us-east-1:0:table/orders"}, "not an ARN"),
        ({"kind": "error", "seed": 7}, "seed needs a probability"),
        ({"kind": "error", "skip": True}, "skip: input should be a valid integer"),
        ({"kind": "error", "seconds": float("inf")}, "seconds: input should be less than"),
        ({"kind": "error", "probability": float("nan")}, "probability: "),
        ({"kind": "error", "shapes": []}, "shapes: list should have at least 1"),
        ({"kind": "short-page", "operation": "PutItem"}, "short-page does not apply to PutItem, only to Query"),
        ({"kind": "stale-read", "index": "by_owner"}, "index does not apply to stale-read, only to index-lag"),
        ({"kind": "error", "operation": ["PutItem", "GetItems"]}, "unknown operation 'GetItems'"),
        ({"kind": "error", "table": []}, "table: tuple should have at least 1"),
        ({"kind": "lost-response", "operation": "reads"}, "lost-response does not apply to reads"),
        ({"kind": "error", "operation": "writes", "index": "by_owner"}, "writes does not read an index"),
        ({"kind": "throttle", "entries": 2}, "entries does not apply to throttle, only to unprocessed"),
    ],
)
def test_invalid_fault_rule_is_rejected_with_the_cause(rule, cause):
    with pytest.raises(ValueError, match=cause):
        parse_rule(rule)


def test_fault_rule_counts_only_matching_requests():
    other = ("PutItem", {"TableName": "users"})
    rule = {"kind": "lost-response", "table": "orders", "skip": 1, "count": 2, "index": None}
    assert selected(rule, [GET, PUT, other, PUT, GET, PUT, PUT]) == [3, 5]
    assert selected({"kind": "error", "operation": "GetItem", "count": 0}, [PUT, GET, GET]) == [1, 2]
    assert selected({"kind": "error", "shapes": [facts_of(*GET).shape]}, [PUT, GET]) == [1]
    assert selected({"kind": "error", "region": "b"}, [(*PUT, "a"), (*PUT, "b")]) == [1]


def test_rule_with_several_names_matches_each_of_them_and_has_one_count():
    users, scan = ("PutItem", {"TableName": "users"}), ("Scan", {"TableName": "users", "IndexName": "by_name"})
    for names, expected in (
        ({"operation": ["PutItem", "Scan"]}, [1, 2, 3]),
        ({"operation": ["PutItem", "Scan"], "count": 2}, [1, 2]),
        ({"table": ["orders", "other"]}, [0, 1]),
        ({"index": ["by_name", "other"]}, [3]),
    ):
        assert selected({"kind": "error", "count": 0} | names, [GET, PUT, users, scan]) == expected
    assert selected({"kind": "error", "count": 0, "region": ["a", "c"]}, [(*PUT, name) for name in "abc"]) == [0, 2]


def test_error_rates_select_only_the_reads_or_the_writes_of_items():
    reads = [GET, ("Query", {}), ("TransactGetItems", {}), ("ExecuteStatement", {"Statement": "SELECT * FROM orders"})]
    writes = [PUT, ("BatchWriteItem", {}), ("ExecuteStatement", {"Statement": "DELETE FROM orders WHERE pk = 1"})]
    requests = [*reads, *writes, ("DescribeTable", {"TableName": "orders"}), ("CreateTable", {}), ("GetRecords", {})]
    rules = error_rate_rules(FaultInjectionSettings(enabled=True, read_error_rate=1, write_error_rate=1), seed=1)
    found = {
        name: [requests[position] for position in selected(rule.model_dump(exclude_defaults=True), requests)]
        for name, rule in rules.items()
    }
    assert found == {"read-error-rate": reads, "write-error-rate": writes}
    assert [rule.fails_every_write for rule in rules.values()] == [False, True]
    assert error_rate_rules(FaultInjectionSettings(enabled=True), seed=1) == {}


def test_probabilistic_fault_fires_repeatedly_and_is_reproducible_from_its_seed():
    rule = {"kind": "error", "probability": 0.3}
    first, again, other = (selected(rule | {"seed": seed}, [PUT] * 100) for seed in (1, 1, 2))
    assert first == again != other
    assert 15 < len(first) < 45


def test_fault_rule_can_exempt_retried_requests():
    rule = {"kind": "error", "count": 0, "spare_retries": True}
    assert selected(rule, [PUT, GET, (*PUT, "", 2), (*PUT, "", 3), PUT, PUT, PUT]) == [0, 1, 4, 6]
    # A resend of a single entry does not match the rule, but it still counts as the spared retry.
    two, one = (("BatchGetItem", {"RequestItems": {"orders": {"Keys": [{}] * keys}}}) for keys in (2, 1))
    assert selected(rule | {"kind": "unprocessed"}, [two, one, two]) == [0, 2]


def test_identical_requests_get_one_injected_error_per_call_site():
    rule = {"kind": "error", "count": 0, "spare_retries": True, "shapes": [facts_of(*PUT).shape]}
    assert selected(rule, [(*PUT, "", 1, line) for line in ("a.ts:1", "b.ts:1", "b.ts:1")]) == [0, 1]


def test_printed_fault_rule_escapes_control_characters():
    assert str(parse_rule({"kind": "error", "table": "\x1b[2J"})) == r"error table=\x1b[2J"


def test_stale_read_fault_delay_exceeds_any_configurable_replica_delay():
    assert HELD_MS > REPLICA_DELAY_MS_MAX


@pytest.mark.parametrize(
    ("injector", "token", "command", "status", "cause"),
    [
        (None, "", {"command": "list"}, 400, "fault injection is off"),
        (object(), "", {"command": "list", "token": ""}, 401, "invalid fault token"),
        (object(), "token", {"command": "clear", "token": "other"}, 401, "invalid fault token"),
        (object(), "token", {"command": "set", "token": "token"}, 400, "command must be one of"),
        (object(), "token", {"command": "remove", "token": "token"}, 400, "id must be"),
        (object(), "token", {"command": "add", "token": "token", "id": "a", "rule": []}, 400, "kind: field required"),
    ],
)
def test_fault_endpoint_requires_the_fault_token_and_a_valid_command(injector, token, command, status, cause):
    async def scenario():
        with pytest.raises(Refusal) as raised:
            RequestFaultBridge(None, 1.0, injector, token).command(command)
        assert (raised.value.status, cause in raised.value.text) == (status, True)

    asyncio.run(scenario())
