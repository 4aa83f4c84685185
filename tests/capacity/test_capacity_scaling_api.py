"""Application Auto Scaling with boto3, on a secure cluster with two routers and short periods."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pytest
from in_process_cli import run_on
from refusals import refusal, refused
from table_builder import GlobalIndex, create_table, provisioned

from access.least_privilege import policy_for
from access.signing import Credentials
from cli.policy.recorder import Recorder
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.rotating("router/capacity", "services/auto_scaling", "services/capacity", "services/cloudwatch"),
]

Json = dict[str, Any]
SERVICE = "application-autoscaling"
CONFIGURATION = "TargetTrackingScalingPolicyConfiguration"
ALL = {"ServiceNamespace": "dynamodb"}
until = partial(wait_until, timeout_s=90)
ACCESS = """
users:
  operator:
    access_keys: [{id: OPERATORKEY000000001, secret: the-secret-of-the-operator}]
    policies:
      - Version: "2012-10-17"
        Statement:
          - {Effect: Allow, Action: "application-autoscaling:*", Resource: "*"}
          - {Effect: Deny, Action: "*", Resource: "*", Condition: {StringEquals: {"aws:ResourceTag/locked": "yes"}}}
"""


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    capacity = {"scaling_period_s": 1, "scale_out_periods": 1, "scale_in_periods": 2, "save_interval_ms": 200}
    return make_cluster(routers=2, secure=True, access=ACCESS, overrides={"capacity": capacity})


class Region:
    """The table `music`, with the index `by_artist`. Each test has its own region."""

    def __init__(self, cluster: LocalCluster, name: str, router: int = 0) -> None:
        self.name = name
        self.db = cluster.dynamodb(region=name, router=router, retries=True)
        self.scaling = cluster.client(SERVICE, region=name, router=1 - router, retries=True)

    def create(self) -> Region:
        units = provisioned(read=1, write=1)
        create_table(self.db, "music", "pk", GlobalIndex("by_artist", "artist", **units), **units)
        return self

    def table(self) -> Json:
        return self.db.describe_table(TableName="music")["Table"]

    def units(self) -> list[int]:
        """The read and write capacity of the table, followed by those of the index."""
        table = self.table()
        both = (table, *table["GlobalSecondaryIndexes"])
        return [part["ProvisionedThroughput"][f"{kind}CapacityUnits"] for part in both for kind in ("Read", "Write")]

    def register(self, target: Json, minimum: int = 1, maximum: int = 4, **members: Any) -> str:
        response = self.scaling.register_scalable_target(**target, MinCapacity=minimum, MaxCapacity=maximum, **members)
        return response["ScalableTargetARN"]

    def targets(self, **filters: Any) -> list[Json]:
        return self.scaling.describe_scalable_targets(**ALL, **filters)["ScalableTargets"]

    def activities(self, target: Json) -> list[str]:
        return [row["Description"] for row in self.scaling.describe_scaling_activities(**target)["ScalingActivities"]]

    def consume(self) -> Region:
        item = {"pk": {"S": "a"}, "artist": {"S": "b"}, "text": {"S": "x" * 30_000}}
        self.db.put_item(TableName="music", Item=item)
        self.db.scan(TableName="music", IndexName="by_artist")
        return self


def target_of(kind: str, index: str = "") -> Json:
    dimension = f"dynamodb:{'index' if index else 'table'}:{kind}CapacityUnits"
    return ALL | {"ResourceId": "table/music" + (index and f"/index/{index}"), "ScalableDimension": dimension}


READS, WRITES, INDEX_READS, INDEX_WRITES = TARGETS = [
    target_of(kind, index) for index in ("", "by_artist") for kind in ("Read", "Write")
]


def policy(target: Json, **configuration: Any) -> Json:
    metric = f"DynamoDB{'Read' if 'Read' in target['ScalableDimension'] else 'Write'}CapacityUtilization"
    tracking = {"TargetValue": 50.0, "PredefinedMetricSpecification": {"PredefinedMetricType": metric}}
    return target | {"PolicyName": "p", "PolicyType": "TargetTrackingScaling", CONFIGURATION: tracking | configuration}


def test_concurrent_changes_of_scaling_targets_are_all_kept_and_described(cluster: LocalCluster) -> None:
    region = Region(cluster, "us-east-1").create()
    scaling = region.scaling

    def set_up(number: int) -> str:
        arn = region.register(TARGETS[number], minimum=10 + number, maximum=100, Tags={"number": str(number)})
        scaling.put_scaling_policy(**policy(TARGETS[number], ScaleInCooldown=60))
        return arn

    with ThreadPoolExecutor(5) as pool:
        updated = pool.submit(region.db.update_table, TableName="music", TableClass="STANDARD_INFREQUENT_ACCESS")
        arns = list(pool.map(set_up, range(4)))
        updated.result()
    assert region.units() == [10, 11, 12, 13]
    assert region.table()["TableClassSummary"]["TableClass"] == "STANDARD_INFREQUENT_ACCESS"
    pages = list(scaling.get_paginator("describe_scalable_targets").paginate(**ALL, PaginationConfig={"PageSize": 3}))
    assert [[row["ScalableTargetARN"] for row in page["ScalableTargets"]] for page in pages] == [arns[:3], arns[3:]]
    (description,) = scaling.describe_scaling_policies(**INDEX_READS, PolicyNames=["p"])["ScalingPolicies"]
    assert policy(INDEX_READS, ScaleInCooldown=60).items() < description.items()
    assert scaling.describe_scaling_policies(**ALL, PolicyNames=["other"])["ScalingPolicies"] == []
    assert scaling.describe_scheduled_actions(**ALL)["ScheduledActions"] == []
    assert Region(cluster, "eu-north-1").targets() == []

    assert region.register(WRITES, minimum=2, maximum=3, SuspendedState={"DynamicScalingInSuspended": True}) == arns[1]
    (description,) = region.targets(ResourceIds=["table/music"], ScalableDimension=WRITES["ScalableDimension"])
    assert (description["MaxCapacity"], description["SuspendedState"]["DynamicScalingInSuspended"]) == (3, True)
    assert region.activities(WRITES) == [f"Setting write capacity units to {units}." for units in (3, 11)]
    scaling.tag_resource(ResourceARN=arns[1], Tags={"team": "music"})
    scaling.untag_resource(ResourceARN=arns[1], TagKeys=["number"])
    assert scaling.list_tags_for_resource(ResourceARN=arns[1])["Tags"] == {"team": "music"}

    backup = region.db.create_backup(TableName="music", BackupName="copy")["BackupDetails"]["BackupArn"]
    region.db.update_table(TableName="music", BillingMode="PAY_PER_REQUEST")
    assert "PAY_PER_REQUEST table mode is not scalable" in refusal(region.register, READS).message
    scaling.delete_scaling_policy(**READS, PolicyName="p")
    scaling.deregister_scalable_target(**WRITES)
    assert len(scaling.describe_scaling_policies(**ALL)["ScalingPolicies"]) == 2
    region.db.update_table(TableName="music", GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by_artist"}}])
    assert [target["ScalableTargetARN"] for target in region.targets()] == arns[:1]
    described = partial(region.db.describe_backup, BackupArn=backup)
    until(lambda: described()["BackupDescription"]["BackupDetails"]["BackupStatus"] == "AVAILABLE", what="the backup")
    region.db.restore_table_from_backup(TargetTableName="restored", BackupArn=backup)
    until(lambda: "GlobalSecondaryIndexes" not in region.table(), what="the index is deleted")
    region.db.delete_table(TableName="music")
    assert region.targets() == []
    assert str(refusal(scaling.deregister_scalable_target, **READS)).startswith("ObjectNotFoundException: No scalable")


def test_bad_requests_are_refused_and_change_nothing(cluster: LocalCluster) -> None:
    region = Region(cluster, "us-east-2").create()
    scaling, arn = region.scaling, region.register(READS)
    register, put = scaling.register_scalable_target, scaling.put_scaling_policy
    put(**policy(READS, DisableScaleIn=True))
    before, bounds = region.targets(), {"MinCapacity": 1, "MaxCapacity": 2}
    for operation, request, text in [
        (register, WRITES, "must be specified when registering"),
        (register, READS | {"MinCapacity": 5}, "Maximum capacity cannot be less than minimum capacity"),
        (register, READS | {"MinCapacity": 0}, "Minimum capacity cannot be less than 1"),
        (register, READS | {"Tags": {"a": "b"}}, "tried to tag already exists"),
        (register, READS | bounds | {"ResourceId": "table/ghost"}, "DynamoDB table does not exist: table/ghost"),
        (register, target_of("Read", "ghost") | bounds, "DynamoDB index does not exist"),
        (register, INDEX_READS | {"ResourceId": "table/music"}, "Unsupported service namespace, resource type"),
        (register, READS | {"ServiceNamespace": "ecs"}, "only the service namespace dynamodb"),
        (register, READS | {"ScalableDimension": "size"}, "Member must satisfy enum value set"),
        (put, policy(WRITES), "ObjectNotFoundException: No scalable target registered"),
        (put, policy(READS) | {"PolicyName": "second"}, "Only one TargetTrackingScaling policy"),
        (put, policy(READS) | {"PolicyType": "StepScaling"}, "only supports the policy type"),
        (put, policy(WRITES) | READS, "only supports the following predefined metric types: DynamoDBRead"),
        (put, policy(READS, TargetValue=91), "between '10.0' and '90.0'"),
        (put, policy(READS, ScaleInCooldown=-1), "cannot be less than 0"),
        (put, policy(READS, CustomizedMetricSpecification={}), "does not support CustomizedMetricSpecification"),
        (scaling.delete_scaling_policy, READS | {"PolicyName": "other"}, "ObjectNotFoundException: No scaling policy"),
        (scaling.describe_scalable_targets, ALL | {"NextToken": "x"}, "InvalidNextTokenException"),
        (scaling.describe_scaling_policies, ALL | {"ScalableDimension": READS["ScalableDimension"]}, "a resource ID"),
        (scaling.tag_resource, {"ResourceARN": arn, "Tags": {str(n): "" for n in range(51)}}, "50 user tags"),
        (scaling.tag_resource, {"ResourceARN": arn, "Tags": {"aws:x": ""}}, "system tags"),
        (scaling.list_tags_for_resource, {"ResourceARN": arn + "0"}, "ResourceNotFoundException"),
        (scaling.put_scheduled_action, READS | {"ScheduledActionName": "x"}, "PutScheduledAction is not supported"),
    ]:
        assert text in str(refusal(operation, **request))
    assert region.targets() == before


def test_auto_scaling_calls_require_iam_permissions(cluster: LocalCluster) -> None:
    region = Region(cluster, "us-west-2").create()
    arn = region.register(READS, Tags={"locked": "yes"})
    operator = cluster.client(SERVICE, region=region.name, user="operator")
    assert len(operator.describe_scalable_targets(**ALL)["ScalableTargets"]) == 1
    with refused(message_part=f"DeregisterScalableTarget on resource: {arn}"):
        operator.deregister_scalable_target(**READS)
    assert "dynamodb:DescribeTable" in refusal(operator.register_scalable_target, **WRITES).message

    recorder = Recorder(ClusterFolder(cluster.data))
    variables = recorder.start({})
    names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
    credentials = Credentials(*(variables.get(name, "") for name in names))
    cluster.client(SERVICE, region=region.name, credentials=credentials).register_scalable_target(**READS)
    statements = policy_for(recorder.finish().needs)["Statement"]
    assert [(statement["Action"], statement["Resource"][0].rpartition(":")[2]) for statement in statements] == [
        (["application-autoscaling:RegisterScalableTarget"], "scalable-target/*"),
        (["dynamodb:DescribeTable", "dynamodb:UpdateTable"], "table/music"),
    ]


def test_global_table_scales_out_and_in_with_its_busiest_region(cluster: LocalCluster) -> None:
    idle, busy = Region(cluster, "eu-west-1").create(), Region(cluster, "eu-west-2", router=1)
    idle.db.update_table(TableName="music", ReplicaUpdates=[{"Create": {"RegionName": busy.name}}])
    until(lambda: [row["ReplicaStatus"] for row in idle.table().get("Replicas", ())] == ["ACTIVE"], what="the replica")
    until(lambda: busy.table()["TableStatus"] == "ACTIVE", what="the replica's table")
    update = {"MinimumUnits": 2, "MaximumUnits": 4, "ScalingPolicyUpdate": {CONFIGURATION: {"TargetValue": 50}}}
    idle.db.update_table_replica_auto_scaling(TableName="music", ProvisionedWriteCapacityAutoScalingUpdate=update)
    assert idle.units() == [1, 2, 1, 1]
    busy.register(INDEX_READS)
    busy.scaling.put_scaling_policy(**policy(INDEX_READS))
    until(lambda: len(busy.targets()) == 2, what="the shared target")
    (shared,) = idle.targets()
    assert (shared["ScalableDimension"], shared["MaxCapacity"]) == (WRITES["ScalableDimension"], 4)
    replicas = busy.db.describe_table_replica_auto_scaling(TableName="music")["TableAutoScalingDescription"]["Replicas"]
    reads = [replica["GlobalSecondaryIndexes"][0]["ProvisionedReadCapacityAutoScalingSettings"] for replica in replicas]
    assert [settings.get("MaximumUnits") for settings in reads] == [None, 4]

    until(lambda: (busy.consume().units(), idle.units()) == ([1, 4, 4, 1], [1, 4, 1, 1]), what="scaling out")
    until(lambda: (busy.units(), idle.units()) == ([1, 2, 1, 1], [1, 2, 1, 1]), what="scaling in")
    assert idle.activities(WRITES)[:2] == [f"Setting write capacity units to {units}." for units in (2, 4)]
    assert not [name for name in cluster.router_names if "scaling_failed" in cluster.log_text(name)]

    assert run_on(cluster, "reset", "--force").code == 0
    assert (busy.targets(), idle.activities(WRITES)) == ([], [])
