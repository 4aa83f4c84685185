"""`trizone keys` on real clusters: known shares, several routers, failures, policies and encryption."""

import json
import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import yaml
from in_process_cli import CommandResult, run_on
from table_builder import GlobalIndex, create_table, provisioned

from local.clients.console_api import ConsoleApi, Refused
from local.clients.throttling import Throttler
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("router/capacity", "services/auto_scaling", "services/capacity", "services/cloudwatch"),
]

TIMEOUT_S = 30.0
TABLE_ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/Orders"


def run_keys(cluster: LocalCluster, *arguments: str) -> CommandResult:
    return run_on(cluster, "keys", *arguments)


def report(cluster: LocalCluster, *arguments: str) -> Any:
    result = run_keys(cluster, *arguments, "--json")
    assert result.code == 0, result
    return json.loads(result.out)


def create_indexed(client: Any, name: str, **members: Any) -> None:
    """The table has ample capacity, and its index has one unit."""
    index = GlobalIndex("ByStatus", "status", **provisioned(read=1, write=1))
    create_table(client, name, "pk", index, **provisioned(read=5000, write=5000), **members)


def test_hot_key_report_combines_the_traffic_of_all_routers(
    shared_cluster: LocalCluster, new_table: Callable[..., str]
) -> None:
    table, clients = new_table("S", "N"), [shared_cluster.dynamodb(router=router) for router in (0, 1)]
    names = ["hot"] * 1200 + ["warm"] * 450 + [f"key-{number}" for number in range(1350)]
    random.Random(1).shuffle(names)
    for start in range(0, len(names), 25):
        items = [{"pk": {"S": names[at]}, "sk": {"N": str(at)}} for at in range(start, start + 25)]
        clients[start % 2].batch_write_item(RequestItems={table: [{"PutRequest": {"Item": item}} for item in items]})
    clients[1].get_item(TableName=table, Key={"pk": {"S": "read"}, "sk": {"N": "1"}})
    found = report(shared_cluster, table, "--top", "2")
    reads, writes = (found["resources"][0][kind] for kind in ("reads", "writes"))
    assert (reads["units"], writes["units"]) == (0.5, 3000)
    assert [item["text"] for item in reads["items"]] == ['pk="read" sk=1']
    assert [key["key"] for key in writes["keys"]] == [{"pk": {"S": "hot"}}, {"pk": {"S": "warm"}}]
    assert [key["share"] for key in writes["keys"]] == pytest.approx([0.4, 0.15], abs=0.08)


def test_report_names_the_gsi_that_throttles_or_would_throttle_table_writes(
    shared_cluster: LocalCluster, dynamodb: Any
) -> None:
    create_indexed(dynamodb, "keys-indexed")
    for number in range(3):
        item = {"pk": {"S": str(number)}, "status": {"S": "open"}, "text": {"S": "x" * 200_000}}
        dynamodb.put_item(TableName="keys-indexed", Item=item)
    assert run_keys(shared_cluster, "keys-indexed").out.startswith(
        "Writes to table keys-indexed would have been throttled by back-pressure from index ByStatus, which exceeded "
        'its provisioned capacity of 1 unit per second; the index\'s hottest key, status="open", took 100%'
    )
    (resource,) = report(shared_cluster, "keys-indexed", "--index", "ByStatus")["resources"]
    assert resource["index"] == "ByStatus"
    Throttler(ClusterFolder(shared_cluster.data)).set("on", table="keys-indexed", left=0, frozen=True, index="ByStatus")
    with pytest.raises(dynamodb.exceptions.ProvisionedThroughputExceededException):
        dynamodb.put_item(TableName="keys-indexed", Item={"pk": {"S": "late"}, "status": {"S": "open"}})
    finding = report(shared_cluster, "keys-indexed")["finding"]
    assert (finding["state"], finding["cause"], finding["index"]) == ("throttled", "frozen", "ByStatus")
    dynamodb.delete_table(TableName="keys-indexed")


def test_control_characters_and_markup_in_keys_are_printed_as_plain_text(
    shared_cluster: LocalCluster, dynamodb: Any, new_table: Callable[..., str]
) -> None:
    table = new_table()
    assert run_keys(shared_cluster, table).out == f"Table {table} had no reads or writes in the last 15 minutes.\n"
    dynamodb.put_item(TableName=table, Item={"pk": {"S": "\x1b[2J\x9b[red]user:id:1\\"}})
    output = run_keys(shared_cluster, table).out
    assert output.count(r'pk="\u001b[2J\x9b[red]user:id:1\\"') == 2
    assert all(line.isprintable() for line in (output + run_keys(shared_cluster, table, "--json").out).split("\n"))


def test_invalid_arguments_are_reported_with_the_cause(
    shared_cluster: LocalCluster, new_table: Callable[..., str]
) -> None:
    table = new_table()
    for arguments, code, text in (
        (("absent",), 1, "table 'absent' not found in us-east-1"),
        ((table, "--index", "absent"), 1, "has no global index 'absent'"),
        ((table, "--since", "15"), 2, "invalid --since"),
        ((table, "--since", "25h"), 2, "from 1s to 24h"),
    ):
        result = run_keys(shared_cluster, *arguments)
        assert (result.code, result.out, text in result.err) == (code, "", True), result
    settings = shared_cluster.settings
    api = ConsoleApi(settings, settings.routers[0], shared_cluster.cluster_id, TIMEOUT_S)
    with pytest.raises(Refused, match="invalid parameter 'since_s'"):
        api.post("keys", {"table": table, "since_s": True})
    with pytest.raises(Refused, match="not found in us-east-1"):
        api.post("keys", {"table": "capacity"}, "*system")


