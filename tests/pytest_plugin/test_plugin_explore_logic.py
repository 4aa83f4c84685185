"""Exploration's plans, verdicts and reports, tested with hand-written request logs."""

import asyncio
import json
import queue
import signal
import sys
import unittest
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest
from pytest_trizone.callers import Call, Callers, Origin, Use, is_test_path, suspended_frames
from pytest_trizone.errors import InvalidUsage
from pytest_trizone.explore.advice import results_without_faults
from pytest_trizone.explore.findings import Finding, Problem, Verdict
from pytest_trizone.explore.growth import Growth
from pytest_trizone.explore.injections import Injection, Rival
from pytest_trizone.explore.planning import Plan, calls_in, trials_in
from pytest_trizone.explore.progress import Heartbeat
from pytest_trizone.explore.recording import Recording, time_limit
from pytest_trizone.explore.replays import problem_of_replay
from pytest_trizone.explore.report import Report, read_accepted
from pytest_trizone.explore.runs import CLUSTER_FAILED, Failure, Run
from pytest_trizone.explore.suite import Suite
from pytest_trizone.explore.verdicts import judge
from pytest_trizone.request_log import Request, last_requests

pytestmark = pytest.mark.unit

LINE, TEST_LINE = "app.py:7 in save", "tests/test_app.py:3 in test_it"
CONDITION = "ConditionalCheckFailedException"
FAILED = Failure("assert 1 == 2", "assert 1 == 2", is_assertion=True)


def keys(*names):
    return [{"table": "t", "key": {"id": {"S": name}}} for name in names]


def write(*names, **overrides):
    defaults = {"operation": "PutItem", "faults": ("lost-response", "conflict"), "shape": "put", "caller": LINE}
    return Request(tables=("t",), is_write=True, keys=keys(*names or "a"), **defaults | overrides)


def guarded(**overrides):
    return write(expressions={"condition": "v = :v"}, **overrides)


def read(*names, **overrides):
    defaults = {"operation": "GetItem", "faults": ("stale-read",), "shape": "get", "caller": "app.py:20 in load"}
    return Request(tables=("t",), keys=keys(*names), **defaults | overrides)


def found(*names):
    return {"returned_keys": keys(*names), "items_read": len(names), "items_returned": len(names)}


def page(**overrides):
    return read(**{"operation": "Scan", "faults": ("short-page",), "items_read": 2, "items_returned": 1} | overrides)


def run_of(*steps, uses=None, **overrides):
    """A run of a test. Each list holds the requests of one call, whose responses all have the same `uses`."""
    requests, origins = [], {}
    for number, step in enumerate(steps):
        for request in step:
            requests.append(replace(request, invocation_id=request.invocation_id or f"#{len(requests)}"))
            origin = replace(Origin.of_caller(request.caller), step=(str(number),), uses=uses)
            origins[requests[-1].invocation_id] = origin
    return Run(requests, origins=origins, **overrides)


def with_origins(run, *changes):
    """Change the origin of each request in turn."""
    pairs = zip(run.origins.items(), changes, strict=True)
    return replace(run, origins={name: replace(origin, **change) for (name, origin), change in pairs})


def one_call(*requests, **overrides):
    return with_origins(run_of(requests, **overrides), *[{"call": Call("handle", 1)}] * len(requests))


IGNORED, CHECKED = {Use.TOOK_ITEMS, Use.ALL_ITEMS}, {Use.TOOK_ITEMS, Use.ALL_ITEMS, Use.CHECKED_REST}
FIRST_ONLY, DROPPED = {Use.TOOK_ITEMS, Use.FIRST_ITEM}, CHECKED | {Use.DROPPED_REST}


def planned(*runs):
    plan = Plan()
    for number, run in enumerate(runs):
        plan.add(run, f"test{number}")
    return [[f"{trial.test} {trial.injection}" for trial in trials] for trials in plan.rounds()]


# --- Planning

TRANSACTION = write(operation="TransactWriteItems", faults=("conflict",))


@pytest.mark.parametrize(
    ("requests", "expected"),
    [
        pytest.param([write(caller=TEST_LINE), write()], ["lost-response:PutItem:2"], id="skips the test's put"),
        pytest.param([write(outcome=CONDITION), write(), write()], ["lost-response:PutItem:2"], id="first success"),
        pytest.param([read("a")], [], id="no earlier write"),
        pytest.param([write(caller=TEST_LINE), read("a")], [], id="only the test wrote the data"),
        pytest.param([write(faults=()), write(caller=TEST_LINE), read("a")], [], id="the test has replaced the data"),
        pytest.param(
            [page(limit=5, shape="x"), page(items_read=1, shape="y"), page()], ["short-page:Scan:3"], id="page"
        ),
        pytest.param([read("a", "b", faults=("reorder", "throttle"), items_returned=1)], [], id="one item, no order"),
    ],
)
def test_faults_are_injected_only_where_a_response_could_change(requests, expected):
    assert planned(run_of(requests))[0] == [f"test0 {token}" for token in expected]


def stored(name, **overrides):
    return write(name, faults=(), **overrides)


def search(*names, **overrides):
    return read(**{"operation": "Query", "index": "by-mail", "faults": ("index-lag",)} | found(*names) | overrides)


@pytest.mark.parametrize(
    ("calls", "missed"),
    [
        pytest.param([[stored("b")], [stored("a")], [stored("c")], [read("a")]], [2], id="its own item"),
        pytest.param([[stored("b")], [stored("c"), stored("a")], [read("a")]], [2], id="the whole call"),
        pytest.param([[stored("a"), stored("note")], [stored("other")], [search("a")]], [1], id="what it returned"),
        pytest.param([[stored("a")], [search()]], [], id="nothing that it could return"),
        pytest.param([[stored("a")], [stored("a", operation="DeleteItem")], [search()]], [2], id="a removed item"),
        pytest.param([[stored("a")], [stored("b", operation="DeleteItem")], [search("a")]], [1, 2], id="both"),
        pytest.param(
            [[stored("a")], [stored("b")], [search(index="", items_returned=1, values={":k": {"S": "a"}})]],
            [1],
            id="the partition that it counted",
        ),
    ],
)
def test_stale_read_misses_the_call_that_it_depends_on(calls, missed):
    assert [trial.injection.missed_write for trial in trials_in(run_of(*calls))] == missed


@pytest.mark.parametrize(
    ("writer", "count"),
    [
        pytest.param({"path": (LINE, "api.py:1 in create")}, 1, id="a call of the same layer"),
        pytest.param({"path": (LINE, "api.py:1 in create"), "is_setup": True}, 0, id="a fixture"),
        pytest.param({"path": (LINE,)}, 0, id="a call of the data layer"),
    ],
)
def test_data_that_a_test_sets_up_through_the_application_is_old(writer, count):
    run = with_origins(run_of([stored("a")], [read("a")]), writer, {"path": ("app.py:20 in load", "api.py:9 in get")})
    assert len(list(trials_in(run))) == count


def test_data_is_old_if_the_test_stores_it_through_a_layer_that_the_call_uses_for_another_request():
    run = run_of([stored("a")], [read("a"), stored("b")])
    job, unit_of_work = "job.py:1 in run", "store.py:3 in commit"
    reader = {"path": ("job.py:9 in load", job)}
    assert not list(trials_in(with_origins(run, {"path": (unit_of_work,)}, reader, {"path": (unit_of_work, job)})))
    assert list(trials_in(with_origins(run, {"path": (unit_of_work,)}, reader, {"path": (job,)})))


