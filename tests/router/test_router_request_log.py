"""The request log in front of real operations: its entries, its limits, and who may see them."""

import asyncio
import tracemalloc
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import orjson
import pytest
from access_bench import THINGS, allow, change_table, deny, stored_policy, user
from http_peer import Handler, Peer, post
from recorded_call import REGION, RecordedCall
from signed_peer import GET_ITEM, SignedPeer, signed

from access.callers import UNRESTRICTED, Caller
from console.replies import Refusal
from console.requests import RequestsBridge
from router.operations.call import ClientWrite
from router.routing.pending import Failure
from services.interception import log as limits
from services.interception.calls import LoggedCall
from services.interception.entries import entry_of
from services.interception.facts import expressions_of, facts_of
from services.interception.log import RequestLog
from services.interception.parts import TEXT_CHARACTERS_MAX, parts_of
from services.jobs.delivery_reports import DeliveryReport

pytestmark = pytest.mark.unit

Json = dict[str, Any]
KEY = {"pk": {"S": "a"}}
GET = {"TableName": "things", "Key": KEY}
KMS_KEY = f"arn:aws:kms:{REGION}:000000000000:key/own"
ANY = ("throttle", "error", "delay")


class Logged:
    def __init__(self, bench: Any) -> None:
        self.bench = bench
        bench.add_table("things", "pk S")
        bench.add_table("others", "pk S")
        self.log = RequestLog(bench.operations.dispatch, bench.operations, lambda: bench.copy.tables, bench.clock)

    def send(self, operation: str, request: object, **members: object) -> Json:
        """Send a request, and return its only log entry."""
        call, before = RecordedCall(operation, request), self.log.page(last=0).cursor
        vars(call).update(members)
        self.log.dispatch(call.target, call)
        for _ in range(3):
            self.bench.run()
            self.bench.pass_ms(50)
        (record,) = self.log.page(before).records
        return orjson.loads(orjson.dumps(entry_of(record, before + 1, "r1")))

    def read(self, caller: Caller, request: Json | None = None) -> Json:
        async def confirm() -> None:
            self.bench.copy.replace(self.bench.catalog)

        async def read() -> bytes:
            bench = self.bench
            cluster: Any = SimpleNamespace(
                copy=bench.copy, authorizer=bench.authorizer, confirm=confirm, cluster_id="c"
            )
            return await asyncio.to_thread(RequestsBridge(cluster, 30, self.log, "r1").read, caller, request or {})

        return orjson.loads(asyncio.run(read()))

    def seen_by(self, caller: Caller) -> list[int]:
        page = self.read(caller)
        assert len(page["requests"]) + page["hidden"] == page["cursor"]
        return [entry["number"] for entry in page["requests"]]


@pytest.fixture
def logged(store_bench: Any) -> Logged:
    return Logged(store_bench)


def update(expression: str, table: str = "things", **members: object) -> Json:
    return {"TableName": table, "Key": KEY, "UpdateExpression": expression, **members}


def statement(text: str) -> Json:
    return {"Statement": text}


@pytest.mark.parametrize(
    ("operation", "sent", "faults"),
    [
        ("GetItem", GET, ("stale-read",)),
        ("GetItem", GET | {"ConsistentRead": True}, ()),
        ("Query", {"TableName": "things", "IndexName": "by-age"}, ("index-lag", "short-page")),
        ("Scan", {"TableName": THINGS, "Limit": 1}, ("stale-read",)),
        ("ExecuteStatement", statement('SELECT * FROM "things"."by-age"'), ("index-lag", "short-page")),
        ("ExecuteStatement", statement("DELETE FROM things WHERE pk = 'a'"), ("lost-response", "conflict")),
        ("BatchGetItem", {"RequestItems": {"things": {"Keys": [KEY, KEY]}}}, ("stale-read", "unprocessed", "reorder")),
        ("BatchWriteItem", {"RequestItems": {"things": [{"PutRequest": {"Item": KEY}}]}}, ("lost-response",)),
        ("TransactGetItems", {"TransactItems": [{"Get": GET}]}, ("conflict",)),
        ("GetRecords", {"ShardIterator": f"{THINGS}/stream/2026|1|AA"}, ()),
    ],
)
def test_request_log_knows_which_tables_and_faults_apply_to_a_request(
    operation: str, sent: Json, faults: tuple[str, ...]
) -> None:
    facts = facts_of(operation, sent)
    assert (facts.tables, facts.faults) == (("things",), faults + ANY)


