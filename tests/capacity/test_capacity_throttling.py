"""Throttling and counting of every kind of request, through two routers of a real cluster."""

import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest
from botocore.exceptions import ClientError
from dax_clients import dax_client
from in_process_cli import run_on
from refusals import refusal
from table_builder import GlobalIndex, LocalIndex, provisioned, table_definition, wait_active
from vector_requests import numbers, vector_index

from local.clients.throttling import Throttler
from local.data_dir.folder import ClusterFolder
from router.operations.large import is_large
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("router/capacity", "services/auto_scaling", "services/capacity", "services/cloudwatch"),
]

PROVISIONED = "ProvisionedThroughputExceededException"
THROTTLED = "ThrottlingException"
TIMEOUT_S = 30.0
# Two write units when packed, and four as numbers.
VECTOR = numbers(*["0.12345678901234567"] * 300)


class Table:
    """A table with a global index `by_g` and a local one `by_l`, unless it is plain."""

    def __init__(self, cluster, *, on_demand=False, plain=False, **members):
        self.cluster, self.name = cluster, f"t{uuid.uuid4().hex}"
        self.clients = [cluster.dynamodb(router=number) for number in range(len(cluster.router_names))]
        self.client = self.clients[0]
        units = {} if on_demand else provisioned(read=1, write=1)
        indexes = [] if plain else [GlobalIndex("by_g", "g", **units), LocalIndex("by_l", "pk, l")]
        searched = [element for index in members.get("VectorIndexes", ()) for element in index.get("SearchSchema", ())]
        attributes = ", ".join(element["AttributeName"] for element in searched)
        definition = table_definition(self.name, "pk, sk", *indexes, attributes=attributes, **units, **members)
        self.arn = self.client.create_table(**definition)["TableDescription"]["TableArn"]

    def throttle(self, state="on", **members):
        Throttler(ClusterFolder(self.cluster.data)).set(state, table=self.name, **members)

    def freeze(self, left, **members):
        self.throttle(left=left, frozen=True, **members)

    def put(self, name, router=0, **attributes):
        self.clients[router].put_item(TableName=self.name, Item=item(name, **attributes))

    def embed(self, name, tenant):
        self.client.put_item(TableName=self.name, Item=embedded(name, tenant))

    def search(self, tenant="", router=0, **members):
        if tenant:
            members |= {"SearchConditionExpression": "t = :t", "ExpressionAttributeValues": {":t": {"S": tenant}}}
        return self.clients[router].search_vectors(
            TableName=self.name, IndexName="near", SearchVector=VECTOR, TopK=9, **members
        )

    def names(self):
        self.throttle("off")
        return {found["pk"]["S"] for found in self.client.scan(TableName=self.name, ConsistentRead=True)["Items"]}

    def transact(self, *items, **members):
        actions = [{"Put": {"TableName": self.name, "Item": attributes}} for attributes in items]
        return self.client.transact_write_items(TransactItems=actions, **members)

    def metric(self, name, index="", **dimensions):
        dimensions |= {"TableName": self.name} | ({"GlobalSecondaryIndexName": index} if index else {})
        now = datetime.now(UTC)
        points = self.cluster.client("cloudwatch").get_metric_statistics(
            Namespace="AWS/DynamoDB",
            MetricName=name,
            Dimensions=[{"Name": key, "Value": value} for key, value in dimensions.items()],
            StartTime=now - timedelta(minutes=10),
            EndTime=now + timedelta(minutes=2),
            Period=60,
            Statistics=["Sum"],
        )["Datapoints"]
        return sum(point["Sum"] for point in points)


def item(name, **attributes):
    return {key: {"S": value} for key, value in {"pk": str(name), "sk": "s", **attributes}.items()}


def embedded(name, tenant):
    return item(name, t=tenant) | {"v": {"L": VECTOR}}