ONE = {"items_read": 1, "operation": "Query", "expressions": {"key_condition": "owner = :owner"}}
ONE_MATCH = ONE | {"operation": "Scan", "expressions": {"filter": "code = :code"}}


@pytest.mark.parametrize(
    ("request_", "uses", "kinds"),
    [
        pytest.param(ONE, IGNORED, ["short-page"], id="one item is enough"),
        pytest.param(ONE, FIRST_ONLY, [], id="wants only the first item"),
        pytest.param(ONE, {Use.TOOK_ITEMS, Use.COUNTED_ITEMS}, ["short-page"], id="may return the number"),
        pytest.param(ONE | {"limit": 10}, IGNORED, [], id="wants the first ten"),
        pytest.param(ONE | found("a", "b") | {"limit": 2}, IGNORED, ["short-page"], id="may continue a shorter page"),
        pytest.param(ONE_MATCH | {"limit": 1, "faults": ()}, FIRST_ONLY, ["empty-page"], id="first match with a Limit"),
        pytest.param(ONE | {"limit": 10}, CHECKED, ["short-page"], id="second page with a Limit"),
        pytest.param(ONE | {"limit": 1, "faults": ()}, FIRST_ONLY, [], id="newest item"),
        pytest.param(ONE | found("a") | {"expressions": {"key_condition": "(id = :id)"}}, IGNORED, [], id="whole key"),
        pytest.param(ONE_MATCH, FIRST_ONLY, ["empty-page"], id="first match"),
        pytest.param(ONE_MATCH | {"items_read": 0, "items_returned": 0}, FIRST_ONLY, ["empty-page"], id="empty table"),
    ],
)
def test_pages_are_tried_according_to_what_the_application_does_with_them(request_, uses, kinds):
    assert [trial.injection.kind for trial in trials_in(run_of([page(**request_)], uses=uses))] == kinds


def test_one_of_several_parallel_reads_gets_a_probe_that_cannot_miss():
    (trial,) = trials_in(run_of([page(items_read=0, items_returned=0), page()], uses=IGNORED))
    assert trial.injection.kind == "empty-page"


PUT_BACK = [read("a", faults=(), **found("a")), stored("a")], {"Item": {"id": {"S": "a"}, "title": {"S": "new"}}}
OTHER_PUT_BACK = [PUT_BACK[0][0], stored("a", caller="app.py:8 in mail")], {"Item": {"id": {"S": "a"}}}
UPDATE = (
    [stored("a", caller="app.py:9 in disable", expressions={"update": "REMOVE on"})],
    {"UpdateExpression": "REMOVE on"},
)


def calling(**calls):
    """A run with a call of each function. Its requests come with the body of its write."""
    run = run_of(*(requests for requests, _ in calls.values()))
    changes = [
        {"call": Call(name, 1), "body": json.dumps(body)} for name, (steps, body) in calls.items() for _ in steps
    ]
    return with_origins(run, *changes)


@pytest.mark.parametrize(
    ("runs", "pairs"),
    [
        pytest.param([calling(rename=PUT_BACK, disable=UPDATE)], [("rename", "disable", 1)], id="one test"),
        pytest.param([calling(rename=PUT_BACK), calling(disable=UPDATE)], [("rename", "disable", 0)], id="two tests"),
        pytest.param([calling(a=PUT_BACK, b=OTHER_PUT_BACK)], [("a", "b", 1), ("b", "a", 1)], id="two puts"),
        pytest.param(
            [calling(a=PUT_BACK, b=([stored("a", operation="DeleteItem", shape="d")], {}))],
            [("a", "b", 1)],
            id="a delete",
        ),
        pytest.param([calling(a=PUT_BACK), calling(b=OTHER_PUT_BACK)], [], id="a put of another test"),
        pytest.param([calling(create=([stored("a")], PUT_BACK[1]), disable=UPDATE)], [], id="no read"),
    ],
)
def test_different_calls_that_write_one_item_are_raced(runs, pairs):
    plan = Plan()
    for number, run in enumerate(runs):
        plan.add(run, f"test{number}")
    injections = [trial.injection for trials in plan.rounds() for trial in trials if trial.injection.rival]
    assert [(one.operation, one.rival.function, one.rival.number) for one in injections] == pairs
    assert [Injection.parse(str(injection)) for injection in injections] == injections


def editing(name, changed):
    """A run in which the test stores an item, and a call reads it and puts it back with one attribute changed."""
    item = {"id": {"S": name}, "title": {"S": "old"}, "text": {"S": "old"}}
    run = run_of([stored(name, caller=TEST_LINE)], [read(name, faults=(), **found(name)), stored(name)])
    edit = {"call": Call("edit", 1), "body": json.dumps({"Item": item | changed})}
    return with_origins(run, {"body": json.dumps({"Item": item})}, edit, edit)


@pytest.mark.parametrize(
    ("changed", "is_raced"),
    [
        pytest.param({"text": {"S": "other"}}, True, id="an attribute that it puts back"),
        pytest.param({"title": {"S": "other"}}, False, id="an attribute that it changes too"),
        pytest.param({"price": {"N": "3"}}, False, id="an attribute that it does not have"),
        pytest.param({"text": {"S": "2027-01-05T10:00:00"}}, False, id="a time"),
    ],
)
def test_put_of_a_whole_item_is_raced_with_what_another_test_changes_in_another_item(changed, is_raced):
    plan = Plan()
    plan.add(editing("a", {"title": {"S": "new"}}), "test0")
    plan.add(editing("b", changed), "test1")
    rivals = [trial.injection.rival for trials in plan.rounds() for trial in trials if trial.test == "test0"]
    assert [json.loads(rival.parameters) for rival in rivals if rival] == [{"Item": changed}] * is_raced


def test_rival_put_has_only_the_attributes_that_its_call_has_changed():
    plan = Plan()
    plan.add(calling(a=OTHER_PUT_BACK, b=PUT_BACK), "test")
    rivals = {
        trial.injection.rival.function: trial.injection.rival for trial in plan.rounds()[0] if trial.injection.rival
    }
    assert json.loads(rivals["b"].parameters) == {"Item": {"title": {"S": "new"}}}


def test_truncated_token_of_a_race_is_refused():
    token = str(Injection("race", "rename", 1, rival=Rival("disable", 1, "us-east-1", 1, 0, "{}")))
    with pytest.raises(ValueError, match="incomplete"):
        Injection.parse(token[:-8])


def test_transaction_conflicts_are_injected_only_if_the_table_has_transactions():
    transaction = write(operation="TransactWriteItems", faults=(), caller=TEST_LINE)
    assert "test0 conflict:PutItem:1" not in planned(run_of([write()]))[0]
    assert "test0 conflict:PutItem:1" in planned(run_of([write()]), run_of([transaction]))[0]


def test_same_fault_is_tried_in_at_most_three_tests_that_share_a_call():
    run = run_of([guarded()])
    other = replace(run, origins={"#0": Origin("application", (LINE, "orders.py:4 in cancel"))})
    rounds = planned(run, run, run, run, other)
    assert [trials[0].split()[0] for trials in rounds] == ["test0", "test4", "test1"]


