"""A secure cluster with a chosen account: every kind of process and every service uses that account."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from dax_clients import dax_client
from in_process_cli import run_on
from refusals import refused
from table_builder import create_table, provisioned

from access.signing import Credentials
from dynamo.arns import DEFAULT_ACCOUNT
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("access", "dynamo/arns.py", "router/access", "topology/settings/account.py"),
]

ACCOUNT = "012345670123"
TABLE = f"arn:aws:dynamodb:us-east-1:{ACCOUNT}:table/orders"
KEY = {"pk": {"S": "a"}}
ACCESS = f"""
users:
  alice:
    access_keys: [{{id: ALICE, secret: the-secret-key-of-alice}}]
    policies:
      - Statement:
          Effect: Allow
          Action: [dynamodb:GetItem, dax:GetItem, sts:AssumeRole]
          Resource: ["{TABLE}", "arn:aws:dax:us-east-1:{ACCOUNT}:cache/*", "arn:aws:iam::{ACCOUNT}:role/app"]
          Condition: {{StringEquals: {{"aws:PrincipalAccount": "{ACCOUNT}", "aws:ResourceAccount": "{ACCOUNT}"}}}}
roles:
  app:
    trust_policy: {{Statement: {{Effect: Allow, Principal: {{AWS: "{ACCOUNT}"}}, Action: "sts:AssumeRole"}}}}
"""
FUNCTION = """
from pathlib import Path
def handler(event, context):
    arns = event["Records"][0]["eventSourceARN"], context.invoked_function_arn
    Path(__file__).with_name("seen").write_text(" ".join(arns))
"""


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster], tmp_path_factory: pytest.TempPathFactory) -> LocalCluster:
    function = tmp_path_factory.mktemp("function") / "note.py"
    function.write_text(FUNCTION)
    functions = [{"name": "note", "target": f"{function}:handler"}]
    overrides = {"account_id": ACCOUNT, "partitions": {"count": 1}, "functions": functions}
    cluster = make_cluster(secure=True, dax=1, access=ACCESS, overrides=overrides)
    db = cluster.dynamodb(retries=True)
    create_table(db, "orders", StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    db.put_item(TableName=TABLE, Item=KEY)
    return cluster


def test_iam_policies_with_the_configured_account_id_apply_to_users_roles_and_dax(cluster: LocalCluster) -> None:
    assert cluster.dynamodb(user="alice").get_item(TableName=TABLE, Key=KEY, ConsistentRead=True)["Item"] == KEY
    cluster.dax_leader()
    with dax_client(cluster, user="alice") as dax:
        assert dax.get_item(TableName="orders", Key=KEY, ConsistentRead=True)["Item"] == KEY

    role = f"arn:aws:iam::{ACCOUNT}:role/app"
    grant = {"Effect": "Allow", "Principal": {"AWS": role}, "Action": "dynamodb:Scan", "Resource": TABLE}
    cluster.dynamodb().put_resource_policy(ResourceArn=TABLE, Policy=json.dumps({"Statement": [grant]}))
    issued = cluster.client("sts", user="alice").assume_role(RoleArn=role, RoleSessionName="one")["Credentials"]
    session = Credentials(issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"])
    assert cluster.dynamodb(credentials=session).scan(TableName="orders", ConsistentRead=True)["Items"] == [KEY]

    with refused("AccessDeniedException", f"only one account: use {ACCOUNT} in ARNs"):
        cluster.dynamodb().get_item(TableName=TABLE.replace(ACCOUNT, DEFAULT_ACCOUNT), Key=KEY)


def test_every_service_reports_the_configured_account_id_instead_of_the_default(cluster: LocalCluster) -> None:
    db, kms, scaling = (cluster.client(name) for name in ("dynamodb", "kms", "application-autoscaling"))
    key = kms.create_key()["KeyMetadata"]
    db.update_table(TableName="orders", BillingMode="PROVISIONED", **provisioned(read=5, write=5))
    target = {"ResourceId": "table/orders", "ScalableDimension": "dynamodb:table:ReadCapacityUnits"}
    scaling.register_scalable_target(ServiceNamespace="dynamodb", MinCapacity=5, MaxCapacity=9, **target)
    responses = [
        cluster.client("sts").get_caller_identity(),
        db.describe_table(TableName="orders"),
        db.create_backup(TableName=TABLE, BackupName="nightly"),
        key,
        kms.get_key_policy(KeyId=key["Arn"], PolicyName="default"),
        scaling.describe_scalable_targets(ServiceNamespace="dynamodb"),
        cluster.client("cloudwatch").list_metrics(IncludeLinkedAccounts=True, OwningAccount=ACCOUNT),
        cluster.client("dax").describe_clusters(),
        run_on(cluster, "backup", "list", "orders", "--json").out,
    ]
    for text in map(str, responses):
        assert ACCOUNT in text
        assert DEFAULT_ACCOUNT not in text


def test_trigger_function_receives_arns_with_the_configured_account(cluster: LocalCluster) -> None:
    stream = cluster.dynamodb().describe_table(TableName="orders")["Table"]["LatestStreamArn"]
    function = f"arn:aws:lambda:us-east-1:{ACCOUNT}:function:note"
    cluster.client("lambda").create_event_source_mapping(
        EventSourceArn=stream, FunctionName="note", StartingPosition="TRIM_HORIZON"
    )
    seen = Path(cluster.settings.functions[0].target).with_name("seen")
    arns = wait_until(lambda: seen.exists() and seen.read_text(), timeout_s=60, what="the function")
    assert arns == f"{stream} {function}"
