"""What exploration plans, concludes and reports, for logs that are written by hand."""

import asyncio
import json
import signal
import sys
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest
from pytest_trizone.callers import Call, Callers, Origin, is_test_path, suspended_frames
from pytest_trizone.errors import InvalidUsage
from pytest_trizone.explore.advice import results_without_faults
from pytest_trizone.explore.findings import Finding, Problem, Verdict
from pytest_trizone.explore.planning import Injection, Plan, repeat_positions, repeats_in, trials_in
from pytest_trizone.explore.recording import Recording, time_limit
from pytest_trizone.explore.replays import problem_of_replay
from pytest_trizone.explore.report import Report, read_accepted
from pytest_trizone.explore.runs import Failure, Run
from pytest_trizone.explore.suite import Suite
from pytest_trizone.explore.verdicts import judge
from pytest_trizone.request_log import Request, last_requests
from pytest_trizone.sources import function_source

pytestmark = pytest.mark.unit

LINE, TEST_LINE = "app.py:7 in save", "tests/test_app.py:3 in test_it"
CONDITION = "ConditionalCheckFailedException"
FAILED = Failure("assert 1 == 2", "assert 1 == 2")


def keys(*names):
    return [{"table": "t", "key": {"id": {"S": name}}} for name in names]


def write(*names, **more):
    usual = {"operation": "PutItem", "faults": ("lost-response", "conflict"), "shape": "put", "caller": LINE}
    return Request(tables=("t",), is_write=True, keys=keys(*names or "a"), **usual | more)


def guarded(**more):
    return write(expressions={"condition": "v = :v"}, **more)


def read(*names, **more):
    usual = {"operation": "GetItem", "faults": ("stale-read",), "shape": "get", "caller": "app.py:20 in load"}
    return Request(tables=("t",), keys=keys(*names), **usual | more)


def page(**more):
    return read(**{"operation": "Scan", "faults": ("short-page",), "items_read": 2, "items_returned": 1} | more)


def calls(*steps, **more):
    """A run of a test. Each list holds the requests of one call into the application."""
    requests, origins = [], {}
    for number, step in enumerate(steps):
        for request in step:
            requests.append(replace(request, invocation_id=request.invocation_id or f"#{len(requests)}"))
            origins[requests[-1].invocation_id] = replace(Origin.of_caller(request.caller), step=(str(number),))
    return Run(requests, origins=origins, **more)


def source(text, **more):
    return {"source_of": lambda _: text, **more}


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
        pytest.param([write(caller=TEST_LINE), write()], ["lost-response:PutItem:2"], id="counts the test's own"),
        pytest.param([write(outcome=CONDITION), write(), write()], ["lost-response:PutItem:2"], id="first success"),
        pytest.param([read("a")], [], id="nothing to miss"),
        pytest.param([write(caller=TEST_LINE), read("a")], [], id="the test's data is old"),
        pytest.param([write(faults=()), write(caller=TEST_LINE), read("a")], [], id="the test has replaced the data"),
        pytest.param(
            [write("b", faults=()), write("a", faults=()), write("c", faults=()), read("z"), read("a")],
            ["stale-read:GetItem:2:2"],
            id="misses the write of its own item",
        ),
        pytest.param(
            [write("a", faults=()), write("b", faults=()), read(operation="Query", values={":k": {"S": "a"}})],
            ["stale-read:Query:1:1"],
            id="misses the write of its own partition",
        ),
        pytest.param([page(limit=5), page(items_read=1), page(start_key={}), page()], ["short-page:Scan:4"], id="page"),
        pytest.param([read("a", "b", faults=("reorder", "throttle"), items_returned=1)], [], id="one item, no order"),
    ],
)
def test_only_faults_that_could_change_a_result_are_planned(requests, expected):
    assert planned(calls(requests))[0] == [f"test0 {token}" for token in expected]


