"""How a call is copied, paused and evaluated, without a cluster."""

import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace

import pytest
from boto3.dynamodb.types import TypeSerializer
from pytest_trizone.explore.calls import arguments_at_entry, copy_of_call
from pytest_trizone.explore.findings import Problem, Verdict
from pytest_trizone.explore.injections import Rival
from pytest_trizone.explore.references import References, experiments_for
from pytest_trizone.explore.repeat_verdicts import judge_crash, judge_failed_write, judge_race, judge_rival
from pytest_trizone.explore.runs import Run
from pytest_trizone.races.outcomes import Outcome
from pytest_trizone.races.states import ItemId, State, key_text
from pytest_trizone.races.stepping import CURRENT, STOPS_MAX, SteppedCall, Stopped, carrying_call, complete
from pytest_trizone.races.traces import ROWS_MAX, Trace
from pytest_trizone.request_log import Request

pytestmark = pytest.mark.unit

FINDING, ADVICE = Verdict.FINDING, Verdict.ADVICE


class Store:
    """Runs a function that is written as a generator, which yields before each write."""

    def __init__(self, function, before):
        self.function, self.before, self.items = function, before, dict(before)
        self.steps, self.calls, self.results = [], [], {}
        self.sender, self.fault = 0, ""

    def put(self, name, outcome="ok", increments=False, condition="", **attributes):
        fault, self.fault = self.fault, ""
        outcome, key = "Refused" if fault else outcome, {"table": "t", "key": {"id": {"S": name}}}
        line = f"app.py:{sys._getframe(1).f_lineno} in save"
        request = Request(
            operation="TransactWriteItems" if fault == "conflict" else "PutItem",
            expressions={"condition": condition},
            time_ms=1798970000_000,
            tables=("t",),
            is_write=True,
            keys=[key],
            shape=line,
            caller=line,
            increments=increments,
        )
        self.steps.append((self.sender, replace(request, outcome=outcome, fault=fault, text=f"PutItem {name} -> ok")))
        if outcome == "ok":
            self.items[name] = attributes

    def find(self, prefix):
        names = [name for name in self.items if name.startswith(prefix)]
        returned = [{"table": "t", "key": {"id": {"S": name}}} for name in names]
        self.steps.append((self.sender, Request(operation="Query", returned_keys=returned, items_returned=len(names))))
        return names

    def start(self, writes=None):
        self.calls.append(self.function(self))
        return self.advance(len(self.calls) - 1, writes)

    def advance(self, call, writes=None):
        self.sender = call
        try:
            for _ in range(99 if writes is None else writes + 1):
                next(self.calls[call])
        except StopIteration as stop:
            self.results[call] = stop.value
        except LookupError as error:
            self.results[call] = error
        return self

    def trace(self):
        def typed(items):
            return {
                ItemId("", "t", key_text({"id": {"S": name}})): TypeSerializer().serialize({"id": name} | item)["M"]
                for name, item in items.items()
            }

        changes = {name: item for name, item in self.items.items() if item != self.before.get(name)}
        outcomes = [Outcome.of(self.results.get(call, Stopped())) for call in range(len(self.calls))]
        return Trace(list(self.steps), outcomes, State(typed(self.before), typed(changes)))


def store_for(function):
    return Store(function, {"a": {"n": 10, "version": 1}})


def references_of(function, consulted=()):
    once, twice = (
        [store_for(function).start().trace() for _ in "ab"],
        [store_for(function).start().start().trace() for _ in "ab"],
    )
    return References(once, twice, Run(()), frozenset(consulted))


def result_of(experiment, function, consulted=(), outgoing=()):
    store, references = store_for(function), references_of(function, consulted)
    if experiment == "race":
        return judge_race(store.start(0).start().advance(0).trace(), references)
    if experiment == "crash":
        return judge_crash(store.start(1).start().trace(), references, references.once[0].writes(0)[1])
    store.fault = experiment
    return judge_failed_write(replace(store.start().trace(), outgoing=outgoing), references)