def run_via(*callers, requests=None, **overrides):
    """A run whose requests belong to one call, and come from LINE through each of `callers` in turn."""
    run = run_of(requests or [guarded() for _ in callers], **overrides)
    paths = [(LINE, f"orders.py:4 in {caller}") for caller in callers]
    origins = [Origin("application", path, ("0",), path=path, call=Call("handle", 1)) for path in paths]
    return replace(run, origins=dict(zip(run.origins, origins, strict=True)), allows_repeats=requests is not None)


def test_faults_are_injected_into_the_fastest_tests_that_send_a_request():
    plan = Plan()
    for test, duration_s in (("slow", 5.0), ("fast", 0.1), ("medium", 1.5)):
        plan.add(run_of([guarded()]), test, duration_s)
    assert [trial.test for trials in plan.rounds() for trial in trials] == ["fast", "medium"]


def test_shared_helper_is_tested_with_a_fault_once_per_calling_function():
    assert [trials[0].split()[0] for trials in planned(*map(run_via, "aaabcde"))] == [f"test{n}" for n in "03456"]


@pytest.mark.parametrize(
    ("run", "count"),
    [
        (run_of([replace(TRANSACTION, expressions={"condition": "v = :v"})]), 3),
        (run_of([TRANSACTION]), 1),
        (run_of([write()]), 1),
        (run_of([write(shape="one"), write(shape="other")]), 1),
        (run_of([write(faults=())], [read("a")]), 1),
        (run_of([write(faults=())], [read("a"), write(faults=())]), 3),
    ],
)
def test_low_risk_fault_is_not_repeated_across_tests(run, count):
    assert sum(map(len, planned(run, run, run))) == count


def test_function_with_irreversible_side_effects_is_not_rerun():
    run = run_via("a", "a", requests=[read("a"), write()])
    assert "test0 repeat:handle:1" in planned(run)[0]
    others = [
        replace(run, allows_repeats=False),
        replace(run, requests=[*run.requests, Request(operation="InvokeFunction")]),
        run_via("a", "a", "a", requests=[Request(operation="CreateTable"), read("a"), write()]),
        with_origins(run, {"source": "helper"}, {}),
    ]
    assert [token for other in others for token in planned(other)[0] if "repeat" in token] == []
    assert len({obstacle for other in others for _, _, obstacle in calls_in(other)}) == len(others)


@pytest.mark.parametrize("token", ["lost-response:PutItem:3", "stale-read:GetItem:2:5", "race:pay:1"])
def test_fault_replay_token_round_trips_through_text(token):
    assert str(Injection.parse(token)) == token


@pytest.mark.parametrize("token", ["", "lost:PutItem:1", "reorder:Scan:0", "reorder:Scan:1:1", "reorder:Scan"])
def test_malformed_replay_token_is_refused(token):
    with pytest.raises(ValueError, match="such as lost-response"):
        Injection.parse(token)


# --- Verdicts

LOST = write(fault="lost-response", invocation_id="i", outcome="InternalServerError")
REFUSED_RETRY = write(invocation_id="i", outcome=CONDITION)
PARTIAL = write("a", "b", fault="unprocessed", unprocessed=keys("b"))
SHORT = page(fault="short-page", last_key={"id": {"S": "a"}})
STALE = read("a", fault="stale-read")
CONFLICT = write(fault="conflict", outcome="TransactionCanceledException")
INCREMENT = write(increments=True)
DUPLICATE = Request(operation="InvokeFunction", fault="duplicate")
FINDING, ASSUMED, NOT_HANDLED = Verdict.FINDING, Verdict.ASSUMED, Verdict.NOT_HANDLED


def raising(text, **overrides):
    return {"failure": Failure(text, text, **overrides)}


ADVICE = Verdict.ADVICE
LEASE = replace(LOST, expressions={"condition": "ends < :now"}, values={":now": {"N": "1798970000"}})
ADDED_AGAIN = write(invocation_id="i", changed=True)
PROBED = page(expressions={"filter": "a"})
CONDITIONAL_CONFLICT = replace(CONFLICT, operation="TransactWriteItems", expressions={"condition": "v = :v"})


def adding(amount):
    return replace(LOST, increments=True, expressions={"update": "ADD n :n"}, values={":n": {"N": amount}})