def test_a_write_can_conflict_only_if_some_test_uses_its_table_in_a_transaction():
    transaction = write(operation="TransactWriteItems", faults=(), caller=TEST_LINE)
    assert "test0 conflict:PutItem:1" not in planned(calls([write()]))[0]
    assert "test0 conflict:PutItem:1" in planned(calls([write()]), calls([transaction]))[0]


def test_a_combination_gets_three_tests_and_prefers_different_callers():
    run = calls([guarded()])
    other = replace(run, origins={"#0": Origin("application", (LINE, "orders.py:4 in cancel"))})
    rounds = planned(run, run, run, run, other)
    assert [trials[0].split()[0] for trials in rounds] == ["test0", "test4", "test1"]


def through(*callers, requests=None, **more):
    """A run whose requests belong to one call, and come from LINE through each of `callers` in turn."""
    run = calls(requests or [guarded() for _ in callers], **more)
    paths = [(LINE, f"orders.py:4 in {caller}") for caller in callers]
    origins = [Origin("application", path, ("0",), path=path, call=Call("handle", 1)) for path in paths]
    return replace(run, origins=dict(zip(run.origins, origins, strict=True)), allows_repeats=requests is not None)


def test_a_much_slower_test_is_used_only_if_there_is_no_other():
    plan = Plan()
    for test, duration_s in (("slow", 5.0), ("fast", 0.1), ("medium", 1.5)):
        plan.add(calls([guarded()]), test, duration_s)
    assert [trial.test for trials in plan.rounds() for trial in trials] == ["fast", "medium"]


def test_each_caller_of_a_shared_helper_gets_a_test():
    assert [trials[0].split()[0] for trials in planned(*map(through, "aaabcde"))] == [f"test{n}" for n in "03456"]


@pytest.mark.parametrize(
    ("run", "count"),
    [
        (calls([TRANSACTION], **source("except TransactionCanceledException:")), 3),
        (calls([TRANSACTION], **source("put()")), 1),
        (calls([write()]), 1),
        (calls([write(faults=())], [read("a")]), 1),
        (calls([write(faults=())], [read("a"), write(faults=())]), 3),
    ],
)
def test_a_fault_that_rarely_leads_to_a_finding_gets_one_test(run, count):
    assert sum(map(len, planned(run, run, run))) == count


@pytest.mark.parametrize(
    ("requests", "text", "expected"),
    [
        ([write()], "", []),
        ([write()], "except ClientError:", [("failed-write", 0)]),
        ([read("a"), write()], "", [("race", 1)]),
        ([read("a"), write(outcome=CONDITION)], "", []),
        ([write(), *[write(shape="in a loop")] * 9], "", [("race", 1), ("crash", 1)]),
    ],
)
def test_where_a_repeated_call_is_interrupted(requests, text, expected):
    assert list(repeat_positions(calls(requests, **source(text)))) == expected


def test_calls_that_cannot_be_undone_or_have_opted_out_are_not_repeated():
    run = through("a", "a", requests=[read("a"), write()])
    assert [str(trial.injection) for trial in repeats_in(run)] == ["repeat:handle:1"]
    others = [
        replace(run, allows_repeats=False),
        replace(run, requests=[*run.requests, Request(operation="InvokeFunction")]),
        through("a", "a", "a", requests=[Request(operation="CreateTable"), read("a"), write()]),
    ]
    assert [list(repeats_in(other)) for other in others] == [[], [], []]


@pytest.mark.parametrize("token", ["lost-response:PutItem:3", "stale-read:GetItem:2:5", "race:pay:1"])
def test_a_token_is_parsed_as_it_is_printed(token):
    assert str(Injection.parse(token)) == token


@pytest.mark.parametrize("token", ["", "lost:PutItem:1", "reorder:Scan:0", "reorder:Scan:1:1", "reorder:Scan"])
def test_a_wrong_token_is_refused(token):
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
AGAIN = Request(operation="InvokeFunction", fault="duplicate")
FINDING, ASSUMED, NOT_HANDLED = Verdict.FINDING, Verdict.ASSUMED, Verdict.NOT_HANDLED