def statement(effect: str, action: str, resource: str = "*", **condition: Any) -> dict[str, Any]:
    return {"Effect": effect, "Action": action, "Resource": resource} | ({"Condition": condition} if condition else {})


def allow_only(key: str, *values: str) -> dict[str, Any]:
    return statement("Allow", "dynamodb:*", **{"ForAllValues:StringEquals": {f"dynamodb:{key}": list(values)}})


BASICS = [statement("Allow", "trizone:DescribeHotKeys"), statement("Allow", "dynamodb:DescribeTable")]
DECRYPT, SCAN = statement("Allow", "kms:Decrypt"), statement("Allow", "dynamodb:Scan")
SECRET_KEY = {"dynamodb:LeadingKeys": ["secret-0"]}
DENY_SECRET = statement("Deny", "dynamodb:*", TABLE_ARN, **{"ForAnyValue:StringEquals": SECRET_KEY})
ALL_BUT_SECRET = statement("Allow", "dynamodb:*", **{"ForAllValues:StringNotEquals": SECRET_KEY})
# Each user's further statements, and whether it sees the keys of the table and of the index.
USERS = {
    "reader": ([SCAN, DECRYPT], [True, True]),
    "monitor": ([DECRYPT], [False, False]),
    "nokms": ([SCAN], [False, False]),
    "tenant": ([allow_only("LeadingKeys", "mine"), DECRYPT], [False, False]),
    "onedenied": ([SCAN, DECRYPT, DENY_SECRET], [False, True]),
    "allbutone": ([ALL_BUT_SECRET, DECRYPT], [False, False]),
    "columns": ([allow_only("Attributes", "pk"), DECRYPT], [True, False]),
    "noindex": ([SCAN, DECRYPT, statement("Deny", "dynamodb:Scan", f"{TABLE_ARN}/index/*")], [True, False]),
    "banned": ([SCAN, DECRYPT], [False, True]),
    "tabledenied": ([statement("Deny", "dynamodb:*", TABLE_ARN)], []),
}


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    users = {
        name: {
            "access_keys": [{"id": name.upper(), "secret": f"the-secret-key-of-{name}"}],
            "policies": [{"Version": "2012-10-17", "Statement": [*BASICS, *statements]}],
        }
        for name, (statements, _) in USERS.items()
    }
    access = json.loads(json.dumps({"users": users}))
    cluster = LocalCluster(tmp_path_factory.mktemp("keys"), routers=2, secure=True, access=yaml.safe_dump(access))
    try:
        cluster.start()
        cluster.wait_whole()
        key = cluster.client("kms").create_key()["KeyMetadata"]["Arn"]
        denial = statement("Deny", "dynamodb:Scan", TABLE_ARN)
        denial["Principal"] = {"AWS": "arn:aws:iam::000000000000:user/banned"}
        client = cluster.dynamodb()
        create_indexed(
            client,
            "Orders",
            SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key},
            ResourcePolicy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}),
        )
        client.put_item(TableName="Orders", Item={"pk": {"S": "secret-0"}, "status": {"S": "secret-1"}})
        yield cluster
    finally:
        cluster.close()


def test_hot_keys_are_shown_only_to_callers_with_scan_permission(secure: LocalCluster) -> None:
    for user, (_, expected) in USERS.items():
        settings = secure.settings
        api = ConsoleApi(settings, settings.routers[0], secure.cluster_id, TIMEOUT_S, secure.credentials(user))
        if not expected:
            with pytest.raises(Refused, match="dynamodb:DescribeTable"):
                api.post("keys", {"table": "Orders"})
            continue
        found = api.post("keys", {"table": "Orders"})
        assert [f"secret-{number}" in json.dumps(found) for number in (0, 1)] == expected, user
        assert [not resource["keys_error"] for resource in found["resources"]] == expected, user
        assert found["resources"][0]["writes"]["units"] == 1


def test_hot_key_report_works_while_a_node_and_a_router_are_down(secure: LocalCluster) -> None:
    assert "secret-0" in run_keys(secure, "Orders").out
    secure.kill("r1")
    secure.kill("n1")
    try:
        result = wait_until(
            lambda: (run := run_keys(secure, "Orders")).code == 0 and run, timeout_s=TIMEOUT_S, what="a report"
        )
        assert "secret-0" in result.out
        assert "requests through r1 may be missing" in result.err
        key = secure.dynamodb(router=1).describe_table(TableName="Orders")["Table"]["SSEDescription"]["KMSMasterKeyArn"]
        secure.client("kms", router=1, retries=True).disable_key(KeyId=key)
        result = run_keys(secure, "Orders")
        assert (result.code, "DisabledException" in result.err, "secret" in result.out) == (1, True, False), result
        assert result.out.startswith("No limit was reached")
    finally:
        secure.start_process("n1")
        secure.start_process("r1")