VERDICTS = {
    "an idempotent retry": (run_of([LOST, write(invocation_id="i", changed=False)]), None),
    "applied twice": (run_of([LOST, ADDED_AGAIN]), (FINDING, Problem.APPLIED_TWICE)),
    "a gap in drawn numbers": (
        run_of([adding("1"), ADDED_AGAIN], uses={Use.READ_ATTRIBUTES}),
        (ADVICE, Problem.APPLIED_TWICE),
    ),
    "an amount whose sum is read": (
        run_of([adding("30"), ADDED_AGAIN], uses={Use.READ_ATTRIBUTES}),
        (FINDING, Problem.APPLIED_TWICE),
    ),
    "a retry after another request's write": (run_of([LOST, write(), ADDED_AGAIN]), None),
    "own condition, one error": (run_of([LOST, REFUSED_RETRY], failure=FAILED), (ADVICE, Problem.FAILED_OWN_CONDITION)),
    "own condition, lease lost": (
        run_of([LEASE, REFUSED_RETRY], failure=FAILED),
        (FINDING, Problem.FAILED_OWN_CONDITION),
    ),
    "own condition, amount lost": (
        run_of([adding("-5"), REFUSED_RETRY], failure=FAILED),
        (FINDING, Problem.FAILED_OWN_CONDITION),
    ),
    "own condition, waits forever": (
        run_of([LOST, REFUSED_RETRY], **raising("did not finish", is_stuck=True)),
        (FINDING, Problem.FAILED_OWN_CONDITION),
    ),
    "own condition, ignored on purpose": (run_of([LOST, REFUSED_RETRY]), None),
    "own condition, then added again": (
        run_of([replace(LOST, increments=True), REFUSED_RETRY, read("a"), INCREMENT]),
        (FINDING, Problem.APPLIED_TWICE),
    ),
    "own condition, added again by a later call": (
        run_of([replace(LOST, increments=True), REFUSED_RETRY], [INCREMENT]),
        None,
    ),
    "no retries": (run_of([LOST], failure=FAILED), (NOT_HANDLED, Problem.FAILED)),
    "library stopped early": (Run([SHORT], origins={"": Origin("application", is_paginated=True)}), None),
    "unprocessed item is resent": (run_of([PARTIAL, write("b")]), None),
    "unprocessed item is only read": (run_of([PARTIAL], [read("b")]), (FINDING, Problem.NOT_RESENT)),
    "ignores unprocessed": (run_of([PARTIAL], uses=set(), failure=FAILED), (FINDING, Problem.NOT_RESENT)),
    "only logs unprocessed": (run_of([PARTIAL], uses=DROPPED), (FINDING, Problem.NOT_RESENT)),
    "returns unprocessed": (run_of([PARTIAL], uses=CHECKED, failure=FAILED), (ASSUMED, Problem.FAILED)),
    "raises for unprocessed": (run_of([PARTIAL], uses=CHECKED, **raising("Busy")), (NOT_HANDLED, Problem.FAILED)),
    "another program reports unprocessed": (Run([PARTIAL], **raising("1 unprocessed")), (NOT_HANDLED, Problem.FAILED)),
    "short page is continued": (run_of([SHORT, page(start_key=SHORT.last_key)]), None),
    "second page fails": (
        run_of([SHORT, page(start_key={"other": 1})], uses=CHECKED, failure=FAILED),
        (FINDING, Problem.FAILED),
    ),
    "the test asks for the second page": (
        run_of([SHORT], [page(start_key=SHORT.last_key)], uses=CHECKED, failure=FAILED),
        (ASSUMED, Problem.FAILED),
    ),
    "short page is not continued": (run_of([SHORT], uses=IGNORED), (FINDING, Problem.NOT_CONTINUED)),
    "wants one page of its Limit": (run_of([replace(SHORT, limit=5)], uses=IGNORED), None),
    "the test counts the requests": (
        run_of([SHORT, page(start_key=SHORT.last_key)], uses=CHECKED, **raising("called twice", is_about_mock=True)),
        (ASSUMED, Problem.FAILED),
    ),
    "resends a write": (run_of([PARTIAL, write("b")], uses=CHECKED, failure=FAILED), (ASSUMED, Problem.FAILED)),
    "asks only whether there is an item": (run_of([SHORT], uses={Use.TOOK_ITEMS, Use.COUNTED_ITEMS}), None),
    "counts the items": (run_of([SHORT], uses={Use.COUNTED_ITEMS}, failure=FAILED), (FINDING, Problem.NOT_CONTINUED)),
    "response is copied": (run_of([SHORT], uses=IGNORED | {Use.PASSED_ON}), None),
    "the caller of a helper drops the token": (
        run_of([SHORT], uses=DROPPED, failure=FAILED),
        (FINDING, Problem.NOT_CONTINUED),
    ),
    "loop stops with enough items": (run_of([SHORT], uses=DROPPED), None),
    "stops at an empty page": (
        run_of([replace(SHORT, items_returned=0)], uses=DROPPED),
        (FINDING, Problem.NOT_CONTINUED),
    ),
    "returns the token": (run_of([SHORT], uses=CHECKED, failure=FAILED), (ASSUMED, Problem.FAILED)),
    "ignores an emptied page": (
        run_of([PROBED], uses={Use.GOT_EMPTY_PAGE}, failure=FAILED),
        (FINDING, Problem.NOT_CONTINUED),
    ),
    "checks an emptied page": (run_of([PROBED], uses=CHECKED | {Use.GOT_EMPTY_PAGE}, failure=FAILED), None),
    "a second list entry that no test notices": (
        run_of([replace(LOST, expressions={"update": "SET a = list_append(a, :a)"}), ADDED_AGAIN]),
        (ADVICE, Problem.APPLIED_TWICE),
    ),
    "a gap in versions": (
        run_of([replace(adding("1"), expressions={"update": "SET s = :s, n = n + :n"}), ADDED_AGAIN]),
        (ADVICE, Problem.APPLIED_TWICE),
    ),
    "conflict raised": (run_of([CONFLICT], **raising("TransactionCanceledException")), (NOT_HANDLED, Problem.FAILED)),
    "conflict becomes a business error": (
        run_of([CONDITIONAL_CONFLICT], uses=set(), **raising("TransactionCancelled")),
        (FINDING, Problem.FAILED),
    ),
    "conflict of a write without a condition": (
        run_of([CONFLICT], uses=set(), failure=FAILED),
        (NOT_HANDLED, Problem.FAILED),
    ),
    "conflict crashes an error path": (
        run_of([CONDITIONAL_CONFLICT], uses=set(), **raising("TypeError", is_crash=True)),
        (NOT_HANDLED, Problem.FAILED),
    ),
    "counted twice": (Run([INCREMENT, replace(INCREMENT, changed=True), DUPLICATE]), (FINDING, Problem.APPLIED_TWICE)),
    "fails on a duplicate": (Run([replace(DUPLICATE, outcome="FunctionError")]), (FINDING, Problem.REFUSED_DUPLICATE)),
    "new timestamp": (Run([write(digest="1"), write(digest="2", changed=True), DUPLICATE]), None),
}


@pytest.mark.parametrize("name", VERDICTS)
def test_outcome_of_a_test_under_an_injected_fault_is_classified_correctly(name):
    run, expected = VERDICTS[name]
    result = judge(run)
    assert (result and (result.verdict, result.problem)) == expected


@pytest.mark.parametrize(("operation", "words"), [("PutItem", "unique token"), ("DeleteItem", "item is gone")])
def test_suggested_fix_for_a_failed_retry_depends_on_the_operation(operation, words):
    run = run_of([replace(request, operation=operation) for request in (LOST, REFUSED_RETRY)], failure=FAILED)
    assert words in judge(run).fix


UPDATE_A = stored("a", operation="UpdateItem", expressions={"update": "SET n = :n"})
COUNTER = stored("calls", expressions={"update": "ADD n :n"}, values={":n": {"N": "1"}})


@pytest.mark.parametrize(
    ("usual", "actual", "verdict"),
    [
        pytest.param([], [], ASSUMED, id="only reads"),
        pytest.param([UPDATE_A], [], ADVICE, id="is refused"),
        pytest.param([UPDATE_A], [replace(UPDATE_A, digest="other")], FINDING, id="stores another result"),
        pytest.param([UPDATE_A], [UPDATE_A], ADVICE, id="stores the same result"),
        pytest.param([], [stored("duplicate")], FINDING, id="takes another branch"),
        pytest.param([COUNTER], [replace(COUNTER, digest="other")], ADVICE, id="counts the call"),
        pytest.param([stored("log#1")], [stored("log#2", digest="other")], ADVICE, id="logs the call"),
    ],
)
def test_stale_read_is_a_bug_if_stored_data_depends_on_it(usual, actual, verdict):
    (trial,) = trials_in(run_of([stored("a")], [read("a"), *usual]))
    assert judge(run_of([stored("a")], [STALE, *actual], failure=FAILED), trial).verdict is verdict


def query(condition="id = :a", partition="a", sort_key="b", **overrides):
    request = page(operation="Query", expressions={"key_condition": condition}, values={":a": {"S": partition}})
    returned = [{"table": "t", "key": {"id": {"S": partition}, "n": {"S": sort_key}}}]
    return replace(request, returned_keys=returned, **overrides)


OTHER_TABLE = replace(read("x", faults=(), caller="app.py:21 in load"), tables=("other",))


@pytest.mark.parametrize(
    ("call", "other_test", "verdict"),
    [
        pytest.param([query(items_read=1)], [], FINDING, id="a partition for a kind of item"),
        pytest.param([query(index="by-mail", items_read=1)], [], ADVICE, id="one item of an index"),
        pytest.param([query(index="by-day", items_read=1)], [query(index="by-day")], FINDING, id="several elsewhere"),
        pytest.param([query("id = :a AND n BETWEEN :b AND :c")], [], ADVICE, id="a range"),
        pytest.param([query()], [query(partition="b")], ADVICE, id="another partition in each test"),
        pytest.param([query(partition="TEAM#7")], [], ADVICE, id="the children of an entity"),
        pytest.param([query(partition="TEAM#7", sort_key="AT#2027-01-05")], [], FINDING, id="its history"),
        pytest.param([query(partition="2027-01-05")], [], ADVICE, id="one day"),
        pytest.param([query(index="by-team", last_key={"at": {"N": "1799100000"}})], [], FINDING, id="index by time"),
        pytest.param([page()], [], FINDING, id="a list of a table"),
        pytest.param([page(), OTHER_TABLE], [], ADVICE, id="settings"),
        pytest.param([page(), OTHER_TABLE], [stored("a")], FINDING, id="a table that the application writes"),
        pytest.param([page(expressions={"filter": "a"}), OTHER_TABLE], [], FINDING, id="a search"),
    ],
)
def test_unpaged_read_is_a_bug_unless_the_tests_show_that_its_result_stays_small(call, other_test, verdict):
    rerun = run_of([replace(call[0], fault="short-page", last_key=call[0].last_key or SHORT.last_key)], uses=IGNORED)
    report = Report()
    suite = Suite(report, ScriptedRunner(*[rerun] * 3))
    suite.record("test0", run_of(call, uses=IGNORED), 0.1)
    suite.record("test1", run_of(other_test, uses=IGNORED), 0.1)
    suite.explore(lambda: True, lambda _: None)
    assert [one for one in (FINDING, ADVICE) if report.of(one)] == [verdict]