def raising(text, **more):
    return {"failure": Failure(text, text, **more)}


VERDICTS = {
    "an idempotent retry": (calls([LOST, write(invocation_id="i", changed=False)]), None),
    "applied twice": (calls([LOST, write(invocation_id="i", changed=True)]), (FINDING, Problem.APPLIED_TWICE)),
    "a retry after another request's write": (calls([LOST, write(), write(invocation_id="i", changed=True)]), None),
    "own condition": (calls([LOST, REFUSED_RETRY], failure=FAILED), (FINDING, Problem.FAILED_OWN_CONDITION)),
    "a condition that the test has supplied": (
        Run([LOST, REFUSED_RETRY], **source("client.put_item(**request)", **raising(CONDITION))),
        (NOT_HANDLED, Problem.FAILED),
    ),
    "own condition, raised as it is": (
        Run([LOST, REFUSED_RETRY], **source("put_item(ConditionExpression=is_new)", **raising(CONDITION))),
        (FINDING, Problem.FAILED_OWN_CONDITION),
    ),
    "own condition, ignored on purpose": (calls([LOST, REFUSED_RETRY]), None),
    "own condition, then added again": (
        calls([replace(LOST, increments=True), REFUSED_RETRY, read("a"), INCREMENT]),
        (FINDING, Problem.APPLIED_TWICE),
    ),
    "own condition, added again by a later call": (
        calls([replace(LOST, increments=True), REFUSED_RETRY], [INCREMENT]),
        None,
    ),
    "no retries": (calls([LOST], **raising("InternalServerError")), (NOT_HANDLED, Problem.FAILED)),
    "no retries, wrapped": (
        calls([LOST], **raising("Unavailable", cause="InternalServerError")),
        (NOT_HANDLED, Problem.FAILED),
    ),
    "paginator stopped early": (calls([SHORT], **source("for await (const page of paginateScan(a, b))")), None),
    "library stopped early": (Run([SHORT], origins={"": Origin("application", is_paginated=True)}), None),
    "resent": (calls([PARTIAL, write("b")]), None),
    "only read": (calls([PARTIAL], [read("b")]), (FINDING, Problem.NOT_RESENT)),
    "only logs unprocessed": (
        calls([PARTIAL], **source("log(page['UnprocessedItems'])\nreturn count\n")),
        (FINDING, Problem.NOT_RESENT),
    ),
    "returns unprocessed": (
        calls([PARTIAL], **source("return Result(\n  items,\n  page['UnprocessedKeys'],\n)", failure=FAILED)),
        (ASSUMED, Problem.FAILED),
    ),
    "raises for unprocessed": (calls([PARTIAL], **raising("1 unprocessed")), (NOT_HANDLED, Problem.FAILED)),
    "continued": (calls([SHORT, page(start_key=SHORT.last_key)]), None),
    "not continued": (calls([SHORT], **source("# LastEvaluatedKey")), (FINDING, Problem.NOT_CONTINUED)),
    "has enough": (calls([SHORT], **source("while 'LastEvaluatedKey' in page")), None),
    "stops at an empty page": (
        calls([replace(SHORT, items_returned=0)], **source("while items: LastEvaluatedKey")),
        (FINDING, Problem.NOT_CONTINUED),
    ),
    "returns the token": (calls([SHORT], **source("LastEvaluatedKey", failure=FAILED)), (ASSUMED, Problem.FAILED)),
    "stale getter": (calls([write()], [STALE], [write()], failure=FAILED), (ASSUMED, Problem.FAILED)),
    "stale, then written": (calls([STALE, write()], failure=FAILED), (FINDING, Problem.FAILED)),
    "written, then stale": (calls([write(), STALE], failure=FAILED), (FINDING, Problem.FAILED)),
    "stale crash": (calls([STALE], **raising("KeyError", is_crash=True)), (FINDING, Problem.FAILED)),
    "conflict passed on": (calls([CONFLICT], **raising("TransactionCanceledException")), (NOT_HANDLED, Problem.FAILED)),
    "conflict mistaken": (
        calls([CONFLICT], **raising("SoldOut", cause="TransactionCanceledException")),
        (FINDING, Problem.FAILED),
    ),
    "conflict taken for a failed condition": (
        calls([CONFLICT], **source("except TransactionCanceledException:", failure=FAILED)),
        (FINDING, Problem.FAILED),
    ),
    "conflict becomes an error response": (
        calls([CONFLICT], **source("except TransactionCanceledException:", **raising("assert 500 == 200"))),
        (NOT_HANDLED, Problem.FAILED),
    ),
    "conflict crashes an error path": (
        calls([CONFLICT], **source("except TransactionCanceledException:", **raising("TypeError", is_crash=True))),
        (NOT_HANDLED, Problem.FAILED),
    ),
    "conflict reaches a general handler": (
        calls([CONFLICT], **source("except Exception:", failure=FAILED)),
        (NOT_HANDLED, Problem.FAILED),
    ),
    "counted twice": (Run([INCREMENT, replace(INCREMENT, changed=True), AGAIN]), (FINDING, Problem.APPLIED_TWICE)),
    "fails on a duplicate": (Run([replace(AGAIN, outcome="FunctionError")]), (FINDING, Problem.REFUSED_DUPLICATE)),
    "new timestamp": (Run([write(digest="1"), write(digest="2", changed=True), AGAIN]), None),
}