IDS = (f"id-{number:03x}z" for number in range(sys.maxsize))


def adds(store):
    old = store.items["a"]["n"]
    yield
    store.put("a", n=old + 1)


def adds_or_raises(store):
    old = store.items["a"]["n"]
    yield
    if store.items["a"]["n"] != old:
        store.put("a", "ConditionalCheckFailedException")
        raise LookupError
    store.put("a", n=old + 1)


def sets(store):
    yield
    store.put("a", n=7, time=f"2027-01-03 {next(IDS)}")


def creates_once(store):
    if not store.find("id"):
        yield
        store.put(next(IDS))
        yield
        store.put(f"event#{next(IDS)}")


def logs_once(store):
    if len(store.items) == 1:
        yield
        store.put(f"audit#{next(IDS)}")


def assigns_an_id(store):
    if "b" in store.items:
        return store.items["b"]["code"]
    yield
    store.put("b", code=(code := next(IDS)))
    return code


def uses_a_code(store):
    if not store.items["a"]["n"]:
        return False
    yield
    store.put("a", n=0)
    return True


def counts_and_creates(attribute, name=lambda _: next(IDS), condition=""):
    def function(store):
        yield
        store.put("a", condition=condition, **store.items["a"] | {attribute: store.items["a"][attribute] + 1})
        yield
        store.put(name(store.items["a"][attribute]))

    return function


def marks_first(second, **attributes):
    def function(store):
        if "done" not in store.items:
            yield
            store.put("done")
            yield
            store.put(second.format(next(IDS)), **attributes)

    return function


def marks_last(store):
    if "done" not in store.items:
        yield
        store.put("b")
        yield
        store.put("done")


def creates_and_completes(attribute, condition="", seconds=0):
    def function(store):
        if "b" not in store.items:
            yield
            store.put("b", condition=condition, **{attribute: 1798970000 + seconds})
            yield
            store.put("b", result=1)

    return function


def counts_once(attribute, condition=""):
    def function(store):
        if "done" not in store.items["a"]:
            yield
            store.put(
                "a",
                increments=True,
                condition=condition,
                **store.items["a"] | {attribute: store.items["a"][attribute] + 1, "done": 1},
            )

    return function


def numbers_an_item(store):
    if "b" not in store.items:
        yield
        store.put("a", increments=True, n=(number := store.items["a"]["n"] + 1))
        yield
        store.put("b", **store.items.get("b", {"number": number}))


def archives_two(store):
    for name in [name for name in "bcde" if name not in store.items][:2]:
        yield
        store.put(name)


def skips_its_history(store):
    if store.items["a"]["n"]:
        for _ in range(2):
            yield
            store.put("a", n=0)
        yield
        store.put(f"audit#{next(IDS)}")


def removes_a_zero(store):
    if store.items["a"].get("n"):
        yield
        store.put("a", n=0)
        yield
        store.put("a")


def redeems(mark):
    def function(store):
        if store.items["a"]["n"] != 10:
            return None
        yield
        store.put("a", n=mark())
        yield
        store.put(token := next(IDS))
        return token

    return function


def creates_two(store):
    yield
    store.put(name := next(IDS))
    yield
    store.put(f"index of {name}")
    return name


def returns(success, failure):
    def function(store):
        yield
        store.put("b")
        return success() if "b" in store.items else failure

    return function


