"""Faults for single requests, with the real router and nodes in virtual time."""

import asyncio

import orjson
import pytest
from scripted_cluster import ScriptedCluster
from table_builder import GlobalIndex, provisioned, table_definition

from access.accounts import user_principal
from access.callers import UNRESTRICTED, Caller
from access.policy import parse_policy
from dynamo.errors import DynamoError
from router.operations.call import ClientWrite
from router.operations.registry import target_of
from runtime.tasks import TaskOwner
from services.interception.calls import LoggedCall
from services.interception.holdback import Holdback
from services.interception.injector import RULES_MAX, Injector
from services.interception.rules import parse_rule
from services.jobs.client import AwaitedCall
from simulation.base.knobs import Encryption
from topology.base.tunables import HELD_MS, override_of
from topology.placement.nodes import layout_of
from topology.status.snapshot import Snapshot
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.simulation

ON_DEMAND, PROVISIONED = "on-demand", "provisioned"


class Router:
    """The router r2 with an injector. It is also the injector's probe."""

    def __init__(self, **knobs) -> None:
        self.database = ScriptedCluster(partitions=3, **knobs)
        self.database.start()
        self.database.settle()
        self._process = self.database.routers["r2"].process
        self.cluster = self._process.core.cluster
        self.holdback = Holdback(self.cluster, self, TaskOwner())
        self.injector = Injector(self.cluster, self._process.core.operations, self.holdback, TaskOwner())
        self._rules = 0
        self._create(ON_DEMAND, GlobalIndex("by-g", "g"))
        self._create(PROVISIONED, **provisioned(read=5, write=5))

    def _create(self, name, *indexes, **members):
        self.call("CreateTable", **table_definition(name, "p", *indexes, **members))
        self.database.poll_until(lambda: ("us-east-1", name) in self.cluster.copy.tables.active)

    async def snapshot(self):
        statuses = []
        for host in [machine.process.host for machine in self.database.machines.values() if machine.process]:
            host.hurry()
            status = data_pb2.NodeStatus(node_id=host.settings.node_id, catalog_version=host.catalog_version)
            status.layout.CopyFrom(layout_of(host.catalog or catalog_pb2.Catalog()))
            for number, replica in host.replicas.items():
                group = replica.group
                status.replicas.add(
                    partition=number,
                    commit_index=group.commit_index,
                    applied_index=group.applied_index,
                    index_backlog_records=replica.index_backlog if group.is_leader else 0,
                )
            statuses.append(status)
        return Snapshot(statuses)

    async def close(self):
        pass

    def run(self, work):
        task = self._process.loop.create_task(work)
        self.database.run_until(task.done)
        return task.result()

    def start(self, function, *arguments):
        """Call a function that needs the router's event loop."""

        async def call():
            function(*arguments)

        self.run(call())

    def add(self, kind, **members):
        self._rules += 1
        self.start(self.injector.add, str(self._rules), parse_rule({"kind": kind, **members}))
        return str(self._rules)

    async def send(self, operation, caller=UNRESTRICTED, client_write=None, **members):
        """Return the response or the error, and keep the call in `last`."""
        call = AwaitedCall(target_of(operation), orjson.dumps(members), "us-east-1")
        call.caller, call.client_write = caller, client_write
        self.last = LoggedCall(call, lambda *_: None)
        self.injector.dispatch(call.target, self.last)
        try:
            return orjson.loads(await call.response)
        except DynamoError as error:
            return error

    def call(self, operation, **members):
        return self.run(self.send(operation, **members))

    def put(self, name, value=1, table=ON_DEMAND):
        return self.call("PutItem", TableName=table, Item=item(name, value))

    def get(self, name, table=ON_DEMAND, **members):
        found = self.call("GetItem", TableName=table, Key=key(name), **members)
        return int(found["Item"]["v"]["N"]) if "Item" in found else None

    def stored(self, name, table=ON_DEMAND):
        """Read the item's value without going through the injector."""
        found = self.database.request("GetItem", TableName=table, Key=key(name), ConsistentRead=True)
        return int(found["Item"]["v"]["N"]) if "Item" in found else None

    def delay_replicas(self, delay_ms):
        tuning = catalog_pb2.Tuning(tunable=catalog_pb2.REPLICA_DELAY_MS, value=delay_ms)
        self.run(self.cluster.command(catalog_pb2.CatalogCommand(tune=tuning)))

    @property
    def replica_delay_ms(self):
        return override_of(self.cluster.copy.catalog, "replica_delay_ms")