@pytest.mark.parametrize("name", VERDICTS)
def test_verdict(name):
    run, expected = VERDICTS[name]
    result = judge(run)
    assert (result and (result.verdict, result.problem)) == expected


@pytest.mark.parametrize(("operation", "words"), [("PutItem", "unique token"), ("DeleteItem", "item is gone")])
def test_the_fix_for_a_failed_retry_suits_the_operation(operation, words):
    run = calls([replace(request, operation=operation) for request in (LOST, REFUSED_RETRY)], failure=FAILED)
    assert words in judge(run).fix


def test_a_stale_read_that_prevents_a_write_is_a_finding():
    (trial,) = trials_in(calls([write(faults=())], [read("a"), write(faults=())]))
    assert judge(calls([write()], [STALE], failure=FAILED), call_wrote=trial.call_writes).verdict is FINDING


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        (calls([read("a"), write()]), [Problem.LOST_UPDATE]),
        (calls([read("a"), read("b"), write(operation="TransactWriteItems")]), [Problem.LOST_UPDATE]),
        (calls([read("a")], [write()]), []),
        (calls([page(limit=11)], **source("Limit=limit + 1")), [Problem.PAGE_BY_LENGTH]),
        (calls([read("a"), write(expressions={"condition": "v = :v"}, increments=True)]), []),
        (calls([INCREMENT, replace(INCREMENT, caller=TEST_LINE)]), [Problem.UNGUARDED_INCREMENT]),
        (calls([read("a", expired=1)]), [Problem.EXPIRED]),
        (calls([page(items_read=40, expressions={"filter": "a"})]), [Problem.WASTEFUL_FILTER]),
        (calls([page(items_read=40, items_returned=11, expressions={"filter": "a"})]), []),
    ],
)
def test_advice(run, expected):
    assert [one.problem for one in results_without_faults(run)] == expected


FILTERED = {"limit": 5, "expressions": {"filter": "a", "key_condition": "id = :id"}, "operation": "Query"}