@pytest.mark.parametrize(("limit", "is_small"), [(None, True), (5, False)])
def test_limit_ends_a_page_however_small_the_result_is(limit, is_small):
    growth, run = Growth(), run_of([query(partition="TEAM#7", limit=limit)])
    growth.add(run)
    assert growth.stays_small(run, run.requests[0]) is is_small


@pytest.mark.parametrize(("title", "verdict"), [("new", FINDING), ("other", ADVICE)])
def test_refused_stale_read_is_a_bug_if_the_call_would_put_back_what_it_has_read(title, verdict):
    created = [stored("a")], {"Item": {"id": {"S": "a"}, "title": {"S": title}}}
    (trial,) = trials_in(calling(create=created, update=([read("a"), stored("a")], PUT_BACK[1])))
    assert judge(run_of([stored("a")], [STALE], failure=FAILED), trial).verdict is verdict


@pytest.mark.parametrize(("deleted", "verdict"), [("a", ASSUMED), ("b", FINDING)])
def test_stale_read_is_no_bug_if_the_call_only_deletes_the_same_item_again(deleted, verdict):
    first = [stored("a", operation="DeleteItem")]
    (trial,) = trials_in(run_of(first, [read("a")]))
    rerun = run_of(first, [STALE, stored(deleted, operation="DeleteItem")], failure=FAILED)
    assert judge(rerun, trial).verdict is verdict


@pytest.mark.parametrize(("own", "verdict"), [("a", FINDING), ("b", ASSUMED)])
def test_stale_read_is_a_bug_if_it_misses_a_write_of_its_own_call(own, verdict):
    (trial,) = trials_in(run_of([stored("a")], [stored(own), read("a")]))
    assert judge(run_of([stored("a")], [stored(own), STALE], failure=FAILED), trial).verdict is verdict


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        (run_of([read("a"), write()]), [Problem.LOST_UPDATE]),
        (run_of([read("a"), read("b"), write(operation="TransactWriteItems")]), [Problem.LOST_UPDATE]),
        (run_of([read("a")], [write()]), []),
        (run_of([page(limit=11)], uses={Use.CUT_LAST_ITEM}), [Problem.PAGE_BY_LENGTH]),
        (one_call(*[read("a")] * 20), [Problem.STORM]),
        (one_call(*[page(start_key={})] * 20), []),
        (run_of(*[[read("a")]] * 20), []),
        (one_call(page(**ONE_MATCH)), [Problem.SCAN_FOR_ONE_ITEM]),
        (one_call(page(), uses={Use.SOME_ITEMS}), [Problem.SCAN_FOR_ONE_ITEM]),
        (one_call(page(), uses=IGNORED), []),
        (run_of([read("a"), write(expressions={"condition": "v = :v"}, increments=True)]), []),
        (run_of([INCREMENT, replace(INCREMENT, caller=TEST_LINE)]), [Problem.UNGUARDED_INCREMENT]),
        (run_of([read("a", expired=1)]), [Problem.EXPIRED]),
        (run_of([page(items_read=40, expressions={"filter": "a"})]), [Problem.WASTEFUL_FILTER]),
        (run_of([page(items_read=40, items_returned=11, expressions={"filter": "a"})]), []),
    ],
)
def test_risky_access_patterns_are_detected_from_the_request_log_alone(run, expected):
    assert [finding.problem for finding in results_without_faults(run)] == expected


FILTERED = {"limit": 5, "expressions": {"filter": "a", "key_condition": "id = :id"}, "operation": "Query"}


@pytest.mark.parametrize(
    ("changes", "uses", "expected"),
    [
        pytest.param({"operation": "Scan"}, IGNORED, [FINDING], id="scan"),
        pytest.param({"last_key": {"id": 1, "day": 2}}, IGNORED, [FINDING], id="short page"),
        pytest.param({"last_key": {"id": 1, "day": 2}, "limit": 1}, IGNORED, [Verdict.ADVICE], id="full page"),
        pytest.param({"operation": "Scan"}, None, [Verdict.ADVICE], id="not watched"),
        pytest.param({"operation": "Scan"}, CHECKED, [], id="pages are handled"),
        pytest.param({"operation": "Scan"}, FIRST_ONLY, [], id="has found its item"),
        pytest.param({"last_key": {"id": 1}}, IGNORED, [], id="one item"),
        pytest.param({"items_read": 1, "limit": 1}, IGNORED, [], id="one item, and no token"),
        pytest.param({"items_read": 0}, IGNORED, [], id="no item"),
    ],
)
def test_limit_combined_with_a_filter_is_reported_when_it_can_hide_matching_items(changes, uses, expected):
    run = run_of([page(**FILTERED | changes)], uses=uses)
    assert [finding.verdict for finding in results_without_faults(run)] == expected


@pytest.mark.parametrize(
    ("token", "run", "problem"),
    [
        (
            "limit-before-filter:Scan:1",
            run_of([page(**FILTERED | {"operation": "Scan"})], uses=IGNORED),
            "applies its Limit before",
        ),
        ("limit-before-filter:Scan:1", run_of([page()]), ""),
        (
            "failed-write:save:1",
            Run((), repeated=[Finding(Problem.SWALLOWED, "conflict", write())]),
            "never sent again",
        ),
        ("failed-write:save:1", Run((), obstacle="a hang"), "was left out (a hang)"),
        ("lost-response:PutItem:1", run_of([write()]), "was not injected"),
    ],
)
def test_replaying_a_fault_reports_app_bugs_that_the_test_assertions_miss(token, run, problem):
    text = problem_of_replay(run, Injection.parse(token))
    assert (problem in text, bool(text)) == (True, bool(problem))


# --- Confirming


class ScriptedRunner:
    """Returns the given runs as reruns, and passing runs after that."""

    def __init__(self, *runs):
        self.runs, self.injections = list(runs), []

    def rerun(self, test, injection):
        self.injections.append(injection and injection.kind)
        return self.runs.pop(0) if self.runs else run_of([LOST])

    def replay_command(self, test, injection):
        return f"pytest {test} {injection}"


def explored(runner, first=None, has_time=lambda: True, accepted=()):
    report = Report(frozenset(accepted), tests=0)
    suite = Suite(report, runner)
    for test in ("test0", "test1"):
        suite.record(test, first or run_of([guarded()]), 0.1)
    suite.explore(has_time, lambda _: None)
    return report


BROKEN, CLEAN = run_of([LEASE, REFUSED_RETRY], failure=FAILED), run_of([write()])