OK = {"statusCode": 200, "body": '{"ok": true}'}
CASES = {
    "a lost increment": ("race", adds, (FINDING, Problem.OVERWRITTEN)),
    "a loser that raises": ("race", adds_or_raises, None),
    "the last writer wins": ("race", sets, None),
    "a second item": ("race", creates_once, (FINDING, Problem.EXTRA_ITEM)),
    "a second history entry": ("race", logs_once, (ADVICE, Problem.EXTRA_ITEM)),
    "an id that is not stored": ("race", assigns_an_id, (FINDING, Problem.REPLACED_ID)),
    "a code used twice": ("race", uses_a_code, (ADVICE, Problem.BOTH_ACCEPTED)),
    "charged twice": ("crash", counts_and_creates("n"), (FINDING, Problem.APPLIED_TWICE)),
    "a gap in the versions": ("crash", counts_and_creates("n", condition="n = :old"), None),
    "an amount that is called version": ("crash", counts_and_creates("version"), (FINDING, Problem.APPLIED_TWICE)),
    "a gap in the ids": ("crash", counts_and_creates("n", lambda number: f"order#{number}"), None),
    "half done": ("crash", marks_first("b"), (FINDING, Problem.HALF_DONE)),
    "a missing history entry": ("crash", marks_first("entry#{}"), (ADVICE, Problem.HALF_DONE)),
    "a code that is used up first": ("crash", redeems(lambda: 0), (ADVICE, Problem.HALF_DONE)),
    "the id of an item that is never created": ("crash", redeems(IDS.__next__), (FINDING, Problem.HALF_DONE)),
    "an unused item": ("crash", creates_two, (ADVICE, Problem.EXTRA_ITEM)),
    "a retry that finishes the work": ("crash", marks_last, None),
    "a lock that expires": ("crash", creates_and_completes("t", "t < :now"), (ADVICE, Problem.HALF_DONE)),
    "a time in the future": ("crash", creates_and_completes("t", seconds=60), (ADVICE, Problem.HALF_DONE)),
    "a timestamp that is not a lock expiry": ("crash", creates_and_completes("expires"), (FINDING, Problem.HALF_DONE)),
    "an item that is called history": ("crash", marks_first("history"), (FINDING, Problem.HALF_DONE)),
    "only the history is missing": ("crash", skips_its_history, (ADVICE, Problem.HALF_DONE)),
    "like two complete calls": ("crash", counts_and_creates("n", lambda _: "b"), (ADVICE, Problem.APPLIED_TWICE)),
    "a key that happens to have the number": (
        "crash",
        counts_and_creates("n", lambda _: "order-12"),
        (ADVICE, Problem.APPLIED_TWICE),
    ),
    "a gap in stored numbers": ("crash", numbers_an_item, None),
    "a retry that processes other items": ("crash", archives_two, None),
    "a check that two calls pass": ("race", counts_once("n"), (FINDING, Problem.APPLIED_TWICE)),
    "a version incremented twice": ("race", counts_once("n", "n = :old"), (ADVICE, Problem.APPLIED_TWICE)),
    "an allocated number is unused": ("race", numbers_an_item, (ADVICE, Problem.APPLIED_TWICE)),
    "a zero that is not removed": ("crash", removes_a_zero, None),
    "a swallowed transaction": ("conflict", returns(lambda: OK, OK), (FINDING, Problem.SWALLOWED)),
    "a swallowed single write": ("error", returns(lambda: OK, OK), (ADVICE, Problem.SWALLOWED)),
    "an error in the body": ("conflict", returns(lambda: OK, OK | {"body": '{"ok": false}'}), None),
    "the failure returns no id": ("conflict", returns(IDS.__next__, None), None),
}


@pytest.mark.parametrize("name", CASES)
def test_race_and_crash_bugs_in_user_code_are_classified_correctly(name):
    experiment, function, expected = CASES[name]
    result = result_of(experiment, function)
    assert (result and (result.verdict, result.problem)) == expected


def test_extra_item_is_blamed_on_its_own_write_and_not_on_the_log_entry_after_it():
    assert result_of("race", creates_once).request.keys[0]["key"]["id"]["S"].startswith("id-")


def test_item_is_no_log_entry_if_another_test_shows_that_the_application_depends_on_it():
    assert result_of("race", logs_once, consulted=["t audit#"]).verdict is FINDING


