"""The trizone_cluster fixture as a user's tests use it: on one shared cluster, and without sleeping."""

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import boto3
import psutil
import pytest
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError, EndpointConnectionError
from plugin_helpers import ORDERS, add_replica, as_a_test, count_of, increment, options, order, trizone
from pytest_trizone.control import Control
from pytest_trizone.shared import SharedCluster
from refusals import refusal
from table_builder import provisioned, table_definition
from vector_requests import numbers

from local.clients.request_faults import RequestFaults
from local.data_dir.folder import ClusterFolder
from trizone_server.testing import Cluster, TrizoneError

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("plugins/pytest", "local/control", "local/data_dir", "local/reset", "local/temporary"),
]

NO_RETRIES = Config(retries={"total_max_attempts": 1})


@pytest.fixture(scope="module")
def shared() -> Iterator[SharedCluster]:
    with closing(SharedCluster(options())) as cluster:
        yield cluster


@pytest.fixture
def trizone_cluster(shared: SharedCluster) -> Iterator[Cluster]:
    """Overrides the plugin's fixture, which would keep its cluster until the end of the session."""
    with as_a_test(shared) as cluster:
        yield cluster


@pytest.fixture
def orders(trizone_cluster: Cluster) -> Any:
    return trizone_cluster.resource.create_table(**ORDERS)