def test_suspected_bug_is_confirmed_by_reruns_and_reported_once():
    runner = ScriptedRunner(BROKEN, CLEAN, BROKEN)
    (finding,) = explored(runner).of(FINDING)
    assert runner.injections == ["lost-response", None, "lost-response"]
    assert finding.replay == "pytest test0 lost-response:PutItem:1"


def test_bug_evident_from_the_request_log_needs_no_confirmation_run():
    report = explored(ScriptedRunner(run_of([LOST, write(invocation_id="i", changed=True)])))
    assert (len(report.of(FINDING)), report.reruns) == (1, 1)


@pytest.mark.parametrize(
    "runs",
    [(BROKEN, replace(CLEAN, failure=FAILED)), (BROKEN, CLEAN, run_of([LOST])), (replace(CLEAN, failure=FAILED),)],
    ids=["fails without the fault", "does not recur", "fails before the fault"],
)
def test_flaky_test_is_reported_as_flaky_and_not_as_a_bug(runs):
    report = explored(ScriptedRunner(*runs))
    assert (report.of(FINDING), [finding.test for finding in report.of(Verdict.FLAKY)]) == ([], ["test0"])


@pytest.mark.parametrize(
    ("after_error", "after_condition", "verdict"),
    [
        pytest.param("AccessDenied", "assert 'sold out' == 'id-77a1f3'", FINDING, id="taken for a failed condition"),
        pytest.param("assert 'sold out' == 'id-9c01b2'", "", NOT_HANDLED, id="like any error"),
        pytest.param("AccessDenied", "assert 'no seats' == 'id-77a1f3'", NOT_HANDLED, id="told apart"),
    ],
)
def test_conflict_is_a_bug_if_it_ends_as_a_failed_condition_does(after_error, after_condition, verdict):
    failures = {
        "conflict": "assert 'sold out' == 'id-03fe45'",
        "error": after_error,
        "as-failed-condition": after_condition,
    }

    def rerun(_test, injection):
        return run_of([CONDITIONAL_CONFLICT], uses=set(), **raising(failures[injection.kind])) if injection else CLEAN

    first = run_of([replace(CONDITIONAL_CONFLICT, fault="", outcome="ok", faults=("conflict",))])
    assert len(explored(SimpleNamespace(rerun=rerun, replay_command=print), first).of(verdict)) == 1


@pytest.mark.parametrize(
    ("key", "earlier", "is_possible"), [("a", [], True), ("generated", [], False), ("random", [stored("random")], True)]
)
def test_transaction_that_creates_only_items_with_generated_keys_cannot_conflict(key, earlier, is_possible):
    (trial,) = trials_in(run_of([TRANSACTION]))
    rerun = run_of([*earlier, replace(CONDITIONAL_CONFLICT, keys=keys(key))], uses=set(), failure=FAILED)
    assert (judge(rerun, trial) is not None) is is_possible


def recording_of(**response):
    """`response` overrides members of the request log that is fetched at the end of the test."""
    defaults = {"cursor": {"router": "a:1"}, "requests": [], "dropped": 0, "hidden": 0, "unreachable": {}}
    shared = SimpleNamespace(call=lambda _, last=None, **__: defaults if last == 0 else defaults | response)
    shared.has_injected, watcher = False, SimpleNamespace(start=lambda *_, **__: None, stop=print)
    recording = Recording(SimpleNamespace(shared=shared, callers=Callers(Path())), watcher, None)
    recording.start()
    return recording


@pytest.mark.parametrize(
    "response",
    [{"unreachable": {"router": "refused"}}, {"requests": [{"outcome": "InternalServerError"}]}],
    ids=["router down", "node down"],
)
def test_a_failure_of_the_cluster_is_not_blamed_on_the_test(response):
    recording = recording_of(**response)
    recording.fail(OSError(), "")
    recording.stop()
    report = explored(ScriptedRunner(BROKEN, recording.run))
    assert (report.of(Verdict.FLAKY), report.left_out) == ([], {"runs in which the cluster itself failed": 1})


@pytest.mark.parametrize(("code", "is_crash"), [("{}['id']  # raise", True), ("if True: raise KeyError('id')", False)])
def test_exception_is_a_crash_unless_the_application_raised_it(code, is_crash):
    recording = recording_of()
    with pytest.raises(KeyError) as error:
        exec(compile(code, "app.py", "exec"), {})
    recording.fail(error.value, "")
    assert recording.run.failure.is_crash is is_crash


def test_unexpected_exception_summary_quotes_the_failing_source_line():
    recording, item = recording_of(), None
    with pytest.raises(TypeError) as error:
        item["id"]
    recording.fail(error.value, "")
    assert recording.run.failure.summary.endswith('is not subscriptable in `item["id"]`')


@pytest.mark.timeout(0)
def test_catching_the_timeout_exception_does_not_defeat_the_time_limit():
    def wait():
        with suppress(BaseException):
            signal.pause()
        assert signal.getitimer(signal.ITIMER_REAL)[1]
        signal.pause()

    with pytest.raises(pytest.fail.Exception, match="did not finish"), time_limit(0.05):
        wait()


def test_failure_is_not_reported_if_the_fault_hit_a_different_request():
    report = explored(ScriptedRunner(run_of([replace(LOST, caller="other.py:1 in f")], failure=FAILED)))
    assert (report.of(FINDING), list(report.left_out.values())) == ([], [1])


def test_summary_lists_the_faults_left_untested_when_time_ran_out():
    times = iter([True, False])
    lines = explored(ScriptedRunner(), has_time=times.__next__).lines()
    assert "left out: reruns for lost-response, after the end of the budget or an interruption (1)" in lines


def test_faults_target_test_helpers_only_if_the_application_sends_no_requests():
    helper = replace(run_of([guarded(caller=TEST_LINE)]), origins={"#0": Origin("helper", (TEST_LINE,))})
    assert explored(ScriptedRunner(), helper).reruns == 2
    assert explored(ScriptedRunner(), replace(helper, requests=[*helper.requests, read("z")])).reruns == 0


# --- Reports


def test_allowlist_suppresses_known_bugs_and_reports_unused_lines(tmp_path):
    file = tmp_path / "accepted.txt"
    file.write_bytes(b"\xef\xbb\xbf# ours\r\nlost-response  PutItem app.py::save  # why\r\n\r\nreorder Scan a b.py\r\n")
    report = explored(ScriptedRunner(BROKEN, CLEAN, BROKEN), accepted=read_accepted(file, may_be_missing=False))
    assert (report.of(FINDING), len(report.of(Verdict.ACCEPTED))) == ([], 1)
    assert "accepted, but not found in this run: reorder Scan a b.py" in report.lines()


def helper_finding(caller, problem=Problem.APPLIED_TWICE):
    path = "app.py:6 in store", f"orders.py:4 in {caller}"
    request = write(caller="app.py:7 in <lambda>")
    return Finding(problem, "crash", request, test="tests/a.py::b", replay="pytest", path=path, is_shared=True)


@pytest.mark.parametrize(
    ("place", "remaining"),
    [("app.py::store from orders.py::pay", ["ship"]), ("app.py::store", []), ("app.py::<lambda>", [])],
)
def test_known_bug_can_be_allowlisted_for_all_callers_or_for_one_caller(place, remaining):
    report = Report(frozenset([f"crash PutItem {place}"]))
    for caller in ("pay", "ship"):
        report.add(helper_finding(caller))
    expected = [f"crash PutItem app.py::store from orders.py::{caller}" for caller in remaining]
    assert [one.name for finding in report.of(FINDING) for one in (finding, *finding.also)] == expected
    assert not any("not found" in line for line in report.lines())