def with_vectors(hashed="t"):
    index = vector_index("near", hashed=hashed, Dimensions=len(VECTOR))
    return {"on_demand": True, "plain": True, "VectorIndexes": [index]}


def vector_writes(name):
    """One write of every kind. Each changes an entry of the tenant `hot`, if the item `a` belongs to it."""
    move = {"UpdateExpression": "SET t = :t", "ExpressionAttributeValues": {":t": {"S": "moved"}}}
    return [
        ("put_item", {"TableName": name, "Item": embedded("b", "hot")}),
        ("batch_write_item", {"RequestItems": {name: [{"PutRequest": {"Item": embedded("c", "hot")}}]}}),
        ("transact_write_items", {"TransactItems": [{"Put": {"TableName": name, "Item": embedded("d", "hot")}}]}),
        ("execute_statement", {"Statement": f"UPDATE {name} SET x = 1 WHERE pk = 'a' AND sk = 's'"}),
        ("update_item", {"TableName": name, "Key": item("a"), **move}),
        ("delete_item", {"TableName": name, "Key": item("a")}),
    ]


def outcome(call, *arguments, **members):
    try:
        call(*arguments, **members)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return "ok"


def cancellations(rejected):
    return [reason["Code"] for reason in rejected.error.response["CancellationReasons"]]


@pytest.fixture
def make_table(shared_cluster):
    made = []

    def make(cluster=shared_cluster, **options):
        made.append(Table(cluster, **options))
        return made[-1]

    yield make
    for table in made:
        with suppress(ClientError):
            table.client.delete_table(TableName=table.name)


@pytest.mark.fast
def test_two_routers_together_admit_exactly_the_remaining_write_capacity(make_table):
    table = make_table(plain=True)
    table.freeze(left=10)
    with ThreadPoolExecutor(8) as pool:
        outcomes = list(pool.map(lambda number: outcome(table.put, number, number % 2), range(40)))
    assert Counter(outcomes) == {"ok": 10, PROVISIONED: 30}
    reasons = refusal(table.put, "late").error.response["ThrottlingReasons"]
    assert reasons == [{"reason": "TableWriteProvisionedThroughputExceeded", "resource": table.arn}]
    assert table.names() == {str(number) for number, code in enumerate(outcomes) if code == "ok"}


def requests_of(name):
    """One request of every kind that consumes capacity, by its operation."""
    key, by_key = item("a"), {"KeyConditionExpression": "pk = :k", "ExpressionAttributeValues": {":k": {"S": "a"}}}
    large = item("a", g="g", l="l", v="x" * 9000)
    update = {"Key": key, "UpdateExpression": "SET g = :v", "ExpressionAttributeValues": {":v": {"S": "moved"}}}
    single = [
        ("put_item", {"Item": large}),
        ("update_item", update),
        ("get_item", {"Key": key}),
        ("get_item", {"Key": item("missing"), "ConsistentRead": True}),
        ("query", by_key),
        ("query", by_key | {"IndexName": "by_l", "ConsistentRead": True}),
        ("scan", {"ConsistentRead": True}),
        ("delete_item", {"Key": key}),
    ]
    puts = [{"PutRequest": {"Item": item(number, g="g", v="x" * 1500)}} for number in range(8)]
    return [
        *((operation, {"TableName": name, **request}) for operation, request in single),
        ("batch_write_item", {"RequestItems": {name: puts}}),
        ("batch_get_item", {"RequestItems": {name: {"Keys": [item(1), item(2), item("missing")]}}}),
        ("transact_write_items", {"TransactItems": [{"Put": {"TableName": name, "Item": large}}]}),
        ("transact_get_items", {"TransactItems": [{"Get": {"TableName": name, "Key": key}}]}),
        ("execute_statement", {"Statement": f"SELECT * FROM {name} WHERE pk = 'a'"}),
        ("execute_statement", {"Statement": f"DELETE FROM {name} WHERE pk = 'a' AND sk = 's'"}),
    ]


