"""CloudWatch and contributor insights through boto3, in both protocols, on real clusters."""

import json
import os
import subprocess
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import botocore.model
import pytest
from refusals import refusal, refused
from table_builder import GlobalIndex, create_table, provisioned, wait_active

from access.signing import Credentials
from local.clients.throttling import Throttler
from local.data_dir.folder import ClusterFolder
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("router/capacity", "services/auto_scaling", "services/capacity", "services/cloudwatch"),
]

PROTOCOLS = ("json", "smithy-rpc-v2-cbor")
TIMEOUT_S = 30.0


def cloudwatch(cluster: LocalCluster, protocol: str = "json", **options: Any) -> Any:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(botocore.model, "PRIORITY_ORDERED_SUPPORTED_PROTOCOLS", (protocol,))
        client = cluster.client("cloudwatch", **options)
        assert client.meta.service_model.resolved_protocol == protocol
    return client


def recently() -> dict[str, Any]:
    """One period that contains the whole test."""
    now = datetime.now(UTC)
    return {"StartTime": now - timedelta(minutes=30), "EndTime": now + timedelta(minutes=29), "Period": 3600}


def statistic(client: Any, metric: str, name: str = "Sum", namespace: str = "AWS/DynamoDB", **dimensions: str) -> Any:
    pairs = [{"Name": key, "Value": value} for key, value in dimensions.items()]
    found = client.get_metric_statistics(
        Namespace=namespace, MetricName=metric, Dimensions=pairs, Statistics=[name], **recently()
    )
    return next((point[name] for point in found["Datapoints"]), None)


def enable_insights(dynamodb: Any, table: str, **members: str) -> dict[str, str]:
    """Enable contributor insights, and return the names of the rules by their kind, such as PKC."""
    dynamodb.update_contributor_insights(TableName=table, ContributorInsightsAction="ENABLE", **members)
    described = dynamodb.describe_contributor_insights(TableName=table, **members)
    return {name.split("-")[1]: name for name in described["ContributorInsightsRuleList"]}


def contributors(client: Any, rule: str) -> dict[str, float]:
    found = client.get_insight_rule_report(RuleName=rule, **recently())["Contributors"]
    return {" ".join(row["Keys"]): row["ApproximateAggregateValue"] for row in found}


@pytest.mark.fast
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_metrics_and_insight_rules_report_consumed_and_throttled_capacity(
    shared_cluster: LocalCluster, dynamodb: Any, protocol: str
) -> None:
    table, client = f"cloudwatch-{protocol}", cloudwatch(shared_cluster, protocol)
    units = provisioned(read=7, write=1)
    create_table(dynamodb, table, "pk, sk", GlobalIndex("ByStatus", "status", "KEYS_ONLY", **units), **units)
    rules, index_rules = enable_insights(dynamodb, table), enable_insights(dynamodb, table, IndexName="ByStatus")
    assert (list(rules), list(index_rules)) == (["PKC", "SKC", "PKT", "SKT"], ["PKC", "PKT"])
    keys = [{"pk": {"S": "hot"}, "sk": {"S": sort_key}} for sort_key in "ab"]
    for key in keys:
        dynamodb.put_item(TableName=table, Item=key | {"status": {"S": "open"}, "text": {"S": "x" * 102_000}})
    dynamodb.get_item(TableName=table, Key={"pk": {"S": "cold"}, "sk": {"S": "a"}})

    assert statistic(client, "ConsumedWriteCapacityUnits", TableName=table) == 200
    assert statistic(client, "ConsumedWriteCapacityUnits", TableName=table, GlobalSecondaryIndexName="ByStatus") == 2
    assert statistic(client, "ProvisionedReadCapacityUnits", "Average", TableName=table) == 7
    assert statistic(client, "WriteThrottleEvents", TableName=table) is None
    estimated = {"namespace": "Trizone/DynamoDB", "TableName": table}
    assert statistic(client, "WriteProvisionedThroughputThrottleEvents", **estimated) == 1
    assert contributors(client, rules["PKC"]) == {"hot": 600, "cold": 0.5}
    assert contributors(client, rules["SKC"]) == {"hot a": 300, "hot b": 300, "cold a": 0.5}
    assert contributors(client, index_rules["PKC"]) == {"open": 6}

    Throttler(ClusterFolder(shared_cluster.data)).set("on", table=table, left=0, frozen=True)
    assert refusal(dynamodb.get_item, TableName=table, Key=keys[0]).code == "ProvisionedThroughputExceededException"
    assert contributors(client, rules["SKT"]) == {"hot a": 1}
    other = cloudwatch(shared_cluster, protocol, router=1)
    wanted = {"Dimensions": [{"Name": "TableName", "Value": table}, {"Name": "Operation", "Value": "GetItem"}]}
    wanted["MetricName"] = "ThrottledRequests"
    (metric,) = wait_until(lambda: other.list_metrics(**wanted)["Metrics"], timeout_s=TIMEOUT_S, what="saved counts")
    window = recently()
    query = {"Id": "m", "MetricStat": {"Metric": metric, "Period": window.pop("Period"), "Stat": "Sum"}}
    (result,) = other.get_metric_data(MetricDataQueries=[query], **window)["MetricDataResults"]
    assert (result["Label"], result["Values"]) == ("ThrottledRequests", [1])
    assert result["Timestamps"] == [window["StartTime"].replace(second=0, microsecond=0)]
    assert rules["PKC"] in [rule["Name"] for rule in other.describe_insight_rules()["InsightRules"]]

    west = cloudwatch(shared_cluster, protocol, region="us-west-2")
    assert statistic(west, "ConsumedWriteCapacityUnits", TableName=table) is None
    refusal(west.get_insight_rule_report, RuleName=rules["PKC"], **recently(), http_status=404)
    dynamodb.delete_table(TableName=table)
    with pytest.raises(client.exceptions.ResourceNotFoundException):
        contributors(client, rules["PKC"])