@pytest.fixture
def closed_port() -> Iterator[str]:
    """The URL of a loopback port that is reserved, but refuses connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"


def pid_of(cluster: Cluster, name: str) -> int:
    return json.loads((cluster.data_directory / "run" / f"{name}.pid").read_text())["pid"]


def assert_healthy(cluster: Cluster) -> None:
    status = json.loads(trizone("status", "--json"))
    assert status["healthy"]
    assert [(node["up"], node["faults"]) for node in status["nodes"]] == [(True, [])] * 3
    assert cluster.client.list_tables()["TableNames"] == []


def admitted_writes(cluster: Cluster) -> int:
    """How many of five writes succeed."""
    client = cluster.client_for(config=NO_RETRIES)
    for count in range(5):
        try:
            client.put_item(TableName="orders", Item={"id": {"S": str(count)}})
        except client.exceptions.ThrottlingException:
            return count
    return 5


def test_nested_throttle_blocks_work_and_are_undone_after_the_test(shared: SharedCluster) -> None:
    with as_a_test(shared) as cluster:
        cluster.client.create_table(**ORDERS)
        with pytest.raises(TrizoneError, match="frozen requires left"):
            cluster.throttle("orders", frozen=True)
        with pytest.raises(TrizoneError, match='did you mean "orders"'):
            cluster.throttle("order")
        with cluster.throttle("orders", left=2, frozen=True):
            with cluster.throttle():
                assert admitted_writes(cluster) == 2
            assert admitted_writes(cluster) == 0
            with cluster.throttle("orders", left=3, frozen=True):
                assert admitted_writes(cluster) == 3
        assert admitted_writes(cluster) == 5
        with cluster.throttle("orders"):
            cluster.client.delete_table(TableName="orders")
        cluster.throttle()
        assert json.loads(trizone("status", "--json"))["throttling"] == {"on": True, "exceptions": 0}
    with as_a_test(shared):
        assert json.loads(trizone("throttle", "--json")) == {"on": False, "tables": []}


@pytest.mark.fast
def test_stale_reads_fault_hides_only_writes_made_after_it_starts(trizone_cluster: Cluster, orders: Any) -> None:
    for before in (1, 3):
        increment(orders)
        with trizone_cluster.stale_reads():
            increment(orders)
            assert [count_of(orders) for _ in range(5)] == [before] * 5
            assert count_of(orders, consistent=True) == before + 1
        assert count_of(orders) == before + 1


def test_delay_indexes_hides_new_writes_from_the_index_until_the_fault_ends(
    trizone_cluster: Cluster, orders: Any
) -> None:
    orders.put_item(Item=order("early"))
    with trizone_cluster.delay_indexes():
        orders.put_item(Item=order("late"))
        trizone_cluster.settle()
        assert [item["id"] for item in orders.scan(IndexName="by_owner")["Items"]] == ["early"]
    assert orders.scan(IndexName="by_owner")["Count"] == 2


def test_delayed_stream_returns_its_records_after_the_fault_ends(trizone_cluster: Cluster, orders: Any) -> None:
    streams, arn = trizone_cluster.streams, orders.latest_stream_arn
    (shard,) = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
    start = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
    with trizone_cluster.delay_streams():
        increment(orders)
        page = streams.get_records(ShardIterator=start["ShardIterator"])
        assert page["Records"] == []
    assert len(streams.get_records(ShardIterator=page["NextShardIterator"])["Records"]) == 1


def test_expire_items_deletes_expired_items_immediately(trizone_cluster: Cluster, orders: Any) -> None:
    ttl = {"Enabled": True, "AttributeName": "expires"}
    trizone_cluster.client.update_time_to_live(TableName="orders", TimeToLiveSpecification=ttl)
    now = int(orders.creation_date_time.timestamp())
    orders.put_item(Item=order("old") | {"expires": now - 60})
    orders.put_item(Item=order("new") | {"expires": now + 3600})
    assert trizone_cluster.expire_items() == 1
    assert [item["id"] for item in orders.scan()["Items"]] == ["new"]


@pytest.mark.fast
def test_killing_the_leader_causes_a_failover(trizone_cluster: Cluster, orders: Any) -> None:
    leader = trizone_cluster.leader()
    process = psutil.Process(pid_of(trizone_cluster, leader))
    with trizone_cluster.kill_leader() as fault:
        assert fault.target == leader
        assert not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
        assert trizone_cluster.leader() != leader
        increment(orders)
    assert trizone_cluster.leader() == leader
    assert count_of(orders) == 1


def test_faults_can_be_healed_in_any_order_even_without_a_quorum(trizone_cluster: Cluster, orders: Any) -> None:
    stale = trizone_cluster.stale_reads()
    increment(orders)
    trizone_cluster.kill("n2")
    trizone_cluster.cut_zone("az-c")
    with pytest.raises(TrizoneError, match="cannot delay the indexes: a majority of the nodes is down or cut off"):
        trizone_cluster.delay_indexes()
    stale.heal()
    trizone_cluster.restart("n2")
    increment(orders)
    trizone_cluster.settle()
    assert count_of(orders) == 2


def active_faults() -> list[str]:
    return [fault["node"] for fault in json.loads(trizone("fault", "list", "--json"))]


def test_overlapping_chaos_faults_can_be_healed_in_any_order(trizone_cluster: Cluster, orders: Any) -> None:
    leader = trizone_cluster.leader()
    first, second = (trizone_cluster.fault("slow-disk", victim=leader, ms=5) for _ in range(2))
    with trizone_cluster.fault("pause", victim=leader):
        assert trizone_cluster.leader() != leader
        first.heal()
    assert active_faults() == [leader]
    second.heal()
    assert active_faults() == []
    with trizone_cluster.fault("request", kind="lost-response", operation="UpdateItem", region=["us-east-1", "other"]):
        increment(orders)
    assert count_of(orders, consistent=True) == 2


def test_chaos_fault_ends_after_its_duration(trizone_cluster: Cluster, orders: Any) -> None:
    trizone_cluster.fault("isolate", victim="r1", seconds=0.3)
    increment(orders)
    trizone_cluster.settle()
    assert active_faults() == []


def test_cluster_is_repaired_after_a_test_leaves_chaos_faults_active(shared: SharedCluster) -> None:
    with as_a_test(shared) as first:
        first.fault("fail-sync", victim="n2")
        first.fault("pause", victim="n3")
    with as_a_test(shared) as second:
        assert second.data_directory == first.data_directory
        assert_healthy(second)
        second.fault("clock", victim="n1", offset_ms=86_400_000).heal()
    with as_a_test(shared) as third:
        assert third.data_directory != first.data_directory


def test_clients_keep_working_when_the_zone_of_the_leader_is_cut_off(trizone_cluster: Cluster, orders: Any) -> None:
    leader = trizone_cluster.leader()
    with trizone_cluster.cut_zone(trizone_cluster.zones[trizone_cluster.nodes.index(leader)]):
        assert trizone_cluster.leader() != leader
        increment(orders)
    assert count_of(orders) == 1


def test_failover_after_a_write_makes_the_boto3_retry_apply_it_twice(trizone_cluster: Cluster, orders: Any) -> None:
    leader = trizone_cluster.leader()
    with trizone_cluster.failover_after_write() as fault:
        assert count_of(orders, consistent=True) == 0
        assert refusal(orders.update_item, Key={"id": "a"}, UpdateExpression="nonsense").code == "ValidationException"
        assert increment(orders)["ResponseMetadata"]["RetryAttempts"] >= 1
        assert fault.target == leader != trizone_cluster.leader()
        assert count_of(orders, consistent=True) == 2
        increment(orders)
    assert count_of(orders) == 3


def test_isolated_region_serves_its_clients_and_catches_up_after_reconnecting(
    trizone_cluster: Cluster, orders: Any
) -> None:
    west = add_replica(trizone_cluster, "us-west-2")
    increment(orders)
    with trizone_cluster.cut_region("us-west-2"):
        increment(orders)
        west.put_item(Item=order("b"))
        trizone_cluster.settle()
        assert (count_of(west), orders.scan()["Count"]) == (1, 1)
    assert (count_of(west), orders.scan()["Count"]) == (2, 2)


def test_invalid_arguments_are_explained_and_leave_the_cluster_usable(trizone_cluster: Cluster, orders: Any) -> None:
    mistakes = {
        r"'n9' not found(.|\n)*n1, n2, n3": lambda: trizone_cluster.kill("n9"),
        "expected one of: kill, pause": lambda: trizone_cluster.fault("xyz"),
        "expected one of: victim, ms, for": lambda: trizone_cluster.fault("slow_disk", node="n1"),
        "'n0' not found": lambda: trizone_cluster.restart("n0"),
        r"zone 'az-x' not found(.|\n)*az-a": lambda: trizone_cluster.cut_zone("az-x"),
        "no two regions have tables": lambda: trizone_cluster.cut_region("us-west-2"),
        "trizone_regions": lambda: trizone_cluster.lose_region("us-east-1"),
        "seconds must be a number from 0.001 to 600, not 5000": lambda: trizone_cluster.stale_reads(5000),
        r"larger than 1 MiB(.|\n)*fix the error": lambda: trizone_cluster.throttle("x" * (1 << 20)),
    }
    for message, mistake in mistakes.items():
        with pytest.raises(TrizoneError, match=message):
            mistake()
    with pytest.raises(TrizoneError, match="had no effect"), trizone_cluster.failover_after_write():
        count_of(orders)
    assert increment(orders)["ResponseMetadata"]["RetryAttempts"] == 0


def test_boto3_clients_redirected_to_the_test_cluster_keep_tcp_nodelay(trizone_cluster: Cluster) -> None:
    client, pools = trizone_cluster.client_for(config=NO_RETRIES), []
    client.meta.events.register("after-call", lambda http_response, **_: pools.append(http_response.raw._pool))
    client.list_tables()
    assert pools[0].pool.queue[-1].sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


def test_threads_can_share_the_fixture(trizone_cluster: Cluster) -> None:
    with ThreadPoolExecutor(4) as pool:
        leaders = pool.map(lambda _: trizone_cluster.leader(), range(8))
        listings = pool.map(lambda _: trizone_cluster.client_for(region="eu-north-1").list_tables(), range(8))
        assert set(leaders) == {trizone_cluster.leader()}
        assert [listing["TableNames"] for listing in listings] == [[]] * 8


def test_the_cluster_is_repaired_after_a_test_that_broke_everything(shared: SharedCluster) -> None:
    def break_everything(cluster: Cluster) -> None:
        cluster.client.create_table(**ORDERS)
        cluster.stale_reads()
        trizone("fault", "cut", "n1", "n2")
        cluster.kill("n3")
        trizone("kill", "r1")
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError), as_a_test(shared) as first:
        break_everything(first)
    with pytest.raises(TrizoneError, match="has ended"):
        first.kill_leader()
    with as_a_test(shared) as second:
        assert second.data_directory == first.data_directory
        assert_healthy(second)


def test_a_cluster_that_cannot_be_repaired_is_replaced(shared: SharedCluster) -> None:
    with as_a_test(shared) as first:
        trizone("fault", "clock", "n1", "--offset-ms", "86400000")
    with as_a_test(shared) as second:
        assert not first.data_directory.exists()
        second.client.create_table(**ORDERS)
    (control,) = [child for child in psutil.Process().children() if "test-cluster" in child.cmdline()]
    control.kill()
    with as_a_test(shared) as third:
        assert third.data_directory != second.data_directory
        assert third.client.list_tables()["TableNames"] == []


@pytest.fixture
def misleading_environment(closed_port: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every setting that can select another endpoint. A request that is not redirected reaches the closed port."""
    config = tmp_path / "config"
    settings = f"endpoint_url = {closed_port}\nregion = eu-west-1\nuse_dualstack_endpoint = false\n"
    config.write_text(f"[default]\n{settings}ignore_configured_endpoint_urls = true\n[profile work]\n{settings}")
    variables = {
        "AWS_CONFIG_FILE": str(config),
        "AWS_SHARED_CREDENTIALS_FILE": str(tmp_path / "missing"),
        "AWS_PROFILE": "work",
        "AWS_ENDPOINT_URL_DYNAMODB": closed_port,
        "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "true",
        "AWS_SESSION_TOKEN": "expired",
        "AWS_EC2_METADATA_DISABLED": "true",
        **dict.fromkeys(("http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"), closed_port),
    }
    for name in list(os.environ):
        if name.startswith("AWS_") or name.lower() == "no_proxy":
            monkeypatch.delenv(name)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(boto3, "DEFAULT_SESSION", None)


