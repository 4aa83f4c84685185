"""The console in a real browser. The scripts in browser/ act as the user, and these tests set up and check the cluster.

Any Chromium on the PATH works, and none is downloaded (Debian: apt-get install chromium).
"""

import json
import os
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from botocore.model import OperationModel
from console_snapshots import console_snapshot
from dax_clients import dax_client
from in_process_cli import run_trizone
from refusals import refusal
from table_builder import GlobalIndex, create_table, provisioned, table_definition
from vector_requests import numbers, vector_index

from local.clients.request_faults import RequestFaults
from local.data_dir.folder import ClusterFolder
from testbed.harness.clients import client_of, make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.regions import running_regions
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    # The longest session takes 100 s alone, and several times as long beside other clusters on two cores.
    pytest.mark.timeout(800),
    pytest.mark.rotating("console", "tests/console", separate=True),
]

SOURCE = Path(__file__).parent / "browser"
BROWSERS = ("chromium", "chromium-browser", "google-chrome")
# Names the directory for the screenshots of docs/images. By default, they go to the test's temporary directory.
PICTURES = "TRIZONE_PICTURES"


@pytest.fixture
def browser() -> str:
    found = next((path for name in BROWSERS if (path := shutil.which(name))), None)
    return found or pytest.skip(f"no browser is installed: one of {', '.join(BROWSERS)} is needed")


def install_script(packages: Path, session: str) -> str:
    """Copy a browser script next to the npm packages that it imports, and return its new path."""
    shutil.copy(SOURCE / "harness.mjs", packages)
    return str(shutil.copy(SOURCE / session, packages))


def run_script(session: str, browser: str, cluster: LocalCluster, directory: Path, *arguments: str) -> None:
    """Run a browser script that sends no requests to the test."""
    # Not localhost: for its own requests, Playwright would ask a name server for the IPv6 address.
    url = f"{cluster.settings.scheme}://127.0.0.1:{cluster.settings.routers[0].metrics_port}/"
    script = subprocess.run(
        ["node", session, browser, url, os.environ.get(PICTURES) or directory, *arguments],
        capture_output=True,
        text=True,
        check=False,
        env=os.environ | {"HOME": str(directory), "TZ": "Asia/Kolkata"},
    )
    assert (script.returncode, script.stdout) == (0, "session done\n"), script.stderr


def fill_music(cluster: LocalCluster) -> None:
    client = cluster.dynamodb()
    create_table(client, "Music", "artist, plays N")
    for number in range(30):
        item = {"artist": {"S": "Nina Simone"}, "plays": {"N": str(number)}, "live": {"BOOL": number % 2 == 0}}
        client.put_item(TableName="Music", Item=item)


def fill_orders(cluster: LocalCluster) -> None:
    """The table of browser/tables.mjs."""
    client = cluster.dynamodb(retries=True)
    index, tags = GlobalIndex("by-customer", "customer", "KEYS_ONLY"), [{"Key": "team", "Value": "checkout"}]
    create_table(client, "Orders", "id", index, Tags=tags, DeletionProtectionEnabled=True)
    client.update_time_to_live(TableName="Orders", TimeToLiveSpecification={"Enabled": True, "AttributeName": "<i>ttl"})
    items = [
        {"id": {"S": f"order-{n}"}, "customer": {"S": "=1+1"}, "total": {"N": f"-{n}.{'1' * 30}"}} for n in range(225)
    ]
    for batch in (items[start : start + 25] for start in range(0, len(items), 25)):
        client.batch_write_item(RequestItems={"Orders": [{"PutRequest": {"Item": item}} for item in batch]})


def create_votes(cluster: LocalCluster) -> None:
    """The table of browser/capacity.mjs."""
    index = GlobalIndex("by-voter", "voter", "KEYS_ONLY", **provisioned(read=100, write=100))
    create_table(cluster.dynamodb(retries=True), "Votes", "show, voter", index, **provisioned(read=1, write=1))