def test_request_fingerprint_ignores_table_names_placeholders_and_values() -> None:
    def shape(operation: str, request: Json) -> str:
        return facts_of(operation, request).shape

    plain = shape("UpdateItem", update("SET a = :x, b = :y"))
    assert plain == shape("UpdateItem", update("SET b = :1, #n = :2", "others", ExpressionAttributeNames={"#n": "a"}))
    assert plain != shape("UpdateItem", update("SET a = a + :x, b = :y"))
    assert plain != shape("UpdateItem", update("SET a = :x, b = :y", ConditionExpression="a = :x"))
    texts = ("FROM things WHERE pk IN ['a', 'b']", 'FROM "others" WHERE pk IN [?]', "FROM things WHERE n IN [?]")
    first, second, third = (shape("ExecuteStatement", statement(f"SELECT * {text}")) for text in texts)
    assert first == second != third


def test_long_projection_of_a_batch_get_is_logged_once_and_truncated() -> None:
    projection = {"ProjectionExpression": ",".join(["#a"] * 1000), "ExpressionAttributeNames": {"#a": "a." * 100}}
    request = {"RequestItems": {"things": {"Keys": [KEY] * 100, "ConsistentRead": True, **projection}}}
    texts = [text for part in parts_of("BatchGetItem", request) for text in expressions_of(part).values()]
    assert list(map(len, texts)) == [TEXT_CHARACTERS_MAX]
    assert facts_of("BatchGetItem", request).consistent


def test_scan_is_logged_with_item_counts_and_consumed_capacity(logged: Logged) -> None:
    change_table(logged.bench, TimeToLive={"Enabled": True, "AttributeName": "until"})
    now_s = logged.bench.clock.wall_ms() // 1000
    for number, until in enumerate((now_s - 5, now_s + 500, 0)):
        logged.bench.store("things", {"pk": {"S": str(number)}, "until": {"N": str(until)}, "x": {"S": "x" * 3000}})
    names, values = {"#u": "until"}, {":zero": {"N": "0"}}
    scan = {"FilterExpression": "#u > :zero", "ExpressionAttributeNames": names, "ExpressionAttributeValues": values}
    native = logged.send("Scan", {"TableName": "things", **scan})
    for entry in (native, logged.send("ExecuteStatement", statement('SELECT * FROM things WHERE "until" > 0'))):
        assert [entry[name] for name in ("items_read", "items_returned", "expired", "capacity_units")] == [3, 2, 1, 1.5]
    assert (native["text"], native["values"]) == (
        "Scan things FILTER until > :zero -> ok 2/3 items 1.5 RCU 0.0 ms",
        values,
    )
    assert sorted(key["key"]["pk"]["S"] for key in native["returned_keys"]) == ["0", "1"]
    assert logged.send("Scan", {"TableName": "things", "ProjectionExpression": "x"})["returned_keys"] == []
    first = logged.send("Scan", {"TableName": "things", "Limit": 1})
    assert logged.send("Scan", {"TableName": "things", "ExclusiveStartKey": first["last_key"]})["start_key"]


def test_batch_request_is_logged_with_its_requested_and_unprocessed_keys(logged: Logged) -> None:
    logged.bench.failures = dict.fromkeys((1, 2, 3), Failure.NOT_DONE)
    keys = [{"pk": {"S": str(number)}} for number in range(12)]
    writes = [{"PutRequest": {"Item": key | {"n": {"N": "1"}}}} for key in keys]
    written = logged.send("BatchWriteItem", {"RequestItems": {THINGS: writes}})
    read = logged.send("BatchGetItem", {"RequestItems": {"things": {"Keys": keys, "ConsistentRead": True}}})
    for entry in (written, read):
        assert entry["keys"] == [{"table": "things", "key": key} for key in keys]
        assert 0 < entry["capacity_units"] == 12 - len(entry["unprocessed"]) < 12
    assert read["items_returned"] == read["capacity_units"]