@pytest.mark.fast
@pytest.mark.usefixtures("misleading_environment")
def test_every_dynamodb_client_reaches_the_cluster_during_a_test(shared: SharedCluster, closed_port: str) -> None:
    early = boto3.resource("dynamodb", endpoint_url=closed_port, config=NO_RETRIES)
    keys = {"aws_access_key_id": "own", "aws_secret_access_key": "own"}
    early_streams = boto3.client(
        "dynamodbstreams", endpoint_url=closed_port, config=Config(proxies={}).merge(NO_RETRIES), **keys
    )
    environment, session, notes = dict(os.environ), boto3.DEFAULT_SESSION, []
    with as_a_test(shared, note=notes.append):
        table = early.create_table(**ORDERS)
        increment(table)
        assert count_of(table, consistent=True) == 1
        assert len(early_streams.list_streams()["Streams"]) == 1
        assert boto3.client("dynamodb").list_tables()["TableNames"] == []
        assert boto3.client("dynamodb", region_name="eu-west-1").list_tables()["TableNames"] == ["orders"]
        script = "import boto3; print(boto3.client('dynamodb', region_name='eu-west-1').list_tables()['TableNames'])"
        assert subprocess.check_output([sys.executable, "-c", script], text=True) == "['orders']\n"
    assert ["trizone_region = eu-west-1" in note for note in notes] == [True]
    assert (dict(os.environ), boto3.DEFAULT_SESSION) == (environment, session)
    assert early_streams._get_credentials().access_key == "own"
    with pytest.raises(EndpointConnectionError, match=closed_port):
        early_streams.list_streams()