def vote(cluster: LocalCluster, times: int) -> None:
    """Each vote takes 300 units, which is all the burst capacity of the table."""
    client = cluster.dynamodb()
    for number in range(times):
        show = "<img src=x>Finale" if number % 4 < 3 else "Pilot"
        item = {"show": {"S": show}, "voter": {"S": str(number)}, "text": {"S": "x" * 300 * 1024}}
        with suppress(client.exceptions.ProvisionedThroughputExceededException):
            client.put_item(TableName="Votes", Item=item)


def rate_songs(cluster: LocalCluster) -> None:
    """The requests of browser/requests.mjs."""
    client = cluster.dynamodb(retries=True)
    callers = {"Query": "12 in <module>", "UpdateItem": "38 in rate", "PutItem": "51 in add_song"}

    def name_caller(model: OperationModel, params: dict[str, Any], **_: object) -> None:
        params["headers"]["x-trizone-caller"] = quote(f"app.py:{callers.get(model.name, '24 in song')}")

    client.meta.events.register("before-call", name_caller)
    artist = {"S": "Nina Simone"}
    key = {"artist": artist, "plays": {"N": "3"}}
    client.query(
        TableName="Music", KeyConditionExpression="artist = :nina", ExpressionAttributeValues={":nina": artist}
    )
    client.get_item(TableName="Music", Key=key)
    words = ("fault", "request", "lost-response", "--operation", "UpdateItem")
    assert run_trizone(*words, "--data", cluster.data).code == 0
    stars = {":stars": {"N": "5"}}
    client.update_item(TableName="Music", Key=key, UpdateExpression="ADD stars :stars", ExpressionAttributeValues=stars)
    refusal(client.put_item, TableName="Music", Item=key, ConditionExpression="attribute_not_exists(artist)")
    refusal(client.get_item, TableName="Music", Key={"artist": artist, "plays": {"N": "three"}})
    refusal(cluster.dynamodb(region="local").scan, TableName="Music")


def handle_request(cluster: LocalCluster, line: str) -> bool:
    """Carry out a request of browser/session.mjs or one of its parts. False if the line is not one."""
    client = cluster.dynamodb(retries=True)
    match line.split():
        case ["please", "put", key]:
            client.put_item(TableName="Orders", Item={"id": {"S": key}, "note": {"S": "<b>new</b>"}})
        case ["please", "roll", "over"]:
            assert run_trizone("stream", "rollover", "Orders", "--data", cluster.data).code == 0
        case ["please", "unprotect"]:
            client.update_table(TableName="Orders", DeletionProtectionEnabled=False)
        case ["please", "vote"]:
            vote(cluster, 8)
        case ["please", "exhaust"]:
            assert run_trizone("throttle", "Votes", "--left", "0", "--frozen", "--data", cluster.data).code == 0
            vote(cluster, 2)
        case ["please", "delete"]:
            client.delete_table(TableName="Votes")
        case ["please", "rate", "songs"]:
            rate_songs(cluster)
        case ["please", "expect", number, "rules"]:
            with closing(RequestFaults(ClusterFolder(cluster.data))) as rules:
                assert len(rules.describe()) == int(number)
        case _:
            return False
    return True