@pytest.mark.parametrize(
    ("operation", "sent", "increments"),
    [
        ("UpdateItem", update("ADD n :v", ExpressionAttributeValues={":v": {"N": "1"}}), True),
        ("UpdateItem", update("ADD n :v", ExpressionAttributeValues={":v": {"SS": ["a"]}}), False),
        ("UpdateItem", update("SET #n = if_not_exists(n, :z) - :v", ExpressionAttributeNames={"#n": "n"}), True),
        ("UpdateItem", update("SET n = list_append(n, :v)"), True),
        ("UpdateItem", update("SET n = m + :v, o = if_not_exists(o, :v)"), False),
        ("UpdateItem", GET | {"AttributeUpdates": {"n": {"Action": "ADD", "Value": {"N": "1"}}}}, True),
        ("ExecuteStatement", statement("UPDATE things SET n = n + 1 WHERE pk = 'a'"), True),
        ("TransactWriteItems", {"TransactItems": [{"Update": update("SET n = :v + n")}]}, True),
    ],
)
def test_log_entry_flags_an_update_that_increments_or_appends_to_an_attribute(
    logged: Logged, operation: str, sent: Json, increments: bool
) -> None:
    entry = logged.send(operation, sent, caller=user())
    assert (entry["increments"], entry["keys"]) == (increments, [{"table": "things", "key": KEY}])


def wrong_forms(value: Any) -> list[Any]:
    """The value with each of its members, at any depth, replaced by values of other types."""
    forms = [None, 1, "x", [None], {"x": []}]
    if isinstance(value, dict):
        forms += [value | {name: form} for name, member in value.items() for form in wrong_forms(member)]
    return forms + ([[form] for form in wrong_forms(value[0])] if isinstance(value, list) else [])


@pytest.mark.parametrize(
    ("operation", "sent"),
    [
        ("UpdateItem", update("SET #a = #a + :v", ExpressionAttributeNames={"#a": "a"}, Expected={"a": {"Exists": 1}})),
        ("BatchGetItem", {"RequestItems": {"things": {"Keys": [KEY], "AttributesToGet": ["a"]}}}),
        ("TransactWriteItems", {"TransactItems": [{"Delete": GET}]}),
        (
            "ExecuteTransaction",
            {"TransactStatements": [statement("DELETE FROM things WHERE pk=?") | {"Parameters": [{"S": "a"}]}]},
        ),
    ],
)
def test_malformed_request_is_logged_exactly_once(logged: Logged, operation: str, sent: Json) -> None:
    deep = b'{"TableName":"things","Key":{"pk":%b1%b}}' % (b"[" * 500, b"]" * 500)
    for form in (*wrong_forms(sent), b"{", deep):
        assert logged.send(operation, form, caller=user())["operation"] == operation


def test_request_retried_after_a_catalog_read_is_logged_once(logged: Logged) -> None:
    assert logged.send("GetItem", GET | {"TableName": "missing"})["outcome"] == "ResourceNotFoundException"


def test_control_characters_in_an_entry_are_escaped(logged: Logged) -> None:
    evil = "\x1b[2J\n\u202e\x9b"
    entry = logged.send("UpdateItem", update(evil) | {"Key": {"pk": {"S": evil}}, "IndexName": evil})
    assert entry["text"].isprintable()
    assert entry["text"].count(r"\u202e") == 3
    # The SDK's port accepts any region.
    region = logged.send("GetItem", GET, region=evil + "x" * 1000)["region"]
    assert (region.isprintable(), len(region) < 100) == (True, True)


def test_sdk_write_is_logged_with_its_invocation_id_and_attempt_number(logged: Logged) -> None:
    entry = logged.send("DeleteItem", GET, client_write=ClientWrite(bytes(16), 1, is_repeat=True))
    assert (entry["invocation_id"], entry["attempt"]) == ("0" * 32, 2)


def test_the_log_is_bounded_and_read_in_pages(logged: Logged) -> None:
    report = DeliveryReport("f", REGION, "things", 1, 0, 0.0, "ok")
    for _ in range(limits.RECORDS_MAX + 5):
        logged.log.add_delivery(report, is_match=True)
    end = limits.RECORDS_MAX + 5
    assert logged.log.page(2)[1:] == (5 + limits.PAGE_RECORDS_MAX, True, 3)
    assert logged.log.page(end + 9) == ([], end, False, 0)
    page = logged.read(UNRESTRICTED, {"last": 2})
    assert [(entry["number"], entry["faults"]) for entry in page["requests"]] == [
        (end - 1, ["duplicate"]),
        (end, ["duplicate"]),
    ]
    call = RecordedCall("Unknown", bytes(limits.BODY_BYTES_MAX))
    for _ in range(33):
        logged.log.dispatch(call.target, call)
    page = logged.log.page()
    assert (page.dropped, len(page.records)) == (end + 2, 4)