@pytest.mark.parametrize(("status", "verdict"), [("SUCCESS", FINDING), ("FAILED", ADVICE)])
def test_failed_transaction_is_not_swallowed_if_an_outgoing_call_reports_it(status, verdict):
    store, references = store_for(returns(lambda: OK, OK)), references_of(returns(lambda: OK, OK))
    once = [replace(trace, outgoing=[Outcome.of({"Status": "SUCCESS"})]) for trace in references.once]
    store.fault = "conflict"
    trace = replace(store.start().trace(), outgoing=[Outcome.of({"Status": status})])
    assert judge_failed_write(trace, replace(references, once=once)).verdict is verdict


def test_failed_transaction_that_is_handed_to_another_service_is_not_swallowed():
    assert result_of("conflict", returns(lambda: OK, OK), outgoing=[Outcome.of("message")]).verdict is ADVICE


@pytest.mark.parametrize(
    ("function", "expected"),
    [
        (sets, [("failed-write", 0)]),
        (creates_once, [("race", 1), ("crash", 2), ("failed-write", 1)]),
        (archives_two, [("crash", 1), ("failed-write", 0)]),
    ],
)
def test_experiments_depend_on_the_requests_that_a_call_sends(function, expected):
    assert list(experiments_for(references_of(function), skips_logs=True)) == expected


def test_replay_also_races_an_item_that_looks_like_a_log_entry():
    assert ("race", 2) in experiments_for(references_of(creates_once), skips_logs=False)


def puts_back(store):
    item = store.items["a"]
    yield
    store.put("a", **item | {"title": "new"})


def updates(store):
    yield
    store.put("a", **store.items["a"] | {"title": "new"})


@pytest.mark.parametrize(("function", "is_lost"), [(puts_back, True), (updates, False)])
def test_call_that_undoes_the_write_of_a_different_call_is_reported(function, is_lost):
    def disable(store):
        store.items["a"] = store.items["a"] | {"n": 0}
        return store

    raced = disable(store_for(function).start(0)).advance(0).trace()
    serial = [disable(store_for(function)).start().trace(), disable(store_for(function).start()).trace()]
    rival, item = Rival("disable", 1, "", 0, 0, "{}"), ItemId("", "t", key_text({"id": {"S": "a"}}))
    assert bool(judge_rival(raced, serial, item, rival)) is is_lost


def test_race_report_blames_the_counter_reset_rather_than_the_increment():
    def function(store):
        if "b" not in store.items:
            yield
            store.put("b", n=100)
        yield
        store.put("b", increments=True, n=store.items["b"]["n"] + 1)

    def store():
        return Store(function, {})

    references = References([store().start().trace()] * 2, [store().start().start().trace()] * 2, Run(()))
    assert not judge_race(store().start(0).start().advance(0).trace(), references).request.increments


@pytest.mark.parametrize(
    ("left", "right", "differs"),
    [
        ({"L": [{"N": "1"}, {"N": "2"}]}, {"L": [{"N": "2"}, {"N": "1"}]}, True),
        ({"SS": ["a", "b"]}, {"SS": ["b", "a"]}, False),
        ({"BS": [b"a"]}, {"BS": [b"b"]}, True),
        ({"S": "2027-01-03"}, {"S": "2027-01-04"}, True),
        ({"S": "2027-01-03T06:00:01Z"}, {"S": "2027-01-03T06:00:02Z"}, False),
    ],
)
def test_item_comparison_ignores_set_order_and_timestamps(left, right, differs):
    first, second = (State({}, {ItemId("", "t", "a"): {"v": value}}) for value in (left, right))
    assert bool(first.differences([second])) is differs


