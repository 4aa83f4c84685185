"""Every operation that takes an ARN, with the ARNs that a client builds for another AWS partition or account."""

import uuid

import pytest
from refusals import refused
from stream_reader import StreamReader
from table_builder import create_table

from dynamo.requests.model import input_shape
from scripts.api_remarks import all_operations
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

KEY = {"pk": {"S": "a"}}
TAGS = [{"Key": "k", "Value": "v"}]


def in_china(arn):
    return arn.replace("arn:aws:", "arn:aws-cn:")


@pytest.fixture(scope="module")
def db(shared_cluster):
    return shared_cluster.dynamodb(retries=True)


@pytest.fixture(scope="module")
def table(db):
    name = f"named-{uuid.uuid4().hex[:8]}"
    create_table(db, name, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    yield db.describe_table(TableName=name)["Table"]
    db.delete_table(TableName=in_china(db.describe_table(TableName=name)["Table"]["TableArn"]))


def test_item_operations_accept_a_table_arn(db, table):
    arn = in_china(table["TableArn"])
    target = {"TableName": arn, "Key": KEY}
    db.batch_write_item(RequestItems={arn: [{"PutRequest": {"Item": KEY}}]})
    db.transact_write_items(TransactItems=[{"Put": {"TableName": arn, "Item": KEY}}])
    assert db.batch_get_item(RequestItems={arn: {"Keys": [KEY], "ConsistentRead": True}})["Responses"] == {arn: [KEY]}
    assert db.transact_get_items(TransactItems=[{"Get": target}])["Responses"] == [{"Item": KEY}]
    assert db.execute_statement(Statement=f'SELECT * FROM "{arn}"', ConsistentRead=True)["Items"] == [KEY]
    assert db.delete_item(**target, ReturnConsumedCapacity="TOTAL")["ConsumedCapacity"]["TableName"] == arn


def test_table_operations_accept_an_arn_and_deny_another_account(db, table):
    methods = {name: getattr(db, method) for method, name in db.meta.method_to_api_mapping.items()}
    checked = []
    for name in sorted(methods.keys() & all_operations()):
        if not name.startswith(("Describe", "List", "Scan")) or name == "DescribeTableReplicaAutoScaling":
            continue
        for member in input_shape(name).members:
            if member.name in ("TableName", "TableArn", "ResourceArn"):
                methods[name](**{member.name: in_china(table["TableArn"])})
                with refused("AccessDeniedException", "Trizone has only one account"):
                    methods[name](**{member.name: table["TableArn"].replace("0" * 12, "1" * 12)})
                checked.append(name)
    assert {"DescribeTable", "ListBackups", "ListExports", "ListImports", "ListTagsOfResource"} <= set(checked)


def test_stream_arn_may_name_any_aws_partition(shared_cluster, db, table):
    streams, arn = StreamReader(shared_cluster.endpoint(), table["TableName"]).client, table["LatestStreamArn"]
    shard = streams.describe_stream(StreamArn=in_china(arn))["StreamDescription"]["Shards"][0]["ShardId"]
    iterator = streams.get_shard_iterator(StreamArn=in_china(arn), ShardId=shard, ShardIteratorType="LATEST")
    assert streams.get_records(ShardIterator=iterator["ShardIterator"])["Records"] == []
    assert streams.list_streams(TableName=table["TableName"], ExclusiveStartStreamArn=in_china(arn))["Streams"] == []
    db.tag_resource(ResourceArn=in_china(arn), Tags=TAGS)
    assert db.list_tags_of_resource(ResourceArn=arn)["Tags"] == TAGS


def test_backup_operations_accept_arns_with_the_aws_cn_prefix(db, table):
    arn = db.create_backup(TableName=in_china(table["TableArn"]), BackupName="named")["BackupDetails"]["BackupArn"]

    def status():
        return db.describe_backup(BackupArn=in_china(arn))["BackupDescription"]["BackupDetails"]["BackupStatus"]

    wait_until(lambda: status() == "AVAILABLE", timeout_s=90, what="the backup")
    assert db.delete_backup(BackupArn=in_china(arn))["BackupDescription"]["BackupDetails"]["BackupArn"] == arn