def test_log_record_uses_at_most_twice_its_estimated_memory(logged: Logged) -> None:
    report = DeliveryReport("f", REGION, "things", 1, 0, 0.0, "ok")
    tracemalloc.start()
    try:
        for _ in range(200):
            logged.log.add_delivery(report, is_match=True)
        used_bytes = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert used_bytes <= 2 * sum(record.size for record in logged.log.page().records)


def test_oversized_request_is_logged_as_a_truncated_entry(logged: Logged) -> None:
    entry = logged.send("GetItem", orjson.dumps(GET) + b" " * limits.BODY_BYTES_MAX)
    assert [entry[name] for name in ("truncated", "tables", "keys", "outcome")] == [True, ["things"], [], "ok"]


@pytest.mark.parametrize("wrong", [{"after": -1}, {"last": True}, {"after": "1"}, {"table": 1}])
def test_invalid_parameter_for_reading_the_log_is_refused(logged: Logged, wrong: Json) -> None:
    with pytest.raises(Refusal, match=next(iter(wrong))):
        logged.read(UNRESTRICTED, wrong)


def test_viewing_a_logged_request_needs_scan_permission_on_all_its_tables(logged: Logged) -> None:
    logged.send("GetItem", GET)
    logged.send("BatchGetItem", {"RequestItems": {"things": {"Keys": [KEY]}, "others": {"Keys": [KEY]}}})
    logged.send("PutItem", {"TableName": "things", "Item": {}, "Expected": 1})
    logged.send("ListTables", {})
    logged.send(
        "BatchExecuteStatement", {"Statements": [statement("SELECT * FROM things WHERE pk='a'"), statement("x")]}
    )
    assert logged.seen_by(UNRESTRICTED) == [1, 2, 3, 4, 5]
    assert logged.seen_by(user(allow())) == [1, 2, 3]
    assert logged.seen_by(user(allow("dynamodb:Scan", THINGS))) == [1, 3]
    assert logged.seen_by(user(allow("dynamodb:GetItem"))) == []
    assert logged.seen_by(user(allow(StringEquals={"dynamodb:Select": "SPECIFIC_ATTRIBUTES"}))) == []
    assert logged.seen_by(user(allow(ForAllValues_StringEquals={"dynamodb:LeadingKeys": ["b"]}))) == []
    change_table(logged.bench, is_pushed=False, ResourcePolicy=stored_policy(deny("dynamodb:Scan", THINGS)))
    assert logged.seen_by(user(allow())) == []


def test_request_log_of_a_recreated_table_hides_requests_to_the_old_table(logged: Logged) -> None:
    logged.send("GetItem", GET)
    logged.bench.catalog.tables[0].table_id += 1
    change_table(logged.bench)
    logged.send("GetItem", GET)
    assert (logged.seen_by(user(allow())), logged.seen_by(UNRESTRICTED)) == ([2], [1, 2])


def test_reading_a_logged_request_requires_access_to_the_kms_key_of_the_table(logged: Logged) -> None:
    bench = logged.bench
    logged.send("GetItem", GET)
    change_table(bench, key_arn=KMS_KEY)
    logged.send("GetItem", GET)
    assert (logged.seen_by(user(allow("dynamodb:*"))), logged.seen_by(user(allow()))) == ([], [1, 2])
    bench.catalog.tables[0].key_problem.code = "DisabledException"
    change_table(bench, is_pushed=False)
    assert logged.seen_by(UNRESTRICTED) == []
    del bench.catalog.tables[0]
    change_table(bench)
    assert 2 not in logged.seen_by(UNRESTRICTED)


def log_behind(peer: Peer, bench: Any) -> RequestLog:
    """A log in front of the peer's handler."""
    handler = Handler()
    log = RequestLog(handler.dispatch, handler, lambda: bench.copy.tables, bench.clock)
    peer.handler.dispatch = log.dispatch
    return log