def test_report_lists_the_most_severe_bug_first_with_relative_source_paths():
    report = Report(root="..")
    report.add(Finding(Problem.FAILED, "reorder", read("a"), replay="pytest"))
    report.add(Finding(Problem.LOST_UPDATE, "lost-update", helper_finding("pay").request, Verdict.ADVICE))
    for caller in ("pay", "ship"):
        report.add(helper_finding(caller))
    places = [word for line in report.lines() for word in line.split() if word.startswith("../")]
    assert places == ["../app.py:7:", "../orders.py:4", "../tests/a.py::b:", "../orders.py:4", "../app.py:20:"]


def test_failing_test_gets_advice_but_no_reruns():
    report = explored(ScriptedRunner(), one_call(*[read("a")] * 20, failure=FAILED))
    assert (report.lines()[-1], report.reruns, report.failures) == ("nothing was explored", 0, 1)
    assert [result.problem for result in report.of(ADVICE)] == [Problem.STORM]


@pytest.mark.parametrize(
    ("first", "rerun", "reason"),
    [
        (run_of([write(caller=TEST_LINE)]), CLEAN, "sent no request"),
        (run_of([write(caller="")]), run_of([replace(LOST, caller="")]), "no known calling line"),
        (run_of([write()]), Run((), obstacle="tests that could not be set up again"), "no rerun"),
    ],
)
def test_blind_exploration_says_why_and_fails(first, rerun, reason, tmp_path):
    report = explored(ScriptedRunner(rerun), first)
    report.write(tmp_path / "r.json", tmp_path / "r.xml")
    assert (reason in report.lines()[0], "0 findings" in report.lines()[-1], report.failures) == (True, False, 1)
    assert reason in json.loads((tmp_path / "r.json").read_text())["blind"]
    assert reason in ElementTree.parse(tmp_path / "r.xml").find(".//failure").get("message")


@pytest.mark.parametrize(("broken", "is_blind"), [(1, False), (2, True)])
def test_exploration_is_blind_if_the_cluster_fails_in_most_reruns(broken, is_blind):
    first = run_of([write(operation=name, shape=name) for name in ("PutItem", "UpdateItem", "DeleteItem")])
    reruns = [*[Run((), obstacle=CLUSTER_FAILED)] * broken, *[run_of([LOST])] * 3]
    assert bool(explored(ScriptedRunner(*reruns), first).blind) is is_blind


def test_report_says_how_much_it_saw():
    first = with_origins(
        run_of([read("z", caller="")], [stored("a")], [stored("b")]), {}, {"call": Call("a", 1)}, {"call": Call("b", 1)}
    )
    report = explored(ScriptedRunner(CLEAN, Run((), obstacle="calls of b(), because it hangs")), first)
    assert (
        report.lines()[-2]
        == "requests of the application with a known line: 4 of 6; functions that write and were repeated: 1 of 2"
    )
    assert (report.left_out, report.failures) == ({"calls of b(), because it hangs": 1}, 0)


def test_progress_is_printed_while_nothing_else_happens():
    printed = queue.SimpleQueue()
    with closing(Heartbeat(printed.put, interval_s=0.001)) as heartbeat:
        heartbeat.line = "1/2"
        assert [printed.get(timeout=30), printed.get(timeout=30)] == ["1/2\n"] * 2


def in_function(site, kind, problem, request, related):
    return Finding(
        problem,
        kind,
        request,
        replay="pytest",
        path=(request.caller, f"a.py:1 in {site}"),
        is_shared=True,
        related=related,
        site=site,
    )


RACE = in_function("pay", "race", Problem.OVERWRITTEN, write(), read("a"))


@pytest.mark.parametrize(
    ("other", "count"),
    [
        pytest.param(in_function("pay", "stale-read", Problem.FAILED, read("a"), write()), 1, id="the same write"),
        pytest.param(
            in_function("pay", "crash", Problem.HALF_DONE, write(caller="b.py:1 in b"), write()), 2, id="another write"
        ),
        pytest.param(
            replace(RACE, kind="crash", problem=Problem.HALF_DONE, site="handler"), 1, id="another fault at its write"
        ),
        pytest.param(in_function("ship", "race", Problem.OVERWRITTEN, write(), read("a")), 2, id="another function"),
    ],
)
def test_results_of_one_bug_are_one_finding_that_names_them_all(other, count):
    report = Report()
    report.add(other)
    report.add(RACE)
    assert (report.failures, report.of(FINDING)[0].name) == (count, RACE.name)
    assert [line.split(None, 1)[1] for line in report.lines() if "accept:" in line] == [RACE.name, other.name]


@pytest.mark.parametrize(("caller", "count"), [("app.py:1 in list_a", 1), ("app.py:30 in list_b", 2)])
def test_two_lines_are_one_finding_only_within_one_call_of_their_function(caller, count):
    report = Report()
    for path in (("app.py:5 in query", "app.py:1 in list_a"), ("app.py:35 in query", caller)):
        report.add(Finding(Problem.NOT_CONTINUED, "short-page", page(caller=path[0]), path=path))
    assert report.failures == count


def test_advice_of_a_rerun_joins_a_finding_of_another_kind_at_its_request():
    report = Report()
    report.add(RACE)
    for kind in ("race", "lost-response"):
        report.add(Finding(Problem.FAILED, kind, write(), ADVICE, replay="pytest"))
    assert ([other.kind for other in report.of(FINDING)[0].also], report.of(ADVICE)) == (["lost-response"], [])


def test_accepted_finding_that_is_now_advice_still_matches():
    report = Report(frozenset(["lost-response PutItem app.py::save"]))
    report.add(Finding(Problem.FAILED_OWN_CONDITION, "lost-response", write(), ADVICE))
    assert not any("not found" in line for line in report.lines())


def test_malformed_or_missing_allowlist_file_is_refused(tmp_path):
    file = tmp_path / "accepted.txt"
    assert read_accepted(file, may_be_missing=True) == frozenset()
    with pytest.raises(InvalidUsage, match="cannot read"):
        read_accepted(file, may_be_missing=False)
    file.write_text("\napp.py:7\n")
    with pytest.raises(InvalidUsage, match=r"accepted.txt:2: expected"):
        read_accepted(file, may_be_missing=True)


def test_reports_escape_hostile_text(tmp_path):
    report, text = Report(), "\x1b[2J\0</failure>\udc80"
    report.add(Finding(Problem.FAILED, "conflict", write(), symptom=text, test="test0", replay="pytest"))
    report.add(Finding(Problem.EXPIRED, "expired", read("a"), Verdict.ADVICE))
    report.write(tmp_path / "r.json", tmp_path / "r.xml")
    assert all(line.isprintable() for line in report.lines())
    suite = ElementTree.parse(tmp_path / "r.xml").find("testsuite")
    assert [suite.get(name) for name in ("tests", "failures", "skipped")] == ["3", "1", "1"]
    assert "</failure>" in suite.find(".//failure").text
    results = json.loads((tmp_path / "r.json").read_text())["results"]
    assert [(result["verdict"], result["line"], result["symptom"]) for result in results] == [
        ("finding", "app.py:7", text),
        ("advice", "app.py:20", ""),
    ]