def test_request_metrics_add_up_the_requests_of_all_routers(shared_cluster: LocalCluster) -> None:
    table, region, key = "requests", "eu-north-1", {"pk": {"S": "a"}}
    client, streams = cloudwatch(shared_cluster, region=region), shared_cluster.client("dynamodbstreams", region=region)
    routers = [shared_cluster.dynamodb(router=number, region=region) for number in (0, 1)]
    make_table(routers[0], table, stream_view="KEYS_ONLY")
    for dynamodb in routers:
        dynamodb.put_item(TableName=table, Item=key)
        refusal(dynamodb.put_item, TableName=table, Item=key, ConditionExpression="attribute_not_exists(pk)")
        refusal(dynamodb.describe_table, TableName="missing")
    stream = streams.list_streams(TableName=table)["Streams"][0]
    shards = streams.describe_stream(StreamArn=stream["StreamArn"])["StreamDescription"]["Shards"]
    records = 0
    for shard in shards:
        start = {"StreamArn": stream["StreamArn"], "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = streams.get_shard_iterator(**start)["ShardIterator"]
        records += len(streams.get_records(ShardIterator=iterator)["Records"])

    def counts() -> list[float]:
        return [
            statistic(client, "SuccessfulRequestLatency", "SampleCount", TableName=table, Operation="PutItem"),
            statistic(client, "ConditionalCheckFailedRequests", TableName=table),
            statistic(client, "UserErrors"),
        ]

    wait_until(lambda: counts() == [2, 2, 2], timeout_s=TIMEOUT_S, what="the other router's counts")
    of_stream = {"TableName": table, "Operation": "GetRecords", "StreamLabel": stream["StreamLabel"]}
    assert statistic(client, "ReturnedRecordsCount", **of_stream) == records
    assert statistic(client, "ReturnedBytes", "SampleCount", **of_stream) == len(shards)
    routers[0].delete_table(TableName=table)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_cloudwatch_errors_reach_the_client_with_aws_error_codes(shared_cluster: LocalCluster, protocol: str) -> None:
    client = cloudwatch(shared_cluster, protocol)
    with pytest.raises(client.exceptions.InvalidParameterValueException, match=r"\(InvalidParameterValue\).*of 60"):
        client.get_metric_statistics(Namespace="N", MetricName="M", Statistics=["Sum"], **recently() | {"Period": 61})
    # boto3 compresses a request of this size.
    data = [{"MetricName": "m" * 200, "Value": 1.0}] * 100
    with refused("InvalidAction", "PutMetricData is not supported"):
        client.put_metric_data(Namespace="N", MetricData=data)
    assert "at most" in refusal(client.list_metrics, NextToken="x" * 600_000).message


def test_restored_table_and_new_replica_start_with_contributor_insights_disabled(
    shared_cluster: LocalCluster, dynamodb: Any, new_table: Callable[..., str]
) -> None:
    table, west = new_table(), shared_cluster.dynamodb(region="us-west-2")
    enable_insights(dynamodb, table)
    backup = dynamodb.create_backup(TableName=table, BackupName="insights")["BackupDetails"]["BackupArn"]
    dynamodb.update_table(TableName=table, ReplicaUpdates=[{"Create": {"RegionName": "us-west-2"}}])

    def is_ready() -> bool:
        status = dynamodb.describe_backup(BackupArn=backup)["BackupDescription"]["BackupDetails"]["BackupStatus"]
        replicas = dynamodb.describe_table(TableName=table)["Table"].get("Replicas", [])
        return status == "AVAILABLE" and [replica["ReplicaStatus"] for replica in replicas] == ["ACTIVE"]

    wait_until(is_ready, timeout_s=TIMEOUT_S, what="the backup and the replica")
    dynamodb.restore_table_from_backup(BackupArn=backup, TargetTableName=f"{table}-restored")
    places = [(dynamodb, table), (dynamodb, f"{table}-restored"), (west, table)]
    statuses = [db.describe_contributor_insights(TableName=name)["ContributorInsightsStatus"] for db, name in places]
    assert statuses == ["ENABLED", "DISABLED", "DISABLED"]
    dynamodb.update_table(TableName=table, ReplicaUpdates=[{"Delete": {"RegionName": "us-west-2"}}])
    wait_active(dynamodb, f"{table}-restored")
    dynamodb.delete_backup(BackupArn=backup)


def allow(*actions: str, resource: str = "*", **members: Any) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": list(actions), "Resource": resource} | members


REPORTS = allow("cloudwatch:GetInsightRuleReport", resource="arn:aws:cloudwatch:*:*:insight-rule/DynamoDB*-PKC-*")
OWN_KEY = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["mine"]}}
USERS = {
    "reader": [REPORTS, allow("dynamodb:Scan", "kms:Decrypt", "cloudwatch:ListMetrics")],
    "tenant": [REPORTS, allow("dynamodb:*", Condition=OWN_KEY), allow("kms:Decrypt")],
    "denied": [allow("*"), allow("dynamodb:*") | {"Effect": "Deny"}],
    "nokey": [REPORTS, allow("dynamodb:*")],
}