def test_sdk_retry_and_caller_headers_are_logged_for_signed_and_unsigned_requests(
    store_bench: Any, tmp_path: Path
) -> None:
    headers = {"Amz-Sdk-Invocation-Id": "id-1", "amz-sdk-request": "ttl=20270101T000000Z; attempt=2; max=10"}
    caller = {"X-Trizone-Caller": "caf%C3%A9.py%3A3%20in%20f" + "x" * 600}
    plain, secure = Peer(keeps_heads=True), SignedPeer(tmp_path, keeps_heads=True)
    logs = [log_behind(peer, store_bench) for peer in (plain, secure)]
    # The first signed request takes the parser, and so does each one with a calling line.
    for given in (headers, headers, headers | caller, {}, {"x-trizone-caller": "trizone"}):
        plain.send(post(b"\namz-sdk-request: attempt=9", *(f"{name}: {value}" for name, value in given.items())))
        secure.send(signed(headers=GET_ITEM | given))
    line = "caf\xe9.py:3 in f".ljust(512, "x")
    for peer, log in zip((plain, secure), logs, strict=True):
        found = [(record.invocation_id, record.attempt, record.calling_line) for record in log.page().records]
        assert found == [("id-1", 2, ""), ("id-1", 2, ""), ("id-1", 2, line), ("", 1, "")]
        assert [status for status, _, _ in peer.responses()] == [200] * 5


def test_request_whose_connection_is_dropped_is_logged_once(store_bench: Any) -> None:
    def drop(_target: bytes, call: LoggedCall) -> None:
        call.drop()
        call.succeed(b"{}")

    peer, log = Peer(keeps_heads=True), RequestLog(drop, Handler(), lambda: store_bench.copy.tables, store_bench.clock)
    peer.handler.dispatch = log.dispatch
    peer.send(post(b"{}"))
    assert [record.outcome for record in log.page().records] == ["connection closed"]
    assert (peer.transport.aborted, peer.responses(), peer.server.counts.in_flight) == (True, [], 0)


SELECT = statement("SELECT * FROM things WHERE pk = 'a'")
LARGE_PUTS = [{"PutRequest": {"Item": {"pk": {"S": pk}, "v": {"S": "x" * 400_000}}}} for pk in "abc"]


@pytest.mark.parametrize(
    ("operation", "members"),
    [
        ("GetItem", GET),
        ("Scan", {"TableName": "arn:aws:dynamodb:local:000000000000:table/things"}),
        ("BatchGetItem", {"RequestItems": {"things": {"Keys": [KEY]}}}),
        ("BatchWriteItem", {"RequestItems": {"things": LARGE_PUTS}}),
        ("TransactGetItems", {"TransactItems": [{"Get": GET}]}),
        ("TransactWriteItems", {"TransactItems": [{"Delete": GET}]}),
        ("ExecuteStatement", SELECT),
        ("BatchExecuteStatement", {"Statements": [SELECT, SELECT]}),
        ("ExecuteTransaction", {"TransactStatements": [SELECT]}),
        ("DescribeTable", GET),
        ("UpdateTable", GET | {"DeletionProtectionEnabled": True}),
        ("DeleteTable", GET),
        ("DescribeTimeToLive", GET),
    ],
)
def test_request_sent_to_the_wrong_region_is_logged_with_the_right_region(
    logged: Logged, operation: str, members: Json
) -> None:
    entry = logged.send(operation, members, region="local", catalog_confirmed=True)
    assert f"(table things is in {REGION}, not in local)" in entry["text"]


def test_wrong_region_hint_is_not_logged_for_a_local_or_nonexistent_table(logged: Logged) -> None:
    for name in ("things", "absent"):
        assert logged.send("GetItem", GET | {"TableName": name}, catalog_confirmed=True)["hint"] == ""


def test_wrong_region_hint_in_the_log_is_hidden_from_unprivileged_users(logged: Logged) -> None:
    tables = {"things": LARGE_PUTS, "arn:aws:dynamodb:local:000000000000:table/others": LARGE_PUTS[:1]}
    call = RecordedCall("BatchWriteItem", {"RequestItems": tables})
    call.catalog_confirmed = True
    logged.log.dispatch(call.target, call)
    assert call.error == ("ResourceNotFoundException", "Requested resource not found")
    assert logged.read(UNRESTRICTED)["requests"][0]["hint"] == f"table others is in {REGION}, not in local"
    assert logged.seen_by(user(allow())) == []