def test_unsigned_requests_go_to_the_region_configured_in_the_client(trizone_cluster: Cluster) -> None:
    region, unsigned = "eu-west-1", Config(signature_version=UNSIGNED)
    table = boto3.client("dynamodb", region_name=region, config=unsigned).create_table(**ORDERS)["TableDescription"]
    assert f":{region}:" in table["TableArn"]
    streams = trizone_cluster.client_for("dynamodbstreams", region=region, config=unsigned)
    assert len(streams.list_streams()["Streams"]) == 1
    scaling = trizone_cluster.client_for("application-autoscaling", region=region, config=unsigned)
    trizone_cluster.resource_for(region).create_table(**table_definition("paid", "id", **provisioned(read=1, write=1)))
    target = {"ResourceId": "table/paid", "ScalableDimension": "dynamodb:table:ReadCapacityUnits"}
    registered = scaling.register_scalable_target(ServiceNamespace="dynamodb", MinCapacity=1, MaxCapacity=2, **target)
    assert f":{region}:" in registered["ScalableTargetARN"]


def test_tables_are_reset_to_the_seed_data_before_each_test(shared: SharedCluster, tmp_path: Path) -> None:
    seed, broken = tmp_path / "orders.json", tmp_path / "broken.json"
    seed.write_text(json.dumps(ORDERS))
    broken.write_text("{")
    for _ in range(2):
        with as_a_test(shared, [seed]) as cluster:
            assert increment(cluster.resource.Table("orders"))["Attributes"]["n"] == 1
        with pytest.raises(TrizoneError, match=r"broken\.json"), as_a_test(shared, [broken]):
            pass
    with as_a_test(shared) as last:
        assert (last.data_directory, last.client.list_tables()["TableNames"]) == (cluster.data_directory, [])