@contextmanager
def background_load(cluster: LocalCluster) -> Iterator[None]:
    """Keep writing and reading in the background, ignoring errors, so that isolated followers fall behind."""
    stop = threading.Event()
    client = cluster.dynamodb(router=-1)

    def run() -> None:
        for number in count():
            if stop.wait(0.2):
                return
            key = {"artist": {"S": f"artist-{number % 100}"}, "plays": {"N": "1"}}
            with suppress(ClientError, BotoCoreError):
                client.put_item(TableName="Music", Item=key)
                client.get_item(TableName="Music", Key=key)
                client.transact_write_items(
                    TransactItems=[
                        {"Put": {"TableName": "Music", "Item": {"artist": {"S": name}, "plays": {"N": "2"}}}}
                        for name in (f"artist-{number % 100}", f"other-{number % 100}")
                    ]
                )

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def test_user_injects_faults_and_edits_data_in_the_console(
    browser: str,
    npm_packages: Callable[[Path], Path],
    make_cluster: Callable[..., LocalCluster],
    measured: Callable[[str], None],
    tmp_path: Path,
) -> None:
    packages = npm_packages(SOURCE)
    cluster = make_cluster(routers=2, overrides={"fault_injection": {"enabled": True}})
    fill_music(cluster)
    fill_orders(cluster)
    create_votes(cluster)
    cluster.wait_spread()
    pictures = Path(os.environ.get(PICTURES) or tmp_path)
    for part in ("tables.mjs", "capacity.mjs", "requests.mjs"):
        install_script(packages, part)
    session = install_script(packages, "session.mjs")
    url = f"http://localhost:{cluster.settings.routers[0].metrics_port}/"
    records = {node.id: cluster.record(node.id) for node in cluster.settings.nodes}
    with (
        background_load(cluster),
        subprocess.Popen(
            ["node", session, browser, url, str(pictures)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=os.environ | {"HOME": str(tmp_path)},
        ) as script,
    ):
        assert script.stdin is not None
        assert script.stdout is not None
        lines = []
        for line in script.stdout:
            lines.append(line)
            if line.startswith("killed "):
                victim = line.split()[1]
                assert cluster.exit_status(victim, records[victim]) == -signal.SIGKILL
                assert victim not in cluster.leaders().values()
                # The console restarts nodes only in a directory that `trizone up` has locked.
                with ClusterFolder(cluster.data).lock():
                    pass
            elif not handle_request(cluster, line):
                continue
            script.stdin.write("done\n")
            script.stdin.flush()
    assert script.returncode == 0, "".join(lines)
    assert lines[-1] == "session done\n"
    measured("console: " + ", ".join(line.strip() for line in lines if line.endswith(" ms\n")))
    found = cluster.dynamodb().scan(TableName="Music", FilterExpression="attribute_exists(note)", ConsistentRead=True)
    assert [item["note"] for item in found["Items"]] == [{"S": "from the console"}]
    assert cluster.dynamodb().list_tables()["TableNames"] == ["Music", "trizone-console-load"]
    backups = cluster.dynamodb().list_backups()["BackupSummaries"]
    assert [backup["BackupName"] for backup in backups] == ["before-emptying"]


def test_a_vector_index_is_listed_and_searched(
    browser: str, npm_packages: Callable[[Path], Path], shared_cluster: LocalCluster, tmp_path: Path
) -> None:
    session, client = install_script(npm_packages(SOURCE), "vectors.mjs"), shared_cluster.dynamodb(retries=True)
    index = vector_index("similar", "EUCLIDEAN", hashed="tenant", filters=["<i>.year"], Dimensions=1024)
    create_table(client, "Articles", "id", attributes="tenant, <i>.year N", VectorIndexes=[index])
    for n in range(6):
        item = {"id": {"S": f"article-{n}"}, "tenant": {"S": "<b>acme"}, "<i>.year": {"N": str(2025 + n % 2)}}
        client.put_item(TableName="Articles", Item=item | {"v": {"L": numbers(n / 4, *[-0.0123456789] * 1023)}})
    wait_until(
        lambda: not any(partition.index_backlog_records for partition in shared_cluster.status().partitions),
        timeout_s=30,
        what="the index has all items",
    )
    run_script(session, browser, shared_cluster, tmp_path)
    client.delete_table(TableName="Articles")


def test_table_is_restored_to_a_time_picked_on_the_timeline(
    browser: str, npm_packages: Callable[[Path], Path], make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    session = install_script(npm_packages(SOURCE), "backups.mjs")
    cluster = make_cluster(overrides={"archive": {"ship_interval_ms": 200}})
    cluster.wait_preferred()
    fill_music(cluster)
    client = cluster.dynamodb(retries=True)
    for words in (
        ("recovery", "Music", "on"),
        ("create", "Music", "--name", "before-cleanup"),
        ("schedule", "Music", "0 3 1 * *", "--keep", "12"),
    ):
        assert run_trizone("backup", *words, "--data", cluster.data).code == 0
    # Delete some items in each second, so that a restore to the wrong second has a different count.
    seconds = []
    for deleted in (range(2), range(2, 7), range(7, 30)):
        seconds.append(int(time.time()) + 1)
        wait_until(lambda: time.time() > seconds[-1] + 0.01, timeout_s=30, what="the next second has begun")
        for plays in deleted:
            client.delete_item(TableName="Music", Key={"artist": {"S": "Nina Simone"}, "plays": {"N": str(plays)}})
    run_script(session, browser, cluster, tmp_path, str(seconds[1]))
    counts = [client.scan(TableName=name, ConsistentRead=True)["Count"] for name in ("Music-then", "Music-restored")]
    assert counts == [28, 30]


def test_links_between_regions_are_shown_and_can_be_delayed_and_paused(
    browser: str, npm_packages: Callable[[Path], Path], make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    session = install_script(npm_packages(SOURCE), "regions.mjs")
    cluster = make_cluster(overrides={"partitions": {"count": 1}})
    cluster.wait_preferred()
    fill_music(cluster)
    for region in ("us-west-1", "eu-west-1"):
        cluster.dynamodb().update_table(TableName="Music", ReplicaUpdates=[{"Create": {"RegionName": region}}])
    with background_load(cluster):
        run_script(session, browser, cluster, tmp_path)


def test_console_shows_added_nodes_drained_nodes_and_partition_splits(
    browser: str, npm_packages: Callable[[Path], Path], make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    session = install_script(npm_packages(SOURCE), "nodes.mjs")
    regional = [{"id": "r1", "http_port": 8000, "metrics_port": 7211}]
    overrides = {"fault_injection": {"enabled": True}, "partitions": {"count": 2}, "routers": regional}
    cluster = make_cluster(overrides=overrides)
    run_script(session, browser, cluster, tmp_path, "3")
    cluster.add_node("az-a")
    cluster.drain_node("n1")
    cluster.wait_settled()
    cluster.kill("n1")
    run_script(session, browser, cluster, tmp_path, "4", "n4 joined in az-a", "moved from n1 to n4", "n1 is drained")
    health = run_trizone("health", "n1", "--data", cluster.data)
    assert (health.code, "node remove n1" in health.err) == (1, True)
    if os.environ.get(PICTURES):
        for az in ("az-a", "az-b", "az-c"):
            cluster.add_node(az)
        cluster.wait_settled()
        run_script(session, browser, cluster, tmp_path, "7", "n7 joined in az-c")
    run_script(install_script(Path(session).parent, "splits.mjs"), browser, cluster, tmp_path, "1", "3")


def test_the_dax_cache_is_shown_and_flushed(
    browser: str,
    npm_packages: Callable[[Path], Path],
    dax_cluster: LocalCluster,
    new_dax_table: Callable[..., str],
    tmp_path: Path,
) -> None:
    session, table = install_script(npm_packages(SOURCE), "dax.mjs"), new_dax_table()
    with dax_client(dax_cluster) as dax:
        for number in range(50):
            dax.get_item(TableName=table, Key={"pk": {"S": str(number % 5)}})
    run_script(session, browser, dax_cluster, tmp_path)


def cause_trouble(cluster: LocalCluster, directory: Path) -> None:
    """Create a failing trigger, a failed import and a consumer that skips a shard, along with work that succeeds."""
    client, streams = cluster.dynamodb(retries=True), client_of(cluster.endpoint(), service="dynamodbstreams")
    (directory / "broken.py").write_text("def handler(event, context):\n    raise KeyError('total')\n")
    for words in (
        ("trigger", "add", "Music", directory / "broken.py"),
        ("backup", "recovery", "Music", "on"),
        ("backup", "create", "Music", "--name", "nightly"),
    ):
        assert run_trizone(*words, "--data", cluster.data).code == 0
    client.export_table_to_point_in_time(
        TableArn=client.describe_table(TableName="Music")["Table"]["TableArn"], S3Bucket="exports"
    )
    source = {"S3Bucket": "no-such-bucket"}
    client.import_table(S3BucketSource=source, InputFormat="CSV", TableCreationParameters=table_definition("Absent"))
    items = [{"artist": {"S": f"artist-{number}"}, "plays": {"N": "1"}} for number in range(20)]
    client.transact_write_items(TransactItems=[{"Put": {"TableName": "Music", "Item": item}} for item in items])
    make_table(client, "Skipped", stream_view="KEYS_ONLY")
    arn = client.describe_table(TableName="Skipped")["Table"]["LatestStreamArn"]
    shard = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"][0]["ShardId"]
    iterator = streams.get_shard_iterator(StreamArn=arn, ShardId=shard, ShardIteratorType="LATEST")["ShardIterator"]
    streams.get_records(ShardIterator=iterator)


def lock_a_table(cluster: LocalCluster) -> None:
    """Create an encrypted table and disable its KMS key."""
    client, kms = cluster.dynamodb(retries=True), client_of(cluster.endpoint(), service="kms")
    key = kms.create_key()["KeyMetadata"]["Arn"]
    create_table(client, "Locked", SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key})
    kms.disable_key(KeyId=key)


def test_console_shows_preexisting_cluster_problems_on_desktop_and_phone(
    browser: str, npm_packages: Callable[[Path], Path], tmp_path: Path
) -> None:
    def warnings() -> list[str]:
        return list(json.loads(run_trizone("status", "--json", "--data", east.data).out)["warnings"])

    session = install_script(npm_packages(SOURCE), "troubles.mjs")
    overrides = {"partitions": {"count": 2, "leaders": "one_az"}}
    with running_regions(tmp_path, ("us-east-1", "us-west-1"), overrides=overrides) as regions:
        east = regions["us-east-1"]
        east.wait_preferred()
        # The console cannot know when something happened if that was before its first snapshot.
        console_snapshot(east)
        fill_music(east)
        client = east.dynamodb(retries=True)
        make_table(client, "Hits")
        client.update_table(TableName="Hits", ReplicaUpdates=[{"Create": {"RegionName": "us-west-1"}}])
        cause_trouble(east, tmp_path)
        lock_a_table(east)
        regions.kill("us-west-1")
        east.kill("n3")
        expected = ("trigger broken on Music is failing: ", "import of Absent failed at ", "region us-west-1 is lost")
        wait_until(
            lambda: sum(line.startswith(expected) for line in warnings()) == len(expected),
            timeout_s=90,
            what="`trizone status` warns of all three",
        )
        run_script(session, browser, east, tmp_path)


def test_signed_in_user_is_denied_actions_outside_their_policy(
    browser: str, npm_packages: Callable[[Path], Path], make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    session = install_script(npm_packages(SOURCE), "sign_in.mjs")
    actions = ["trizone:SignInToConsole", "trizone:DescribeCluster", "trizone:DescribeRequests", "dynamodb:ListTables"]
    statements = [
        {"Effect": "Allow", "Action": actions, "Resource": "*"},
        {"Effect": "Allow", "Action": "dynamodb:DescribeTable", "Resource": "arn:aws:dynamodb:*:*:table/Orders"},
    ]
    policy = {"Version": "2012-10-17", "Statement": statements}
    alice = {"access_keys": [{"id": "ALICE", "secret": "the-secret-key-of-alice"}], "policies": [policy]}
    overrides = {"fault_injection": {"enabled": True}}
    cluster = make_cluster(secure=True, access=json.dumps({"users": {"alice": alice}}), overrides=overrides)
    make_table(cluster.dynamodb(), "Music")
    make_table(cluster.dynamodb(), "Orders", stream_view="KEYS_ONLY")
    link = run_trizone("console", "--user", "alice", "--data", cluster.data).out.strip()
    run_script(session, browser, cluster, tmp_path, link)


def test_console_shows_an_isolated_leader_losing_its_uncommitted_entries(
    browser: str, npm_packages: Callable[[Path], Path], make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    session = install_script(npm_packages(SOURCE), "partition.mjs")
    cluster = make_cluster(overrides={"partitions": {"count": 2}, "fault_injection": {"enabled": True}})
    cluster.wait_preferred()
    run_script(session, browser, cluster, tmp_path)
