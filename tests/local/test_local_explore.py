"""How `trizone explore` searches for faults that break a command, and how it reads messages of JavaScript workers."""

import socket
from contextlib import closing
from dataclasses import replace

import pytest
from pytest_trizone.callers import Call, Use
from pytest_trizone.explore.findings import Problem, Verdict
from pytest_trizone.explore.planning import calls_in
from pytest_trizone.explore.report import OUT_OF_TIME, Report
from pytest_trizone.explore.runs import Failure, Run
from pytest_trizone.explore.verdicts import judge, logged_findings
from pytest_trizone.request_log import Request

from local.explore.channel import Listener, Lost
from local.explore.messages import failure_of, origin_of
from local.explore.running import run_of
from local.explore.search import OutOfTime, Search, Sweep
from local.explore.sources import head_of
from local.explore.tokens import note_dropped_token, outlines_of

pytestmark = pytest.mark.unit

FINDING, FAILED = Verdict.FINDING, Failure("status 1")
ITEM = [{"table": "t", "key": {"id": {"S": "a"}}}]
PUT = Request(operation="PutItem", tables=("t",), is_write=True, keys=ITEM, faults=("lost-response", "unprocessed"))


def searched(rerun, shapes="abcd", runs_max=99):
    """`rerun` gets the shapes on which a response is lost. Returns the report, and the sweep of each run."""
    report, sweeps = Report(), []

    def run(sweep):
        if len(sweeps) == runs_max:
            raise OutOfTime
        sweeps.append(sweep and str(sweep).replace(",", "").removeprefix("lost-response:"))
        return rerun(sweep.shapes if sweep and sweep.kind == "lost-response" else ())

    first = Run([replace(PUT, shape=shape) for shape in shapes])
    Search(report, run, str).explore(first, ["lost-response", "reorder", "unprocessed"], lambda _: None)
    return report, sweeps


def lost(shapes, increments=True):
    """The requests whose responses were lost, and a later one like them."""
    sent = replace(PUT, keys=(), increments=increments)
    return [*(replace(sent, shape=shape, invocation_id=shape, fault="lost-response") for shape in shapes), sent]


def failing_on_c(shapes):
    return Run(lost(shapes), FAILED if "c" in shapes else None)


def test_explore_bisects_to_find_the_request_whose_fault_breaks_the_command():
    report, sweeps = searched(failing_on_c)
    assert sweeps == ["abcd", "unprocessed:abcd", "ab", "cd", "c", "d", "c", None]
    assert [(finding.replay, finding.name) for finding in report.of(FINDING)] == [
        ("lost-response:c", "lost-response PutItem c")
    ]


def test_write_applied_twice_is_reported_without_rerunning_the_command():
    retry = replace(PUT, invocation_id="b", changed=True)
    report, sweeps = searched(lambda shapes: Run([*lost(shapes), retry]))
    assert sweeps == ["abcd", "unprocessed:abcd"]
    assert [(finding.problem, finding.replay) for finding in report.of(FINDING)] == [
        (Problem.APPLIED_TWICE, "lost-response:b")
    ]


def test_suspected_retry_bug_is_not_reported_if_it_cannot_be_reproduced():
    retry = replace(PUT, invocation_id="b", changed=True)
    report, sweeps = searched(lambda shapes: Run([*lost(shapes, increments=False), *[retry] * (len(shapes) > 1)]))
    assert (report.of(FINDING), sweeps[2]) == ([], "b")


def test_fault_search_continues_after_the_first_bug_is_found():
    retry = replace(PUT, invocation_id="b", changed=True)
    report, _ = searched(lambda shapes: Run([*lost(shapes), retry], failing_on_c(shapes).failure))
    assert [finding.replay for finding in report.of(FINDING)] == ["lost-response:b", "lost-response:c"]


def test_command_that_also_fails_without_fault_injection_is_reported_as_flaky():
    report, _ = searched(lambda shapes: Run(lost(shapes), FAILED), "a")
    assert (report.of(FINDING), len(report.of(Verdict.FLAKY))) == ([], 1)


def test_failure_that_does_not_recur_under_the_same_fault_is_reported_as_flaky():
    failures = iter([FAILED, None, FAILED])
    report, _ = searched(lambda shapes: Run(lost(shapes), next(failures, None)), "ab")
    assert (report.of(FINDING), len(report.of(Verdict.FLAKY))) == ([], 1)