def key(name):
    return {"p": {"S": name}}


def item(name, value=1):
    return key(name) | {"g": {"S": name.partition("/")[0]}, "v": {"N": str(value)}}


def by_index(name):
    condition = {"KeyConditionExpression": "g = :g", "ExpressionAttributeValues": {":g": {"S": name}}}
    return {"TableName": ON_DEMAND, "IndexName": "by-g", **condition}


def puts(*names, table=ON_DEMAND):
    return [{"Put": {"TableName": table, "Item": item(name)}} for name in names]


def values(page):
    return [int(found["v"]["N"]) for found in page["Items"]]


def reasons(error):
    return [reason["Code"] for reason in orjson.loads(error.members["CancellationReasons"])]


@pytest.fixture(scope="module")
def started():
    router = Router()
    yield router
    router.database.end()


@pytest.fixture
def router(started):
    yield started
    started.run(started.injector.clear())
    assert started.replica_delay_ms is None


def test_a_write_with_a_lost_response_commits_and_its_retry_is_logged(router):
    rule = router.add("lost-response", count=2, spare_retries=True)
    failing = router.call("DeleteItem", TableName=ON_DEMAND, Key=key("lost"), ConditionExpression="attribute_exists(p)")
    assert (failing.code, router.injector.injections(rule)) == ("ConditionalCheckFailedException", 0)
    add = {"UpdateExpression": "ADD v :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
    assert router.call("UpdateItem", TableName=ON_DEMAND, Key=key("lost"), **add).status == 500
    assert (router.last.fault, router.last.changed, router.stored("lost")) == ("lost-response", None, 1)
    assert router.call("UpdateItem", TableName=ON_DEMAND, Key=key("lost"), **add) == {}
    assert (router.last.fault, router.last.changed, router.stored("lost")) == ("", True, 2)
    assert (router.put("lost", 5).status, router.put("lost", 5), router.last.changed) == (500, {}, False)


def test_injected_conflict_does_not_fail_the_retry_of_an_applied_write(router):
    """After a conflict, the SDK concludes that nothing was written, and sends the write under a new id."""
    router.add("lost-response")
    router.add("conflict")
    add = {"UpdateExpression": "ADD v :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
    issued_at = router.cluster.clock.wall_ms() << 16
    first, second = (
        router.call("UpdateItem", client_write=write, TableName=ON_DEMAND, Key=key("named"), **add)
        for write in (ClientWrite(b"0123456789abcdef", issued_at, is_repeat) for is_repeat in (False, True))
    )
    assert (first.status, second, router.stored("named")) == (500, {}, 1)


def test_retry_of_a_committed_transaction_succeeds_despite_an_injected_conflict(router):
    router.add("lost-response")
    router.add("conflict")
    first, second = (
        router.call("TransactWriteItems", TransactItems=puts("once"), ClientRequestToken="t") for _ in "12"
    )
    assert (first.status, second, router.stored("once")) == (500, {}, 1)


def test_request_log_marks_a_repeated_identical_put_as_unchanged(router):
    rule = router.add("duplicate", table=ON_DEMAND, skip=1)
    tables = [PROVISIONED, ON_DEMAND, ON_DEMAND, ON_DEMAND]
    assert [router.injector.match_delivery(table, "0", "us-east-1") for table in tables] == [False, False, True, False]
    assert router.injector.injections(rule) == 1
    router.injector.redeliveries = 1
    try:
        assert [(router.put("twice"), router.last.changed)[1] for _ in range(2)] == [True, False]
    finally:
        router.injector.redeliveries = 0


def test_unprocessed_writes_are_not_applied_and_are_returned_unchanged(router):
    rule = router.add("unprocessed", entries=15)
    writes = [{"PutRequest": {"Item": item(f"batch {number}")}} for number in range(25)]
    invalid = [*writes[:24], {"PutRequest": {"Item": {"other": {"S": "x"}}}}]
    assert router.call("BatchWriteItem", RequestItems={PROVISIONED: invalid}).code == "ValidationException"
    assert (router.stored("batch 0", PROVISIONED), router.injector.injections(rule)) == (None, 0)
    unprocessed = router.call("BatchWriteItem", RequestItems={PROVISIONED: writes})["UnprocessedItems"]
    assert unprocessed == {PROVISIONED: writes[10:]}
    assert [router.stored(f"batch {number}", PROVISIONED) for number in (0, 9, 10, 24)] == [1, 1, None, None]
    assert router.call("BatchWriteItem", RequestItems=unprocessed) == {"UnprocessedItems": {}}


def test_injected_faults_make_batch_get_item_return_partial_or_reordered_results(router):
    router.call("TransactWriteItems", TransactItems=puts("a", "b", "c"))
    wanted = {"Keys": [key(name) for name in "abc"], "ConsistentRead": True, "ProjectionExpression": "p"}
    router.add("unprocessed", entries=99)
    router.add("reorder")
    assert router.call("BatchGetItem", RequestItems={ON_DEMAND: wanted}) == {
        "Responses": {ON_DEMAND: [key("a")]},
        "UnprocessedKeys": {ON_DEMAND: wanted | {"Keys": [key("b"), key("c")]}},
    }
    for order in ("cba", "abc"):
        found = router.call("BatchGetItem", RequestItems={ON_DEMAND: wanted})
        assert found["Responses"][ON_DEMAND] == [key(name) for name in order]


@pytest.mark.parametrize(
    ("operation", "members", "response_member", "request_member"),
    [
        ("Query", by_index("page") | {"Limit": 10}, "LastEvaluatedKey", "ExclusiveStartKey"),
        ("Scan", {"TableName": ON_DEMAND, "ConsistentRead": True}, "LastEvaluatedKey", "ExclusiveStartKey"),
        ("ExecuteStatement", {"Statement": f'SELECT * FROM "{ON_DEMAND}"'}, "NextToken", "NextToken"),
    ],
)
def test_pagination_returns_all_items_despite_an_injected_short_page(
    router, operation, members, response_member, request_member
):
    router.call("TransactWriteItems", TransactItems=puts("page/1", "page/2", "page/3"))
    router.database.run_for(0.2)
    all_items = router.call(operation, **members)["Items"]
    router.add("short-page")
    assert router.call(operation, **members | {"Limit": 0}).code == "ValidationException"
    first = router.call(operation, **members)
    assert (len(first["Items"]), router.last.fault) == (1, "short-page")
    rest = router.call(operation, **members | {request_member: first[response_member]})
    assert first["Items"] + rest["Items"] == all_items


def test_pagination_fault_ignores_an_item_attribute_named_next_token(router):
    router.call("PutItem", TableName=ON_DEMAND, Item=key("token") | {"NextToken": {"S": "x"}})
    rule = router.add("short-page")
    select = f"SELECT * FROM \"{ON_DEMAND}\" WHERE p = 'token'"
    assert len(router.call("ExecuteStatement", Statement=select, ConsistentRead=True)["Items"]) == 1
    assert router.injector.injections(rule) == 0


@pytest.mark.parametrize(
    ("rule", "table", "single", "transaction", "statement"),
    [
        ({"kind": "conflict"}, ON_DEMAND, "TransactionConflictException", "TransactionConflict", None),
        ({"kind": "throttle"}, ON_DEMAND, "ThrottlingException", "ThrottlingError", "ThrottlingError"),
        ({"kind": "throttle"}, PROVISIONED, *["ProvisionedThroughputExceeded" + end for end in ("Exception", "", "")]),
        ({"kind": "error", "error": "ServiceUnavailable"}, ON_DEMAND, "ServiceUnavailable", None, None),
    ],
)
def test_injected_error_prevents_the_write_but_does_not_mask_a_validation_error(
    router, rule, table, single, transaction, statement
):
    router.add(**rule, count=0)
    insert = {"Statement": f"INSERT INTO \"{table}\" VALUE {{'p': 'refused', 'v': 1}}"}
    assert router.put("refused", table=table).code == router.call("ExecuteStatement", **insert).code == single
    for operation, members in (
        ("TransactWriteItems", {"TransactItems": puts("refused", "refused too", table=table)}),
        ("ExecuteTransaction", {"TransactStatements": [insert, {"Statement": insert["Statement"].replace("d'", "'")}]}),
    ):
        error = router.call(operation, **members)
        assert reasons(error) == [transaction, "None"] if transaction else error.code == single
    if statement:
        assert router.call("BatchExecuteStatement", Statements=[insert])["Responses"][0]["Error"]["Code"] == statement
    assert router.stored("refused", table) is None
    assert (router.put("refused", table="missing").code, router.last.fault) == ("ResourceNotFoundException", "")
    assert (router.call("PutItem", TableName=table, Item={}).code, router.last.fault) == ("ValidationException", "")


@pytest.mark.parametrize("kind", ["unprocessed", "throttle", "error", "lost-response"])
def test_access_denied_error_takes_precedence_over_injected_faults(router, kind):
    statement = {"Effect": "Allow", "Action": "*", "Resource": f"arn:aws:dynamodb:*:*:table/{ON_DEMAND}"}
    alice = Caller(user_principal("alice", (parse_policy({"Statement": statement}, "identity", "own"),), {}))
    rule = router.add(kind)
    writes = {table: [{"PutRequest": {"Item": item("denied")}}] for table in (ON_DEMAND, PROVISIONED)}
    assert router.call("BatchWriteItem", caller=alice, RequestItems=writes).code == "AccessDeniedException"
    assert (router.stored("denied"), router.injector.injections(rule)) == (None, 0)


def test_faults_can_be_injected_into_index_queries_and_table_operations(router):
    router.add("throttle", index="by-g")
    (reason,) = orjson.loads(router.call("Query", **by_index("x")).members["throttlingReasons"])
    assert reason["reason"] == "IndexReadKeyRangeThroughputExceeded"
    assert reason["resource"].endswith(f"table/{ON_DEMAND}/index/by-g")
    router.add("error", operation="DeleteTable", error="AccessDeniedException")
    assert "dynamodb:DeleteTable on resource" in router.call("DeleteTable", TableName=ON_DEMAND).message
    router.add("throttle")
    assert router.call("DescribeTable", TableName=ON_DEMAND).code == "ThrottlingException"
    assert router.call("DescribeTable", TableName=ON_DEMAND)["Table"]["TableStatus"] == "ACTIVE"


def test_a_delayed_write_takes_effect_after_a_later_one(router):
    router.add("delay", delay_ms=100)

    async def both():
        await asyncio.gather(*(router.send("PutItem", TableName=ON_DEMAND, Item=item("late", n)) for n in (1, 2)))

    router.run(both())
    assert router.stored("late") == 1


def test_clearing_a_delay_rule_releases_the_delayed_write_immediately(router):
    router.add("delay", delay_ms=60_000)

    async def abandon():
        writing = asyncio.create_task(router.send("PutItem", TableName=ON_DEMAND, Item=item("abandoned")))
        await asyncio.wait([writing], timeout=0.1)
        assert not writing.done()
        await router.injector.clear()
        return await asyncio.wait_for(writing, 1)

    assert router.run(abandon()) == {}


@pytest.mark.parametrize("kind", ["stale-read", "index-lag"])
def test_stale_read_fault_returns_old_data_only_for_the_targeted_read(router, kind):
    names = [f"{kind}/{number}" for number in range(6)]
    scan = {"TableName": ON_DEMAND, "FilterExpression": "g = :g", "ExpressionAttributeValues": {":g": {"S": kind}}}
    reads = [("Scan", scan), ("Query", by_index(kind))]
    selected, other = reads if kind == "stale-read" else reversed(reads)

    def write(value):
        actions = [{"Put": {"TableName": ON_DEMAND, "Item": item(name, value)}} for name in names]
        assert router.call("TransactWriteItems", TransactItems=actions) == {}

    def read(request):
        return values(router.call(request[0], **request[1]))

    rule = router.add(kind, skip_writes=1, skip=1, count=2)
    write(1)
    write(2)
    assert read(selected) == read(other) == [2] * 6
    assert (read(selected), router.last.fault) == ([1] * 6, kind)
    assert (read(selected), router.replica_delay_ms) == ([2] * 6, None)
    write(3)
    assert [read(selected) for _ in range(2)] == [[2] * 6, [3] * 6]
    write(4)
    assert (router.replica_delay_ms, router.injector.injections(rule)) == (None, 2)


def test_configured_replica_lag_is_restored_when_a_stale_read_fault_ends(router):
    router.delay_replicas(0)
    router.add("stale-read", seconds=0.5)
    assert (router.put("held"), router.replica_delay_ms) == ({}, HELD_MS)
    router.database.run_for(0.8)
    assert (router.replica_delay_ms, router.injector.describe(), router.get("held")) == (0, [], 1)
    rule = router.add("stale-read")
    router.put("held", 2)
    router.delay_replicas(50)
    assert (router.put("held", 3), router.get("held"), router.last.fault) == ({}, 1, "")
    router.run(router.injector.remove(rule))
    assert router.replica_delay_ms == 50
    router.delay_replicas(None)


def test_persistent_stale_read_fault_stays_when_other_faults_are_cleared(router):
    router.add("stale-read", lasting=True)
    router.put("again")
    router.delay_replicas(None)
    router.run(router.injector.clear(keeps_lasting=True))
    assert (router.put("again", 2), router.get("again"), router.get("again")) == ({}, 1, 2)
    router.run(router.injector.clear())
    router.delay_replicas(HELD_MS)
    router.start(router.holdback.release_leftover)
    router.database.poll_until(lambda: router.replica_delay_ms is None)


def test_replica_delay_survives_the_removal_of_an_unrelated_fault_rule(router):
    router.delay_replicas(HELD_MS)
    router.run(router.injector.remove(router.add("reorder")))
    assert router.replica_delay_ms == HELD_MS
    router.run(router.injector.remove(router.add("stale-read")))
    assert router.replica_delay_ms is None


def test_finished_fault_rules_do_not_count_toward_the_rule_limit(router):
    first = router.add("delay", delay_ms=1)
    for _ in range(RULES_MAX - 1):
        router.add("reorder")

    async def add_another():
        with pytest.raises(ValueError, match="already has 100 rules"):
            router.injector.add("another", parse_rule({"kind": "reorder"}))

    router.run(add_another())
    router.get("any")
    router.add("reorder")
    assert router.injector.injections(first) == 1


def test_stale_read_fault_removed_during_an_outage_ends_once_quorum_returns(router):
    rule = router.add("stale-read")
    router.put("before")
    for node in ("n1", "n3"):
        router.database.machines[node].crash(power_loss=False, restart_after_s=0.5)
    router.run(router.injector.remove(rule))
    assert router.replica_delay_ms == HELD_MS
    router.database.poll_until(lambda: router.replica_delay_ms is None)
    router.database.settle()


def test_stale_read_fault_is_not_injected_while_a_majority_of_nodes_is_down(router):
    rule = router.add("stale-read")
    for node in ("n1", "n3"):
        router.database.machines[node].crash(power_loss=False, restart_after_s=6.0)
    router.database.run_for(1.0)
    assert router.put("alone").status >= 500
    assert (router.get("alone"), router.injector.injections(rule)) == (None, 0)
    router.database.run_for(3.0)
    router.database.settle()


def test_index_lag_fault_has_no_effect_while_the_table_is_being_encrypted():
    router = Router(encryption=Encryption.KEY_LATER)
    try:
        router.put("a", 1)
        # Encryption cannot finish while a node is down.
        router.database.machines["n3"].crash(power_loss=False, restart_after_s=1e6)
        router.database.run_for(5)
        router.call("UpdateTable", TableName=ON_DEMAND, SSESpecification={"Enabled": True, "SSEType": "KMS"})
        copy, name = router.cluster.copy, ("us-east-1", ON_DEMAND)
        router.database.poll_until(lambda: copy.tables.active[name].encryption == catalog_pb2.ENCRYPTION_PURGING)
        router.add("index-lag")
        router.put("a", 2)
        router.database.run_for(0.2)
        assert values(router.call("Query", **by_index("a"))) == [2]
        assert not router.last.fault
    finally:
        router.database.end()
