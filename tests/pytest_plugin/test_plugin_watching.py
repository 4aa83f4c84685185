"""What exploration notices about the use of a response. A real botocore client gets canned responses."""

import copy
import json
import pickle
from contextlib import closing
from types import SimpleNamespace
from unittest import mock

import botocore.session
import pytest
import yaml
from botocore.exceptions import ClientError
from botocore.stub import Stubber
from pytest_trizone.callers import USES, Callers, Use
from pytest_trizone.explore.injections import Injection
from pytest_trizone.explore.watching import Watcher
from pytest_trizone.races.stepping import SteppedCall, complete

pytestmark = pytest.mark.unit

KEY = {"id": {"S": "a"}}
PAGE = {"Items": [KEY], "Count": 1, "LastEvaluatedKey": KEY}
SCAN = "scan(TableName='things', Limit=3)"
TRANSACTION = f"transact_write_items(TransactItems={[{'Delete': {'TableName': 'things', 'Key': KEY}}]})"
SHORT_PAGE = Injection("short-page", "Scan", 1)


@pytest.fixture(scope="module")
def client():
    key = {"aws_access_key_id": "a", "aws_secret_access_key": "b"}
    with closing(botocore.session.Session().create_client("dynamodb", "us-east-1", **key)) as client:
        yield client


@pytest.fixture
def run(client, tmp_path):
    """Run statements as application code that has the `page` of a Scan. Returns their result, and the uses."""
    callers = Callers(tmp_path)
    callers.origins, seen = {}, []

    def note_uses(**_):
        seen.append(USES.get())

    def run(statements, injection=None, error=None):
        names = {"json": json, "copy": copy, "pickle": pickle, "yaml": yaml}
        code = f"def call(client):\n    page = client.{TRANSACTION if error else SCAN}\n    {statements}"
        exec(compile(code, str(tmp_path / "app.py"), "exec"), names)
        watcher.start(injection)
        with Stubber(client) as stubber:
            if error:
                stubber.add_client_error("transact_write_items", **error)
            else:
                stubber.add_response("scan", copy.deepcopy(PAGE))
            result = names["call"](client)
        watcher.stop()
        return result, seen[-1]

    client.meta.events.register("before-parameter-build", note_uses)
    with closing(Watcher(callers)) as watcher:
        yield run
    client.meta.events.unregister("before-parameter-build", note_uses)


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("None  # page['LastEvaluatedKey']", set()),
        ("'LastEvaluatedKey' in page", {Use.CHECKED_REST}),
        ("page.get('Count')", {Use.COUNTED_ITEMS}),
        ("page['Items'][0] if page['Items'] else None", {Use.TOOK_ITEMS, Use.COUNTED_ITEMS, Use.FIRST_ITEM}),
        ("next(iter(page['Items']))", {Use.TOOK_ITEMS, Use.SOME_ITEMS}),
        ("[item for item in page['Items']]", {Use.TOOK_ITEMS, Use.SOME_ITEMS, Use.ALL_ITEMS}),
        ("page['Items'][:2]", {Use.TOOK_ITEMS, Use.CUT_LAST_ITEM}),
    ],
)
def test_use_of_a_response_is_noticed(run, expression, expected):
    assert run(f"return {expression}")[1] == expected


@pytest.mark.parametrize(
    "expression",
    [
        "{**page}",
        "dict(page)",
        "json.loads(json.dumps(page))",
        "copy.deepcopy(page)",
        "yaml.safe_load(yaml.dump(page))",
        "pickle.loads(pickle.dumps(page))",
    ],
)
def test_copy_of_a_response_is_plain_and_counts_as_unknown(run, expression):
    result, uses = run(f"return {expression}")
    assert (type(result), result, Use.PASSED_ON in uses) == (dict, PAGE, True)


def test_watched_response_looks_like_the_original_and_is_passed_on_if_the_test_reads_it(run):
    page, uses = run("return page")
    assert (repr(page), isinstance(page, dict), uses) == (repr(PAGE), True, set())
    assert (page["Count"], uses) == (1, {Use.PASSED_ON})
    assert (page, page.__class__) == (PAGE, dict)


@pytest.mark.parametrize(
    ("statements", "is_lost"),
    [
        ("return page['Items'] if page['LastEvaluatedKey'] is None else []", True),
        ("json.dumps(page['LastEvaluatedKey']); return list(page['Items'])", True),
        ("return {'next': page['LastEvaluatedKey']}", False),
        ("return json.dumps(page['LastEvaluatedKey']).encode().hex()", False),
        ("return {'statusCode': 503 if page['LastEvaluatedKey'] else 200}", False),
    ],
)
def test_token_is_lost_if_the_call_succeeds_without_using_or_returning_it(run, statements, is_lost):
    _, uses = run(statements, SHORT_PAGE)
    assert (Use.DROPPED_REST in uses and Use.PASSED_ON not in uses) is is_lost


@pytest.mark.parametrize(
    ("statements", "wants_all"),
    [
        ("return {'items': page['Items']} if page['Items'] else None", True),
        ("return len(page['Items'])", True),
        ("json.dumps(page); return page['Items']", True),
        ("return len(page['Items']) > 0", False),
    ],
)
def test_result_of_a_call_shows_whether_it_wants_all_items_of_a_short_page(run, statements, wants_all):
    _, uses = run(statements, SHORT_PAGE)
    assert (Use.ALL_ITEMS in uses, Use.PASSED_ON in uses) == (wants_all, False)


@pytest.mark.parametrize(("position", "count"), [(1, 0), (2, 1)])
def test_probe_empties_only_the_page_at_its_position(run, position, count):
    result, uses = run("return len(page['Items']), page['Count']", Injection("empty-page", "Scan", position))
    assert (result, Use.GOT_EMPTY_PAGE in uses) == ((count, count), not count)


def test_probe_makes_a_conflict_look_like_a_failed_condition(run):
    reasons = {"CancellationReasons": [{"Code": "TransactionConflict"}]}
    error = {
        "service_error_code": "TransactionCanceledException",
        "service_message": "[TransactionConflict]",
        "modeled_fields": reasons,
    }
    with pytest.raises(ClientError, match=r"\[ConditionalCheckFailed\]") as raised:
        run("pass", Injection("as-failed-condition", "TransactWriteItems", 1), error)
    assert raised.value.response["CancellationReasons"][0]["Code"] == "ConditionalCheckFailed"


def test_probe_also_changes_the_cancellation_reasons_of_pynamodb_5(run, client):
    error = ClientError({"Error": {"Message": "[None, TransactionConflict]"}}, "TransactWriteItems")
    error.cancellation_reasons = [None, SimpleNamespace(code="TransactionConflict", message="")]
    fail = mock.Mock(side_effect=error)
    client.meta.events.register("before-parameter-build", fail)
    with pytest.raises(ClientError, match="ConditionalCheckFailed"):
        run("pass", Injection("as-failed-condition", "TransactWriteItems", 1), {"service_error_code": "Unused"})
    client.meta.events.unregister("before-parameter-build", fail)
    assert error.cancellation_reasons[1].code == "ConditionalCheckFailed"


@pytest.mark.usefixtures("run")
def test_calls_of_mocks_count_as_outgoing_calls():
    call = SteppedCall(mock.Mock(return_value=7), print, print)
    complete(call.advance(timeout_s=30, blocks=True))
    assert (call.ended.result().value, len(call.outgoing)) == (7, 1)