def test_long_trace_omits_its_middle_rows():
    steps = [(0, Request(text=f"PutItem {number} -> ok")) for number in range(100)]
    rows = Trace(steps, [Outcome.of(Stopped())], State({}, {})).side_by_side(["call"])
    assert (len(rows), rows[0], rows[ROWS_MAX // 2], rows[-1]) == (17, "PutItem 0", "... 85 more rows", "(died)")


def test_trace_shows_only_the_end_of_a_long_item_key():
    steps = [(0, Request(text=f'GetItem {{id: "{"x" * 60}/versions/12"}} -> ok'))]
    assert Trace(steps, [], State({}, {})).side_by_side(["call"]) == ['GetItem {id: ".../versions/12"}']


# --- Copying a call


@dataclass
class Service:
    client: object
    seen: list = field(default_factory=list)
    lock: object = field(default_factory=threading.Lock)

    def __del__(self):
        self.client.set()


def test_repeated_call_gets_copies_of_its_arguments_but_the_same_client():
    suffix, copies = "!", []

    def handle(service, event, *more, **named):
        if not copies:
            frame = sys._getframe()
            with service.lock:
                copies.extend([copy_of_call(frame, lambda _: False, {}), copy_of_call(frame, lambda _: False, {})])
        service.seen.append(event.pop("id") + suffix)
        return service.seen, service.lock.locked(), service.client, more, named

    service = Service(threading.Event())
    first = handle(service, {"id": "a"}, 1, b=2)
    assert [copy() for copy in copies] == [first, first] == [(["a!"], False, service.client, (1,), {"b": 2})] * 2
    copies.clear()
    assert not service.client.is_set()


class Sentinel:
    pass


def test_rerun_of_a_function_gets_the_original_unmodified_arguments():
    missing, copies = Sentinel(), []

    def handle(event, context, default):
        at_entry = arguments_at_entry(sys._getframe(), lambda _: True) if not copies else {}
        event = event.pop("body")
        del context
        if not copies:
            copies.append(copy_of_call(sys._getframe(), lambda kind: kind is Sentinel, at_entry))
        return event, default is missing

    assert handle({"body": "a"}, None, missing) == copies[0]() == ("a", True)


# --- Pausing a call


def send(name):
    complete(CURRENT.get().before_request("", name, blocks=True))


def test_aborted_function_cannot_send_requests_by_catching_base_exception():
    def function():
        send("first")
        try:
            with suppress(BaseException):
                send("second")
            send("another attempt")
        finally:
            send("clean-up")

    sent = []
    call = SteppedCall(function, print, lambda _, name: sent.append(name))
    complete(call.advance(1, timeout_s=30, blocks=True))
    assert (sent, call.ended.done()) == (["first"], False)
    call.stop()
    assert (type(call.ended.result(30).value), sent) == (Stopped, ["first"])


def test_stopping_a_function_under_test_does_not_hang_its_thread_pool():
    def function():
        submit = carrying_call(ThreadPoolExecutor.submit)
        with ThreadPoolExecutor(2) as pool:
            return len([submit(pool, send, number) for number in range(2 * STOPS_MAX)])

    call = SteppedCall(function, print, print)
    complete(call.advance(0, timeout_s=30, blocks=True))
    call.stop()
    assert call.ended.result(30).value == 2 * STOPS_MAX


def test_freezegun_works_in_a_rerun():
    call = SteppedCall(lambda: traceback.extract_stack(limit=6), print, print)
    complete(call.advance(timeout_s=30, blocks=True))
    assert threading.__file__ not in [frame.filename for frame in call.ended.result().value]


@pytest.mark.parametrize(("status", "is_reported"), [(200, True), (409, False)])
def test_call_that_loses_a_race_may_respond_with_an_error_status(status, is_reported):
    def adds_and_responds(store):
        old = store.items["a"]["n"]
        yield
        has_lost = store.items["a"]["n"] != old
        store.put("a", n=old + 1)
        return {"statusCode": status if has_lost else 200}

    assert (result_of("race", adds_and_responds) is not None) is is_reported