@pytest.fixture(scope="module")
def secure(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    """A secure cluster in which all regions share their tables."""
    users = {
        name: {
            "access_keys": [{"id": name.upper(), "secret": f"the-secret-key-of-{name}"}],
            "policies": [{"Version": "2012-10-17", "Statement": statements}],
        }
        for name, statements in USERS.items()
    }
    overrides = {"partitions": {"count": 1}, "dynamodb_local": {"shared_db": True}}
    return make_cluster(secure=True, access=json.dumps({"users": users}), overrides=overrides)


def test_contributor_insights_report_requires_cloudwatch_scan_and_kms_permissions(secure: LocalCluster) -> None:
    dynamodb, kms = secure.dynamodb(), secure.client("kms")
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]
    create_table(dynamodb, "Orders", SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key_id})
    assert "kms:Decrypt" in refusal(enable_insights, dynamodb=secure.dynamodb(user="nokey"), table="Orders").message
    rules = enable_insights(dynamodb, "Orders")
    dynamodb.put_item(TableName="Orders", Item={"pk": {"S": "theirs"}})
    for protocol in PROTOCOLS:
        reader = cloudwatch(secure, protocol, user="reader", region="eu-west-1")
        assert contributors(reader, rules["PKC"]) == {"theirs": 3}
        assert len(reader.list_metrics(MetricName="ConsumedWriteCapacityUnits")["Metrics"]) == 1
        assert refusal(contributors, client=reader, rule=rules["PKT"], http_status=403).code == "AccessDenied"
        with refused(message_part="cloudwatch:DescribeInsightRules on resource: *", http_status=403):
            reader.describe_insight_rules()
    for user, text in (("tenant", "dynamodb:Scan"), ("denied", "explicit deny"), ("nokey", "kms:Decrypt")):
        assert text in refusal(contributors, cloudwatch(secure, user=user), rules["PKC"], http_status=403).message
    kms.disable_key(KeyId=key_id)
    assert "DisabledException" in refusal(contributors, client=reader, rule=rules["PKC"]).message
    assert statistic(cloudwatch(secure), "ConsumedWriteCapacityUnits", TableName="Orders") == 1


def test_bad_signature_or_legacy_query_protocol_gets_an_error_that_boto3_can_parse(
    secure: LocalCluster, shared_cluster: LocalCluster
) -> None:
    for protocol in PROTOCOLS:
        client = cloudwatch(secure, protocol, credentials=Credentials("READER", "wrong"))
        assert refusal(client.list_metrics, http_status=403).code == "SignatureDoesNotMatch"
    for cluster in (secure, shared_cluster):
        with refused("UnsupportedProtocol", "Upgrade the AWS SDK"):
            cloudwatch(cluster, "query").list_metrics()


def test_generated_iam_policy_uses_a_wildcard_for_contributor_insights_rules(secure: LocalCluster) -> None:
    make_table(secure.dynamodb(), "Recorded")
    rule = enable_insights(secure.dynamodb(), "Recorded")["PKT"]
    request = f"RuleName={rule!r}, StartTime=0, EndTime=3600, Period=3600"
    program = f"import boto3; boto3.client('cloudwatch').get_insight_rule_report({request})"
    command = ["policy", "record", "--data", str(secure.data), "--", sys.executable, "-c", program]
    done = subprocess.run(
        [sys.executable, "-P", "-m", "trizone_server", *command],
        env=os.environ | {"AWS_ENDPOINT_URL_CLOUDWATCH": "not-a-url"},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
    )
    assert done.returncode == 0, done.stderr
    statements = json.loads(done.stdout)["Statement"]
    assert {statement["Action"][0]: statement["Resource"][0].split(":")[5] for statement in statements} == {
        "cloudwatch:GetInsightRuleReport": "insight-rule/DynamoDBContributorInsights-PKT-Recorded-*",
        "dynamodb:Scan": "table/Recorded",
    }