@pytest.mark.parametrize(
    ("changes", "text", "expected"),
    [
        pytest.param({"operation": "Scan"}, "scan()", [FINDING], id="scan"),
        pytest.param({"last_key": {"id": 1, "day": 2}}, "query()", [FINDING], id="short page"),
        pytest.param({"last_key": {"id": 1, "day": 2}, "limit": 1}, "query()", [Verdict.ADVICE], id="full page"),
        pytest.param({"operation": "Scan"}, "", [Verdict.ADVICE], id="unknown source"),
        pytest.param({"operation": "Scan"}, "return page['LastEvaluatedKey']", [], id="pages are handled"),
        pytest.param({"last_key": {"id": 1}}, "query()", [], id="one item"),
        pytest.param({"items_read": 1, "limit": 1}, "query()", [], id="one item, and no token"),
        pytest.param({"items_read": 0}, "query()", [], id="no item"),
    ],
)
def test_a_limit_before_a_filter(changes, text, expected):
    run = calls([page(**FILTERED | changes)], **source(text))
    assert [one.verdict for one in results_without_faults(run)] == expected


@pytest.mark.parametrize(
    ("token", "run", "problem"),
    [
        (
            "limit-before-filter:Scan:1",
            calls([page(**FILTERED | {"operation": "Scan"})], **source("scan()")),
            "applies its Limit before",
        ),
        ("limit-before-filter:Scan:1", calls([page()]), ""),
        (
            "failed-write:save:1",
            Run((), repeated=[Finding(Problem.SWALLOWED, "conflict", write())]),
            "never sent again",
        ),
        ("failed-write:save:1", Run((), obstacle="a hang"), "was left out (a hang)"),
        ("lost-response:PutItem:1", calls([write()]), "was not injected"),
    ],
)
def test_a_replay_fails_for_what_its_passing_test_has_missed(token, run, problem):
    text = problem_of_replay(run, Injection.parse(token))
    assert (problem in text, bool(text)) == (True, bool(problem))


# --- Confirming


class Script:
    """Reruns that end as given, and then pass."""

    def __init__(self, *runs):
        self.runs, self.injections = list(runs), []

    def rerun(self, test, injection):
        self.injections.append(injection and injection.kind)
        return self.runs.pop(0) if self.runs else calls([LOST])

    def replay_command(self, test, injection):
        return f"pytest {test} {injection}"


def explored(script, first=None, has_time=lambda: True, accepted=()):
    report = Report(frozenset(accepted), tests=0)
    suite = Suite(report, script)
    for test in ("test0", "test1"):
        suite.record(test, first or calls([guarded()]), 0.1)
    suite.explore(has_time, lambda _: None)
    return report


BROKEN, CLEAN = calls([LOST, REFUSED_RETRY], failure=FAILED), calls([write()])


def test_a_finding_recurs_and_is_reported_once():
    script = Script(BROKEN, CLEAN, BROKEN)
    (finding,) = explored(script).of(FINDING)
    assert script.injections == ["lost-response", None, "lost-response"]
    assert finding.replay == "pytest test0 lost-response:PutItem:1"


def test_a_finding_that_the_log_proves_needs_no_further_run():
    report = explored(Script(calls([LOST, write(invocation_id="i", changed=True)])))
    assert (len(report.of(FINDING)), report.reruns) == (1, 1)


@pytest.mark.parametrize(
    "runs",
    [(BROKEN, replace(CLEAN, failure=FAILED)), (BROKEN, CLEAN, calls([LOST])), (replace(CLEAN, failure=FAILED),)],
    ids=["fails without the fault", "does not recur", "fails before the fault"],
)
def test_a_flaky_test_is_no_finding(runs):
    report = explored(Script(*runs))
    assert (report.of(FINDING), [one.test for one in report.of(Verdict.FLAKY)]) == ([], ["test0"])


def recording_of(**response):
    """`response` holds what is unusual about the log at the end of the test."""
    usual = {"cursor": {"router": "a:1"}, "requests": [], "dropped": 0, "hidden": 0, "unreachable": {}}
    shared = SimpleNamespace(call=lambda _, last=None, **__: usual if last == 0 else usual | response)
    shared.has_injected = False
    recording = Recording(SimpleNamespace(shared=shared, callers=Callers(Path())), None)
    recording.start()
    return recording