@pytest.mark.parametrize("plain", [False, True])
def test_consumption_metrics_match_the_consumed_capacity_of_responses(make_table, plain):
    reporting, unreported, reported = make_table(plain=plain), make_table(plain=plain), Counter()
    for (operation, request), (_, again) in zip(requests_of(reporting.name), requests_of(unreported.name), strict=True):
        if plain and "IndexName" in request:
            continue
        getattr(unreported.client, operation)(**again)
        consumed = getattr(reporting.client, operation)(**request, ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"]
        (consumed,) = consumed if isinstance(consumed, list) else [consumed]
        is_read = any(verb in operation + request.get("Statement", "") for verb in ("get", "query", "scan", "SELECT"))
        of_index = consumed.get("GlobalSecondaryIndexes", {}).get("by_g", {}).get("CapacityUnits", 0)
        reported["Read" if is_read else "Write", ""] += consumed["CapacityUnits"] - of_index
        reported["Write", "by_g"] += of_index
    assert reported["Write", ""] > 50
    for (kind, index), units in reported.items():
        assert unreported.metric(f"Consumed{kind}CapacityUnits", index) == units, (kind, index)


@pytest.mark.parametrize("on_demand", [False, True])
def test_every_kind_of_request_is_throttled_when_no_capacity_is_left(make_table, on_demand):
    table = make_table(on_demand=on_demand)
    table.freeze(left=0)
    for operation, request in requests_of(table.name):
        rejected = refusal(getattr(table.client, operation), **request)
        if operation.startswith("transact"):
            assert cancellations(rejected) == ["ThrottlingError" if on_demand else "ProvisionedThroughputExceeded"]
        else:
            assert rejected.code == (THROTTLED if on_demand else PROVISIONED)
            (reason,) = rejected.error.response["throttlingReasons" if on_demand else "ThrottlingReasons"]
            assert reason["resource"] == table.arn
    statements = [{"Statement": f"INSERT INTO {table.name} VALUE {{'pk': 'p', 'sk': 's'}}"}]
    (response,) = table.client.batch_execute_statement(Statements=statements)["Responses"]
    assert response["Error"]["Code"] == ("ThrottlingError" if on_demand else "ProvisionedThroughputExceeded")
    assert table.metric("ThrottledRequests", Operation="BatchWriteItem") == 1
    assert table.metric("WriteThrottleEvents") == 3 + 8 + 1 + 1 + 1
    assert table.metric("ConsumedWriteCapacityUnits") == 0
    assert table.names() == set()


def test_batches_return_what_is_throttled_as_unprocessed(make_table):
    table = make_table(plain=True)
    table.freeze(left=3)
    puts = [{"PutRequest": {"Item": item(number)}} for number in range(10)]
    assert table.client.batch_write_item(RequestItems={table.name: puts})["UnprocessedItems"] == {table.name: puts[3:]}
    keys = [item(number) for number in range(10)]
    response = table.clients[1].batch_get_item(RequestItems={table.name: {"Keys": keys}})
    assert response["UnprocessedKeys"] == {table.name: {"Keys": keys[6:]}}
    assert table.names() == {"0", "1", "2"}


def test_large_batch_parsed_in_a_worker_thread_is_still_throttled(make_table):
    table = make_table(plain=True)
    table.freeze(left=20)
    # Each item takes 8 units.
    puts = [{"PutRequest": {"Item": item(number) | {"v": {"L": [{"S": "x"}] * 4000}}}} for number in range(6)]
    assert table.client.batch_write_item(RequestItems={table.name: puts})["UnprocessedItems"] == {table.name: puts[2:]}
    assert outcome(table.client.batch_write_item, RequestItems={table.name: puts}) == PROVISIONED
    assert table.names() == {"0", "1"}


def test_throttled_select_of_several_keys_returns_the_items_read_so_far(make_table):
    table = make_table(plain=True)
    for name in "abc":
        table.put(name)
    select = {"Statement": f"SELECT * FROM {table.name} WHERE pk IN ['a', 'b', 'c']", "ConsistentRead": True}
    table.freeze(left=2)
    first = table.client.execute_statement(**select)
    assert outcome(table.client.execute_statement, **select, NextToken=first["NextToken"]) == PROVISIONED
    table.freeze(left=2)
    second = table.client.execute_statement(**select, NextToken=first["NextToken"])
    assert sorted(found["pk"]["S"] for found in first["Items"] + second["Items"]) == ["a", "b", "c"]


def test_throttled_or_replayed_transaction_consumes_no_write_capacity(make_table):
    table = make_table(plain=True)
    table.freeze(left=5)
    rejected = refusal(table.transact, item(1), item(2), item(3))
    assert cancellations(rejected) == ["None", "None", "ProvisionedThroughputExceeded"]
    table.transact(item(4), item(5), ClientRequestToken=table.name)
    table.put(6)
    assert outcome(table.put, 7) == PROVISIONED
    table.transact(item(4), item(5), ClientRequestToken=table.name)
    assert table.names() == {"4", "5", "6"}


def test_overwrite_is_charged_for_the_larger_item_and_a_failed_put_is_charged_too(make_table):
    table = make_table(plain=True)
    table.put("large", v="x" * 5000)
    table.freeze(left=7)
    table.put("large")
    unmet = {"TableName": table.name, "Item": item("new"), "ConditionExpression": "attribute_exists(pk)"}
    assert outcome(table.client.put_item, **unmet) == "ConditionalCheckFailedException"
    assert [outcome(table.put, number) for number in range(2)] == ["ok", PROVISIONED]


def test_an_exhausted_global_index_throttles_only_the_writes_that_change_it(make_table):
    table = make_table()
    table.freeze(left=2, index="by_g")
    assert [outcome(table.put, number, g="g") for number in range(3)] == ["ok", "ok", PROVISIONED]
    rejected = refusal(table.client.delete_item, TableName=table.name, Key=item(0))
    reason = {"reason": "IndexWriteProvisionedThroughputExceeded", "resource": f"{table.arn}/index/by_g"}
    assert rejected.error.response["ThrottlingReasons"] == [reason]
    assert "global secondary indexes" in rejected.message
    table.put("outside", router=1)
    table.put(1, g="g")
    rejected = refusal(table.transact, item("first"), item("second", g="g"))
    assert cancellations(rejected) == ["None", "ProvisionedThroughputExceeded"]
    scans = [outcome(table.client.scan, TableName=table.name, IndexName="by_g") for _ in range(5)]
    assert scans == ["ok"] * 4 + [PROVISIONED]
    assert table.metric("WriteThrottleEvents", "by_g") == 3
    assert table.names() == {"0", "1", "outside"}


@pytest.mark.parametrize("resource", ["Table", "Index"])
def test_one_hot_key_is_throttled_although_the_table_has_capacity(make_table, resource):
    table = make_table(on_demand=True, WarmThroughput={"WriteUnitsPerSecond": 40_000})
    table.throttle()
    names, value = iter(range(10**9)), "x" * 390_000

    def write(_number):
        attributes = {"g": "hot"} if resource == "Index" else {}
        try:
            table.put(next(names) if attributes else "hot", v=value, **attributes)
        except ClientError as error:
            return [reason["reason"] for reason in error.response["throttlingReasons"]]
        return []

    with ThreadPoolExecutor(3) as pool:
        reasons = wait_until(lambda: max(pool.map(write, range(3))), what="a throttled write", timeout_s=TIMEOUT_S)
    assert reasons == [f"{resource}WriteKeyRangeThroughputExceeded"]


def test_ttl_deletes_and_replicated_writes_are_not_throttled(make_table):
    table = make_table(on_demand=True, plain=True)
    name, west = table.name, table.cluster.dynamodb(region="us-west-2")
    table.client.update_time_to_live(TableName=name, TimeToLiveSpecification={"Enabled": True, "AttributeName": "at"})
    table.client.update_table(TableName=name, ReplicaUpdates=[{"Create": {"RegionName": "us-west-2"}}])
    wait_for("ok", west.get_item, TableName=name, Key=item(0))
    # One large write leaves too little for any other, while the reads keep their units.
    table.freeze(left=399)
    table.put("large", v="x" * (398 * 1024))
    assert outcome(table.put, "refused") == "ThrottlingException"

    def stored(key):
        return "Item" in table.client.get_item(TableName=name, Key=item(key), ProjectionExpression="pk")

    expired = {"at": {"N": str(int(datetime.now(UTC).timestamp()) - 9)}}
    west.put_item(TableName=name, Item=item("replicated") | expired)
    wait_until(lambda: stored("replicated"), what="the replicated item", timeout_s=TIMEOUT_S)
    assert table.cluster.command("ttl", "sweep").returncode == 0
    wait_until(lambda: not stored("replicated"), what="its expiry", timeout_s=TIMEOUT_S)
    west.delete_table(TableName=name)


def test_throttled_nonempty_table_cannot_become_a_strongly_consistent_global_table(make_table):
    table = make_table(on_demand=True, plain=True)
    table.put("present")
    table.freeze(left=0)
    replicas = [{"Create": {"RegionName": region}} for region in ("us-east-2", "us-west-2")]
    strong = {"TableName": table.name, "ReplicaUpdates": replicas, "MultiRegionConsistency": "STRONG"}
    assert outcome(table.client.update_table, **strong) == "ValidationException"


def test_dax_forwards_throttling_errors_and_serves_cache_hits_when_no_capacity_is_left(make_table, dax_cluster):
    table = make_table(dax_cluster, plain=True)
    table.freeze(left=1)
    with dax_client(dax_cluster, node=dax_cluster.dax_leader()) as dax:
        dax.put_item(TableName=table.name, Item=item("cached"))
        assert outcome(dax.put_item, TableName=table.name, Item=item("cached", v="new")) == PROVISIONED
        puts = {table.name: [{"PutRequest": {"Item": item("batch")}}]}
        assert outcome(dax.batch_write_item, RequestItems=puts) == PROVISIONED
        assert [outcome(dax.get_item, TableName=table.name, Key=item(n)) for n in range(2)] == ["ok", PROVISIONED]
        assert dax.get_item(TableName=table.name, Key=item("cached"))["Item"] == item("cached")


def test_vector_metrics_match_the_consumed_capacity_of_responses(make_table):
    reporting, unreported, units, size = make_table(**with_vectors()), make_table(**with_vectors()), 0, 0
    writes = [
        [("put_item", {"TableName": table.name, "Item": embedded("a", "hot")}), *vector_writes(table.name)]
        for table in (reporting, unreported)
    ]
    for (operation, request), (_, again) in zip(*writes, strict=True):
        getattr(unreported.client, operation)(**again)
        consumed = getattr(reporting.client, operation)(**request, ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"]
        (consumed,) = consumed if isinstance(consumed, list) else [consumed]
        units += consumed["CapacityUnits"]
        size += consumed["VectorIndexes"]["near"]["VectorWriteRequestBytes"]
    assert unreported.metric("ConsumedWriteCapacityUnits") == units == 16
    assert unreported.metric("VectorWriteRequestBytes", VectorIndexName="near") == size
    searched = unreported.search("hot", ReturnConsumedCapacity="TOTAL")["ConsumedCapacity"]["VectorSearchRequestBytes"]
    assert unreported.metric("VectorSearchRequestBytes", VectorIndexName="near") == searched
    assert unreported.metric("ConsumedReadCapacityUnits") == unreported.metric("VectorSearchRequestBytes") == 0
    dimensions = [{"Name": "TableName", "Value": unreported.name}, {"Name": "VectorIndexName", "Value": "near"}]
    listed = unreported.cluster.client("cloudwatch").list_metrics(Dimensions=dimensions)["Metrics"]
    assert [metric["Dimensions"] for metric in listed] == [dimensions] * 2


def test_vector_writes_consume_table_capacity_but_vector_searches_do_not(make_table):
    table = make_table(**with_vectors())
    table.freeze(left=6)
    table.transact(embedded("a", "hot"))
    assert [outcome(table.embed, name, "hot") for name in "bc"] == ["ok", THROTTLED]
    table.freeze(left=0)
    table.search("hot")


def test_capacity_management_operations_are_refused_for_a_vector_index(make_table):
    table = make_table(**with_vectors())
    insights = refusal(
        table.client.update_contributor_insights,
        TableName=table.name,
        IndexName="near",
        ContributorInsightsAction="ENABLE",
    )
    scaling = refusal(
        table.cluster.client("application-autoscaling").register_scalable_target,
        ServiceNamespace="dynamodb",
        ResourceId=f"table/{table.name}/index/near",
        ScalableDimension="dynamodb:index:ReadCapacityUnits",
    )
    assert all("vector index" in rejected.message for rejected in (insights, scaling))
    assert "near is a vector index" in refusal(run_on, table.cluster, "keys", table.name, "--index", "near").message
    assert "near is a vector index" in refusal(table.freeze, left=1, index="near").message


def test_vector_index_is_updated_by_dax_writes_but_cannot_be_read_through_dax(make_table, dax_cluster):
    table = make_table(dax_cluster, **with_vectors())
    by_tenant = {"KeyConditionExpression": "t = :t", "ExpressionAttributeValues": {":t": {"S": "hot"}}}
    with dax_client(dax_cluster, node=dax_cluster.dax_leader()) as dax:
        dax.put_item(TableName=table.name, Item=embedded("a", "hot"))
        for operation, request in vector_writes(table.name):
            if operation != "execute_statement":
                assert getattr(dax, operation)(**request, ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"]
        assert outcome(dax.put_item, TableName=table.name, Item=item("e", v="text")) == "ValidationException"
        for name, read, members in (("Query", dax.query, by_tenant), ("Scan", dax.scan, {})):
            rejected = refusal(read, TableName=table.name, IndexName="near", **members)
            assert f"{name} operation not supported" in rejected.message
    wait_until(
        lambda: {result["Item"]["pk"]["S"] for result in table.search("hot")["SearchResults"]} == set("bcd"),
        what="the entries",
        timeout_s=TIMEOUT_S,
    )


@pytest.fixture(scope="module")
def throttled_cluster(make_cluster):
    # One request exhausts a HASH value for more than a minute, and a search can examine only one vector.
    capacity = {"throttling": True, "vector_search_bytes": 10, "vector_write_bytes": 10}
    overrides = {"partitions": {"count": 1}, "capacity": capacity, "vectors": {"search_bytes_max": 2000}}
    return make_cluster(routers=2, overrides=overrides)


def wait_for(code, call, *arguments, **members):
    wait_until(lambda: outcome(call, *arguments, **members) == code, what=code, timeout_s=TIMEOUT_S)


@pytest.mark.parametrize("hashed", ["t", ""])
def test_writes_to_a_hot_vector_index_partition_are_throttled(make_table, throttled_cluster, hashed):
    table = make_table(throttled_cluster, **with_vectors(hashed))
    table.embed("a", "hot")
    wait_for(THROTTLED, lambda: table.embed(uuid.uuid4(), "hot"))
    for operation, request in vector_writes(table.name):
        rejected = refusal(getattr(table.client, operation), **request)
        if operation.startswith("transact"):
            assert cancellations(rejected) == ["ThrottlingError"]
        else:
            reason = {"reason": "IndexWriteKeyRangeThroughputExceeded", "resource": f"{table.arn}/index/near"}
            assert rejected.error.response["throttlingReasons"] == [reason]
            assert "vector index" in rejected.message
    table.put("without a vector", t="hot")
    assert outcome(table.embed, "other", "cold") == ("ok" if hashed else THROTTLED)
    stored = table.client.get_item(TableName=table.name, Key=item("a"), ConsistentRead=True)["Item"]
    assert stored == embedded("a", "hot")
    assert not table.names() & set("bcd")
    table.embed("while throttling is off", "hot")


def test_changing_a_vector_partition_key_charges_both_the_old_and_new_key(make_table, throttled_cluster):
    table = make_table(throttled_cluster, **with_vectors())
    table.throttle("off")
    table.embed("a", "old")
    table.throttle()
    table.embed("a", "new")
    # Charges reach the buckets in order.
    wait_for(THROTTLED, lambda: table.embed(uuid.uuid4(), "later"))
    assert [outcome(table.embed, "b", tenant) for tenant in ("old", "new")] == [THROTTLED] * 2


@pytest.mark.parametrize("hashed", ["t", ""])
def test_vector_search_is_throttled_on_every_router_once_its_limit_is_exceeded(make_table, throttled_cluster, hashed):
    table, tenant = make_table(throttled_cluster, **with_vectors(hashed)), hashed and "hot"
    table.throttle("off")
    table.transact(embedded("a", "hot"), embedded("b", "hot"))
    wait_for("ValidationException", table.search, tenant)
    table.throttle()
    # While the router has cached the refusal, a search reads nothing and is not charged.
    wait_for(THROTTLED, table.search, tenant)
    (reason,) = refusal(table.search, tenant, router=1).error.response["throttlingReasons"]
    assert reason == {"reason": "IndexReadKeyRangeThroughputExceeded", "resource": f"{table.arn}/index/near"}
    assert table.metric("ThrottledRequests", Operation="SearchVectors") >= 1
    if hashed:
        assert [outcome(table.search, "cold") for _ in range(2)] == ["ok", THROTTLED]
        names = {f"#{name}": name + "," * 50_000 for name in "abc"}
        assert is_large(str(names).encode()), "the request is parsed in a thread"
        long = {"ProjectionExpression": ",".join(names), "ExpressionAttributeNames": names}
        assert [outcome(table.search, "other", **long) for _ in range(2)] == ["ok", THROTTLED]


def test_restore_is_not_throttled_by_the_provisioned_capacity(make_table, throttled_cluster):
    table = make_table(throttled_cluster)
    client, restored = table.client, f"{table.name}-restored"
    table.throttle("off")
    for number in range(10):
        table.put(number, g="g", v="x" * 300_000)
    arn = client.create_backup(TableName=table.name, BackupName="large")["BackupDetails"]["BackupArn"]

    def backup_status():
        return client.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"]

    wait_until(lambda: backup_status() == "AVAILABLE", what="the backup", timeout_s=TIMEOUT_S)
    client.restore_table_from_backup(TargetTableName=restored, BackupArn=arn)
    wait_active(client, restored)
    # At one unit per second, its 3,000 units would have taken most of an hour. The first read overdraws the bucket.
    assert client.scan(TableName=restored, Select="COUNT", ConsistentRead=True)["Count"] == 4
    assert outcome(client.scan, TableName=restored) == PROVISIONED


def test_remaining_capacity_survives_the_loss_of_a_partition_leader_and_a_router(make_table, throttled_cluster):
    """This test leaves processes of the cluster down, so it must run last."""
    cluster = throttled_cluster
    table = make_table(cluster, plain=True)
    table.freeze(left=6)
    for number in range(3):
        table.put(number, router=1)
    leader = cluster.leader(1)
    cluster.kill(leader)
    cluster.kill("r2")
    wait_for("ok", table.client.get_item, TableName=table.name, Key=item(0))
    assert [outcome(table.put, number) for number in range(3, 8)] == ["ok"] * 3 + [PROVISIONED] * 2