def test_stale_read_fault_still_works_alongside_replica_lag_and_a_leader_kill(
    trizone_cluster: Cluster, orders: Any
) -> None:
    fault = trizone_cluster.request_fault("stale-read", skip=1, skip_writes=1, count=0)
    increment(orders)
    increment(orders)
    trizone_cluster.settle()
    assert [count_of(orders) for _ in range(3)] == [2, 1, 2]
    increment(orders)
    with trizone_cluster.stale_reads():
        increment(orders)
        assert count_of(orders) == 3
    assert count_of(orders) == 4
    trizone_cluster.kill_leader()
    increment(orders)
    assert [count_of(orders) for _ in range(2)] == [4, 5]
    increment(orders)
    trizone_cluster.heal()
    assert (count_of(orders), fault.injections) == (6, 2)


def test_injected_faults_are_cleared_between_tests_unless_persistent(shared: SharedCluster) -> None:
    with as_a_test(shared) as cluster:
        control = Control(os.environ["TRIZONE_CONTROL_URL"], "")
        lasting = control.call("request_fault", kind="error", error="ResourceNotFoundException", lasting=True)["fault"]
        with closing(RequestFaults(ClusterFolder(cluster.data_directory))) as by_command:
            by_command.add({"kind": "error", "error": "AccessDeniedException"})
    with as_a_test(shared) as cluster:
        with pytest.raises(ClientError, match="ResourceNotFoundException"):
            cluster.client.list_tables()
        assert cluster.client.list_tables()["TableNames"] == []
        control.call("heal", fault=lasting)
        assert control.call("injections", fault=lasting) == {"count": 1}


def test_vector_searches_support_fault_injection(shared: SharedCluster, tmp_path: Path) -> None:
    seed, vector = [Path(__file__).parents[1] / "local" / "seeds" / "vectors.yaml", tmp_path], range(4096)
    (tmp_path / "notes.json").write_text(json.dumps({"id": "a", "tenant": "t", "v": list(vector)}))
    request = {"TableName": "notes", "IndexName": "similar", "SearchVector": numbers(*vector), "TopK": 9}
    request |= {"SearchConditionExpression": "tenant = :t", "ExpressionAttributeValues": {":t": {"S": "t"}}}

    def put(key: str) -> None:
        client.put_item(TableName="notes", Item={"id": {"S": key}, "tenant": {"S": "t"}, "v": {"L": numbers(*vector)}})

    def found() -> str:
        return "".join(sorted(match["Item"]["id"]["S"] for match in client.search_vectors(**request)["SearchResults"]))

    with as_a_test(shared, seed, Dimensions="4096") as cluster:
        client = cluster.client_for(config=NO_RETRIES)
        with cluster.delay_indexes():
            put("b")
            assert found() == "a"
        cluster.settle()
        with cluster.request_fault("index-lag", operation="SearchVectors", index="similar"):
            put("c")
            assert [found(), found()] == ["ab", "abc"]
        logged = cluster.requests[-1]
        assert "SearchVectors notes/similar WHERE tenant = :t -> ok 3/3 items" in logged.text
        assert (logged.limit, list(logged.faults)) == (9, ["index-lag", "throttle", "error", "delay"])
        assert max(map(len, trizone("requests", "--json").splitlines()[-3:])) < 2000
        for kind, code in (("throttle", "ThrottlingException.*vector index"), ("error", "InternalServerError")):
            with cluster.request_fault(kind, index="similar"), pytest.raises(ClientError, match=code):
                found()
    with as_a_test(shared, seed, Dimensions="4096") as cluster:
        client = cluster.client
        assert found() == "a"