@pytest.mark.parametrize(
    "response",
    [
        {"unreachable": {"router": "refused"}},
        {"requests": [{"outcome": "InternalServerError"}]},
    ],
    ids=["router down", "node down"],
)
def test_a_failure_of_the_cluster_is_not_blamed_on_the_test(response):
    recording = recording_of(**response)
    recording.fail(OSError(), "")
    recording.stop()
    report = explored(Script(BROKEN, recording.run))
    assert (report.of(Verdict.FLAKY), report.left_out) == ([], {"runs in which the cluster itself failed": 1})


def test_a_failure_has_its_cause():
    recording, error = recording_of(), RuntimeError("unavailable")
    error.__cause__ = OSError("InternalServerError")
    recording.fail(error, "")
    assert "InternalServerError" in recording.run.failure.cause


def test_an_accidental_exception_is_shown_with_its_line():
    recording, item = recording_of(), None
    with pytest.raises(TypeError) as error:
        item["id"]
    recording.fail(error.value, "")
    assert recording.run.failure.summary.endswith('is not subscriptable in `item["id"]`')


@pytest.mark.timeout(0)
def test_the_time_limit_outlasts_code_that_swallows_it():
    def wait():
        with suppress(BaseException):
            signal.pause()
        assert signal.getitimer(signal.ITIMER_REAL)[1]
        signal.pause()

    with pytest.raises(pytest.fail.Exception, match="did not finish"), time_limit(0.05):
        wait()


def test_a_fault_that_hits_another_line_is_not_judged():
    report = explored(Script(calls([replace(LOST, caller="other.py:1 in f")], failure=FAILED)))
    assert (report.of(FINDING), list(report.left_out.values())) == ([], [1])


def test_the_summary_says_what_the_budget_has_left_out():
    times = iter([True, False])
    assert (
        "left out: reruns for lost-response, after the end of the budget or an interruption (1)"
        in explored(Script(), None, times.__next__).lines()
    )


def test_helpers_are_explored_only_if_the_suite_has_no_other_application():
    helper = replace(calls([guarded(caller=TEST_LINE)]), origins={"#0": Origin("helper", (TEST_LINE,))})
    assert explored(Script(), helper).reruns == 2
    assert explored(Script(), replace(helper, requests=[*helper.requests, read("z")])).reruns == 0


# --- Reports


def test_accepted_findings_do_not_count_and_unused_lines_are_named(tmp_path):
    file = tmp_path / "accepted.txt"
    file.write_bytes(b"\xef\xbb\xbf# ours\r\nlost-response  PutItem app.py::save  # why\r\n\r\nreorder Scan a b.py\r\n")
    report = explored(Script(BROKEN, CLEAN, BROKEN), accepted=read_accepted(file, may_be_missing=False))
    assert (report.of(FINDING), len(report.of(Verdict.ACCEPTED))) == ([], 1)
    assert "accepted, but not found in this run: reorder Scan a b.py" in report.lines()


def of_helper(caller, problem=Problem.APPLIED_TWICE):
    path = "app.py:6 in store", f"orders.py:4 in {caller}"
    request = write(caller="app.py:7 in <lambda>")
    return Finding(problem, "crash", request, test="tests/a.py::b", replay="pytest", path=path, is_shared=True)


@pytest.mark.parametrize(
    ("place", "left"),
    [("app.py::store from orders.py::pay", ["ship"]), ("app.py::store", []), ("app.py::<lambda>", [])],
)
def test_a_finding_in_a_helper_is_accepted_for_one_caller_or_for_all(place, left):
    report = Report(frozenset([f"crash PutItem {place}"]))
    for caller in ("pay", "ship"):
        report.add(of_helper(caller))
    assert [one.name for one in report.of(FINDING)] == [
        f"crash PutItem app.py::store from orders.py::{n}" for n in left
    ]
    assert not any("not found" in line for line in report.lines())