def test_timeout_caused_by_many_injected_faults_is_not_reported_as_a_bug():
    timeout = Failure("status 1: Error: Test timed out in 5000ms.")
    report, _ = searched(lambda shapes: Run(lost(shapes * 30), timeout if shapes else None), "a")
    assert (report.of(FINDING), len(report.left_out)) == ([], 1)


def test_report_lists_the_work_skipped_when_time_runs_out():
    assert searched(failing_on_c, runs_max=1)[0].left_out == {
        f"kinds of request on which to try unprocessed, {OUT_OF_TIME}": 4,
        f"kinds of request to bisect for lost-response (status 1), {OUT_OF_TIME}": 4,
    }


@pytest.mark.parametrize(("caller", "findings"), [("tests/clean.ts:3 in clean", 1), ("app.ts:9 in retry", 0)])
def test_cleanup_code_does_not_count_as_retrying_unprocessed_items(caller, findings):
    batch = replace(PUT, operation="BatchWriteItem", caller="app.ts:5 in save")
    dropped = replace(batch, fault="unprocessed", unprocessed=ITEM)
    assert len(list(logged_findings(Run([dropped, replace(PUT, caller=caller), batch])))) == findings


@pytest.mark.parametrize(("caller", "findings"), [("app.ts:9 in add", 1), ("app.ts:5 in save", 0)])
def test_unprocessed_items_count_as_dropped_even_if_a_later_test_writes_them(caller, findings):
    dropped = replace(PUT, operation="BatchWriteItem", caller="app.ts:5 in save", fault="unprocessed", unprocessed=ITEM)
    of_test = Request(operation="Scan", caller="tests/clean.ts:3 in clean")
    later = replace(PUT, operation="BatchWriteItem", caller=caller)
    assert len(list(logged_findings(Run([dropped, of_test, later])))) == findings


def test_error_message_that_also_appears_without_faults_is_ignored():
    conflict = [replace(PUT, fault="conflict")]
    usual = "TransactionCanceledException: expected, 12 ms\n"
    quoted = "  if (error.name === 'TransactionCanceledException') return null;\n" + usual.replace("12", "7")
    assert judge(run_of(conflict, "status 1", quoted, usual)).verdict is FINDING
    assert judge(run_of(conflict, "status 1", "TransactionCanceledException: no", usual)).verdict is Verdict.NOT_HANDLED


@pytest.mark.parametrize(
    ("output", "quoted"),
    [
        (
            " ❯ a.test.ts (2 tests | 1 failed)\n FAIL  a.test.ts > pays\nAssertionError: 2",
            "FAIL a.test.ts > pays: AssertionError: 2",
        ),
        ("ran 2 tests\n--- FAIL: TestPay (0.01s)\n    pay_test.go:9: got 2\nFAIL", "--- FAIL: TestPay (0.01s)"),
        ("ran 2 tests\nthe balance is wrong\n\n", "the balance is wrong"),
    ],
)
def test_failure_summary_quotes_the_relevant_line_of_the_command_output(output, quoted):
    assert run_of([], "status 1", output, "ran 1 tests").failure.summary == f"status 1: {quoted}"


def test_malformed_fault_replay_argument_is_refused():
    assert Sweep.parse("reorder:0123abcd").shapes == ("0123abcd",)
    with pytest.raises(ValueError, match="trizone explore"):
        Sweep.parse("reorder:BatchGetItem:1")


HEADS = {"db.ts": "  private async list(ids) {", "app.t": 'app.post("/pay", async () => {'}


def origin(*lines, **more):
    return origin_of({"lines": lines, **more}, "checks.ts", lambda line: HEADS.get(line[:5], ""))


def test_request_from_an_anonymous_callback_is_attributed_to_the_enclosing_function():
    call = {"name": "get", "number": 2, "isRepeatable": True}
    found = origin("db.ts:5 in <anonymous>", "db.ts:4 in list", "api.ts:2 in get", "checks.ts:3 in t", call=call)
    assert (found.source, found.call) == ("application", Call("get", 2))
    assert found.path == ("db.ts:5 in list", "api.ts:2 in get")


def test_anonymous_http_handler_is_named_after_its_route_in_call_stacks():
    assert origin("app.ts:5 in <anonymous>").path == ("app.ts:5 in post(/pay)",)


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


@pytest.mark.parametrize(("number", "head"), [(8, "async delete("), (13, "find = "), (19, "export function albums")])
def test_function_around_a_line_of_typescript_is_found(tmp_path, number, head):
    (tmp_path / "a.ts").write_text(TYPESCRIPT)
    assert head_of(f"{tmp_path / 'a.ts'}:{number} in <anonymous>").strip().startswith(head)