def test_failure_report_shows_the_stored_item_that_failed_a_condition_check():
    entries = [{"text": "one", "stored": {"n": {"N": "1"}}, "newer": 1}, {"text": "two", "stored": {}}, {"text": "3"}]
    lines = last_requests(lambda *_, **__: {"requests": entries}).splitlines()
    assert lines == ["one", '    stored: {"n": {"N": "1"}}', "two", "    stored: no item", "3"]


# --- Calling lines


def test_request_is_attributed_to_the_innermost_stack_frame_in_project_code(tmp_path):
    callers = Callers(tmp_path)
    callers.origins = {}
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop" / "cart.py").touch()

    def function_in(path, module="m"):
        namespace = {"__name__": module}
        exec(compile("def f(g, *more):\n    return g(*more)", str(path), "exec"), namespace)
        return namespace["f"]

    packages = Path(sys.prefix) / "lib" / "site-packages"
    stack = [
        function_in(tmp_path / "tests" / "helpers.py"),
        function_in(packages / "shop" / "cart.py"),
        function_in(tmp_path / "my app.py"),
        function_in(packages / "orm" / "model.py"),
        function_in(tmp_path / "vendored" / "client.py", "botocore.client"),
    ]
    assert stack[0](*stack[1:], callers.note, "id") == "my%20app.py:2%20in%20f"
    origin = callers.origins["id"]
    assert (origin.source, origin.lines[-1]) == ("application", "shop/cart.py:2 in f")
    assert origin.step[0].startswith("tests/helpers.py:2 in f")


APPLICATION = """
async def sdk(name):
    note(name)
async def send(name):
    await sdk(name)
async def gathered(*names):
    await asyncio.gather(*map(sdk, names))
async def in_tasks(*names):
    await asyncio.wait([asyncio.ensure_future(send(name)) for name in names])
async def in_threads(*names):
    await asyncio.gather(*(asyncio.to_thread(listed, name) for name in names))
def listed(*names):
    return [note(name) for name in names]
def decorated(function):
    def wrapper(*more):
        return function(*more)
    return wrapper
def retried(send):
    return send()
def store(name):
    retried(lambda: note(name))
@decorated
@decorated
def handler(name):
    store(name)
def sending(*names):
    for name in names:
        yield note(name)
"""


class Scenarios(Callers):
    """As with pytest-asyncio, the code that starts the event loop does not count as test code."""

    def is_test(self, line):
        return line.endswith(" in scenario")


@pytest.fixture
def application(tmp_path):
    callers = Scenarios(tmp_path)
    callers.origins = {}
    names = {"asyncio": asyncio, "note": callers.note, "origins": callers.origins}
    exec(compile(APPLICATION, str(tmp_path / "app.py"), "exec"), names)
    names["sdk"].__code__ = names["sdk"].__code__.replace(co_filename="<library>")
    return SimpleNamespace(**names)


@pytest.mark.parametrize(
    ("function", "line"),
    [("gathered", "app.py:7 in gathered"), ("in_tasks", "app.py:5 in send"), ("in_threads", "app.py:13 in listed")],
)
def test_concurrent_requests_are_traced_to_the_application_code_that_sent_them(application, function, line):
    async def scenario(call):
        await call("a", "b")
        await call("c")

    asyncio.run(scenario(getattr(application, function)))
    a, b, c = (application.origins[name] for name in "abc")
    assert (a.source, a.lines[0], a.step == b.step, a.step == c.step) == ("application", line, True, False)


@pytest.mark.parametrize("function", ["gathered", "in_tasks", "in_threads"])
def test_requests_are_attributed_to_the_coroutine_passed_to_asyncio_run(application, function):
    def scenario():
        asyncio.run(getattr(application, function)("a", "b"))

    scenario()
    assert {origin.call for origin in application.origins.values()} == {Call(function, 1)}


def test_stack_capture_stops_at_a_running_coroutine():
    running = SimpleNamespace(cr_frame="frame", cr_running=True)
    assert suspended_frames(SimpleNamespace(get_coro=lambda: running)) == ["frame"]


def test_request_call_stack_skips_lambda_expressions_and_decorators(application):
    def scenario():
        application.handler("a")

    scenario()
    origin = application.origins["a"]
    assert (origin.path[:2], origin.call) == (("app.py:21 in store", "app.py:25 in handler"), Call("handler", 1))


def test_request_that_a_mock_makes_in_the_middle_of_a_call_belongs_to_the_test(application):
    def scenario(is_mock=False):
        return application.listed("a") if is_mock else application.retried(partial(scenario, is_mock=True))

    scenario()
    assert application.origins["a"].source == "helper"


def test_call_is_one_step_although_the_test_moves_on_while_it_runs(application):
    def scenario():
        call = application.sending("a", "b")
        next(call)
        next(call)

    scenario()
    assert application.origins["a"].step == application.origins["b"].step


def test_requests_of_set_up_methods_are_marked(application):
    class Case(unittest.TestCase):
        def setUp(self):
            application.listed("old")

        def test(self):
            application.listed("new")

    Case("test").run()
    assert [origin.is_setup for origin in application.origins.values()] == [True, False]


def test_requests_from_two_calls_on_the_same_source_line_are_told_apart(application):
    def scenario():
        return application.listed("a", "b"), application.listed("c")

    scenario()
    a, b, c = (application.origins[name].step for name in "abc")
    assert a == b != c


@pytest.mark.parametrize(("attempt", "expected"), [(b"attempt=2; max=10", ["id"]), (b"attempt=1", ["id", "id-1"])])
def test_sdk_retry_is_not_counted_as_a_new_call(tmp_path, attempt, expected):
    callers = Callers(tmp_path)
    callers.origins = {}
    for header in (b"attempt=1", attempt):
        callers.label({"amz-sdk-invocation-id": b"id", "amz-sdk-request": header})
    assert list(callers.origins) == expected


def test_request_from_a_botocore_paginator_is_marked_as_paginated(application):
    exec("listed('a')", {"listed": application.listed, "__name__": "botocore.paginate"})
    application.listed("b")
    assert [origin.is_paginated for origin in application.origins.values()] == [True, False]


def test_requests_get_distinct_ids_even_if_a_test_freezes_uuid4(tmp_path):
    callers = Callers(tmp_path)
    callers.origins = {}
    sent = [{"amz-sdk-invocation-id": b"0", "amz-sdk-request": b"attempt=%d; max=10" % n} for n in (1, 2, 1, 2, 1)]
    for headers in sent:
        callers.label(headers)
    assert [headers["amz-sdk-invocation-id"] for headers in sent] == [b"0", "0", "0-1", "0-1", "0-2"]


@pytest.mark.parametrize("path", ["tests/a.py", "a/conftest.py", "test_a.py", "a_test.go", "src/a.spec.ts"])
def test_test_code_is_recognized_by_its_path(path):
    assert is_test_path(path)
    assert not is_test_path(path.replace("test", "contest").replace("spec", "inspect"))


def test_oversized_file_of_accepted_findings_is_refused(tmp_path):
    (file := tmp_path / "accepted.txt").write_text("#" * (1 << 20) + "\n")
    with pytest.raises(InvalidUsage, match="larger than 1 MiB"):
        read_accepted(file, may_be_missing=True)