def test_the_report_has_the_worst_finding_first_and_each_line_once_with_paths_that_work():
    report = Report(root="..")
    report.add(Finding(Problem.FAILED, "reorder", read("a"), replay="pytest"))
    report.add(Finding(Problem.LOST_UPDATE, "lost-update", of_helper("pay").request, Verdict.ADVICE))
    for caller in ("pay", "ship"):
        report.add(of_helper(caller))
    places = [word for line in report.lines() for word in line.split() if word.startswith("../")]
    assert places == ["../app.py:7:", "../orders.py:4", "../tests/a.py::b:", "../orders.py:4", "../app.py:20:"]


def test_a_suite_without_a_passing_test_is_not_said_to_have_no_findings():
    assert Report(tests=0).lines()[-1].startswith("nothing was explored")


def test_a_wrong_or_missing_list_is_refused(tmp_path):
    file = tmp_path / "accepted.txt"
    assert read_accepted(file, may_be_missing=True) == frozenset()
    with pytest.raises(InvalidUsage, match="cannot read"):
        read_accepted(file, may_be_missing=False)
    file.write_text("\napp.py:7\n")
    with pytest.raises(InvalidUsage, match=r"accepted.txt:2: expected"):
        read_accepted(file, may_be_missing=True)


def test_reports_keep_hostile_text_as_text(tmp_path):
    report, text = Report(), "\x1b[2J\0</failure>\udc80"
    report.add(Finding(Problem.FAILED, "conflict", write(), symptom=text, test="test0", replay="pytest"))
    report.add(Finding(Problem.EXPIRED, "expired", read("a"), Verdict.ADVICE))
    report.write(tmp_path / "r.json", tmp_path / "r.xml")
    assert all(line.isprintable() for line in report.lines())
    suite = ElementTree.parse(tmp_path / "r.xml").find("testsuite")
    assert [suite.get(name) for name in ("tests", "failures", "skipped")] == ["3", "1", "1"]
    assert "</failure>" in suite.find(".//failure").text
    results = json.loads((tmp_path / "r.json").read_text())["results"]
    assert [(one["verdict"], one["line"], one["symptom"]) for one in results] == [
        ("finding", "app.py:7", text),
        ("advice", "app.py:20", ""),
    ]


def test_a_failed_test_shows_the_item_that_failed_a_condition():
    entries = [{"text": "one", "stored": {"n": {"N": "1"}}, "newer": 1}, {"text": "two", "stored": {}}, {"text": "3"}]
    lines = last_requests(lambda *_, **__: {"requests": entries}).splitlines()
    assert lines == ["one", '    stored: {"n": {"N": "1"}}', "two", "    stored: no item", "3"]


# --- Calling lines


def test_a_request_is_attributed_to_the_projects_innermost_line(tmp_path):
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
def test_concurrent_requests_have_a_line_and_belong_to_their_call(application, function, line):
    async def scenario(call):
        await call("a", "b")
        await call("c")

    asyncio.run(scenario(getattr(application, function)))
    a, b, c = (application.origins[name] for name in "abc")
    assert (a.source, a.lines[0], a.step == b.step, a.step == c.step) == ("application", line, True, False)


@pytest.mark.parametrize("function", ["gathered", "in_tasks", "in_threads"])
def test_a_call_is_recognized_when_the_test_starts_the_event_loop(application, function):
    def scenario():
        asyncio.run(getattr(application, function)("a", "b"))

    scenario()
    assert {origin.call for origin in application.origins.values()} == {Call(function, 1)}


def test_a_running_coroutine_is_not_asked_what_it_awaits():
    running = SimpleNamespace(cr_frame="frame", cr_running=True)
    assert suspended_frames(SimpleNamespace(get_coro=lambda: running)) == ["frame"]