def test_request_is_traced_to_the_test_or_helper_that_sent_it():
    assert origin("checks.ts:3 in t").source == "test"
    assert origin("test-utils.ts:1 in f", "checks.ts:3 in t").source == "helper"
    assert (origin(isSetup=True).source, origin().source) == ("test", "application")


def test_call_after_the_hook_of_a_library_is_repeated():
    call = {"name": "save", "number": 1, "isRepeatable": True}
    origins = {"hook": origin(isSetup=True), "call": origin("db.ts:4 in save", call=call)}
    run = Run([Request(invocation_id=name, is_write=True, outcome="ok") for name in origins], origins=origins)
    assert [(call, obstacle) for call, _, obstacle in calls_in(run)] == [(Call("save", 1), "")]


def test_test_code_inside_a_call_is_a_mock_unless_it_is_middleware():
    lines = "db.ts:4 in list", "checks.ts:3 in t", "app.ts:9 in route"
    call = {"name": "GET", "number": 1, "isRepeatable": True}
    assert origin(*lines, call=call).source == "helper"
    served = origin(*lines, call=call | {"httpRequest": "GET /items"})
    assert (served.source, served.call_name) == ("application", "GET /items")


def test_call_that_takes_a_callback_is_one_step_but_cannot_be_repeated():
    first, second = (origin(f"db.ts:{line} in save", call={"name": "save", "number": 1}) for line in (4, 5))
    assert (first.step, first.call) == (second.step, None)
    assert first.step is not None


@pytest.mark.parametrize(
    ("value", "outgoing", "is_dropped"),
    [
        ({"items": [{"id": "a"}], "cursor": None, "more": False}, [], True),
        ({"items": [{"id": "a"}], "cursor": "eyJpZCI6ImEifQ", "more": False}, [], False),
        ({"items": [{"id": "a"}], "cursor": None, "more": True}, [], False),
        ({"items": [{"id": "a"}], "cursor": None, "more": False}, [["continue"]], False),
    ],
)
def test_token_that_a_mapper_took_is_dropped_if_the_call_leaves_nothing_new(value, outgoing, is_dropped):
    taken = origin("db.ts:4 in list", call={"name": "list", "number": 1}, uses=["checked rest", "passed on"])
    usual = {"value": {"items": [{"id": "a"}, {"id": "b"}], "cursor": None, "more": False}, "outgoing": []}
    run = Run([Request(invocation_id="1", fault="short-page", last_key={"id": {"S": "a"}})], origins={"1": taken})
    outlines = outlines_of(run, {taken.step: {"value": value, "outgoing": outgoing}})
    note_dropped_token(run, outlines, outlines_of(Run(()), {taken.step: usual}))
    assert taken.uses == {Use.CHECKED_REST, Use.DROPPED_REST if is_dropped else Use.PASSED_ON}


@pytest.mark.parametrize(
    ("text", "is_about_mock"),
    [
        ("expect(jest.fn()).toHaveBeenCalledTimes(expected)", True),
        ('expected "vi.fn()" to be called 1 times, but got 2 times', True),
        ("expect(received).toBe(expected)", False),
    ],
)
def test_assertion_on_the_calls_of_a_mock_is_recognized(text, is_about_mock):
    assert failure_of({"name": "Error", "text": text, "isAssertion": True}).is_about_mock == is_about_mock


@pytest.mark.parametrize(("text", "is_crash"), [("Cannot read properties of undefined", True), ("no item", False)])
def test_type_error_thrown_deliberately_is_not_classified_as_a_crash(tmp_path, text, is_crash):
    (file := tmp_path / "app.ts").write_text("return item.name; // throw \n")
    failure = failure_of({"name": "TypeError", "text": text, "isAssertion": False, "line": f"{file}:1 in f"})
    assert (failure.is_crash, "item.name" in failure.summary) == (is_crash, is_crash)


def test_worker_must_send_the_shared_secret_to_connect():
    with closing(Listener()) as listener:
        address = "127.0.0.1", listener.address["port"]
        with socket.create_connection(address) as unauthenticated, socket.create_connection(address) as worker:
            unauthenticated.sendall(b'wrong\n{"from": "unauthenticated"}\n')
            worker.sendall(f'{listener.address["secret"]}\n{{"from": "worker"}}\n'.encode())
            with closing(listener.accept(None)) as channel:
                assert channel.receive(None) == {"from": "worker"}
                with pytest.raises(Lost, match="did not finish"):
                    channel.receive(0.01)