def test_lambdas_and_decorators_do_not_hide_the_functions(application):
    def scenario():
        application.handler("a")

    scenario()
    origin = application.origins["a"]
    assert (origin.path[:2], origin.call) == (("app.py:21 in store", "app.py:25 in handler"), Call("handler", 1))


def test_two_calls_in_one_line_are_told_apart(application):
    def scenario():
        return application.listed("a", "b"), application.listed("c")

    scenario()
    a, b, c = (application.origins[name].step for name in "abc")
    assert a == b != c


@pytest.mark.parametrize(("attempt", "expected"), [(b"attempt=2; max=10", ["id"]), (b"attempt=1", ["id", "id-1"])])
def test_only_a_retry_keeps_an_invocation_id_that_was_used_before(tmp_path, attempt, expected):
    callers = Callers(tmp_path)
    callers.origins = {}
    for header in (b"attempt=1", attempt):
        callers.label({"amz-sdk-invocation-id": b"id", "amz-sdk-request": header})
    assert list(callers.origins) == expected


def test_a_librarys_paginator_is_noticed(application):
    exec("listed('a')", {"listed": application.listed, "__name__": "botocore.paginate"})
    application.listed("b")
    assert [one.is_paginated for one in application.origins.values()] == [True, False]


def test_requests_keep_ids_of_their_own_when_a_test_has_frozen_uuid4(tmp_path):
    callers = Callers(tmp_path)
    callers.origins = {}
    sent = [{"amz-sdk-invocation-id": b"0", "amz-sdk-request": b"attempt=%d; max=10" % one} for one in (1, 2, 1, 2, 1)]
    for headers in sent:
        callers.label(headers)
    assert [headers["amz-sdk-invocation-id"] for headers in sent] == [b"0", "0", "0-1", "0-1", "0-2"]


@pytest.mark.parametrize("path", ["tests/a.py", "a/conftest.py", "test_a.py", "a_test.go", "src/a.spec.ts"])
def test_test_code_is_recognized_by_its_path(path):
    assert is_test_path(path)
    assert not is_test_path(path.replace("test", "contest").replace("spec", "inspect"))


def test_the_source_of_a_function_ends_before_its_neighbor(tmp_path):
    (tmp_path / "a.js").write_text(
        "function all() {\n  if (a) {\n    send();\n  }\n\n  more;\n}\nfunction other() {}\n"
    )
    text = function_source(tmp_path, "a.js:3 in all")
    assert ("more" in text, "other" in text) == (True, False)
    assert [function_source(tmp_path, line) for line in ("a.js:99 in all", "b.js:1 in all", "")] == ["", "", ""]


def test_the_source_of_a_function_does_not_begin_at_a_mention_of_its_name(tmp_path):
    text = 'def put():\n    """Use put_item."""\n    with client:\n        send()\n    return rest\n'
    (tmp_path / "a.py").write_text(text)
    assert function_source(tmp_path, "a.py:4 in put") == text


TYPESCRIPT = """export class Albums {
  async delete(
    ids: string[],
  ): Promise<void> {
    // first
    for (const deleted of ids) {
      await Promise.all(ids.map(async (id) => {
        await send(id);
      }));
    }
  }

  find = (id: string) => send(id); // second
}
export function albums() {
  // third
  return {
    list: async () => {
      await send(); // fourth
    },
  };
}
"""


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("7 in delete", ["first"]),
        ("8 in <anonymous>", ["first"]),
        ("13 in find", ["second"]),
        ("19 in list", ["fourth"]),
    ],
)
def test_the_source_of_a_typescript_function_is_found(tmp_path, line, words):
    (tmp_path / "a.ts").write_text(TYPESCRIPT)
    text = function_source(tmp_path, f"a.ts:{line}")
    assert [word for word in ("first", "second", "third", "fourth") if word in text] == words
