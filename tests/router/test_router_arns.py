"""ARNs in place of names, and the tags and policies of streams."""

import orjson
import pytest
from control_bench import ARN, NOT_FOUND, VALIDATION, Bench
from refusals import refusal
from table_builder import table_definition

from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

STREAM = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
TAG = {"Key": "scope", "Value": "stream"}
POLICY = '{"Statement":[{"Resource":"*"}]}'


@pytest.fixture
def bench():
    return Bench()


def advance(bench, arn):
    """Move a stream to its next state, as the nodes do."""
    stream = bench.copy.streams[arn]
    bench.apply(pb.CatalogCommand(advance_stream=pb.AdvanceStream(stream_id=stream.stream_id, left=stream.state)))


def streamed_table(bench, name="music"):
    arn = bench.create_table(name=name, StreamSpecification=STREAM)["LatestStreamArn"]
    if bench.copy.streams[arn].state == pb.STREAM_ENABLING:
        advance(bench, arn)
    return arn


def test_create_table_accepts_an_arn_only_for_the_request_region_and_account(bench):
    assert bench.call("CreateTable", **table_definition(ARN))["TableDescription"]["TableName"] == "music"
    elsewhere = ARN.replace("us-east-1", "eu-west-1")
    assert refusal(bench.call, "CreateTable", **table_definition(elsewhere)) == (
        VALIDATION,
        f"1 validation error detected: Invalid AWS region in '{elsewhere}'",
    )
    other_account = ARN.replace("0" * 12, "1" * 12)
    assert refusal(bench.call, "CreateTable", **table_definition(other_account)).code == "AccessDeniedException"
    for ending in ("!", "/index/one", "c" * 255):
        assert refusal(bench.call, "CreateTable", **table_definition(ARN + ending)).code == VALIDATION
    assert refusal(bench.call, "CreateTable", **table_definition(ARN.replace("music", ARN))).code == VALIDATION


@pytest.mark.parametrize("name", ["music", "stream"])
def test_a_stream_has_tags_and_a_policy_of_its_own(bench, name):
    stream = streamed_table(bench, name)
    table = ARN.replace("music", name)
    bench.call("TagResource", ResourceArn=stream, Tags=[TAG])
    revision = bench.call("PutResourcePolicy", ResourceArn=stream, Policy=POLICY)
    assert bench.call("ListTagsOfResource", ResourceArn=stream) == {"Tags": [TAG]}
    assert bench.call("GetResourcePolicy", ResourceArn=stream) == {"Policy": POLICY} | revision
    assert bench.call("ListTagsOfResource", ResourceArn=table) == {"Tags": []}
    assert refusal(bench.call, "GetResourcePolicy", ResourceArn=table).code == "PolicyNotFoundException"
    bench.call("UntagResource", ResourceArn=stream, TagKeys=["scope"])
    assert bench.call("DeleteResourcePolicy", ResourceArn=stream) == revision
    assert bench.call("ListTagsOfResource", ResourceArn=stream) == {"Tags": []}
    assert refusal(bench.call, "GetResourcePolicy", ResourceArn=stream).code == "PolicyNotFoundException"


def test_tagging_or_setting_a_policy_on_a_nonexistent_stream_fails(bench):
    absent = streamed_table(bench) + "0"
    assert refusal(bench.call, "TagResource", ResourceArn=absent, Tags=[TAG]) == (
        NOT_FOUND,
        f"Requested resource not found: ResourceArn: {absent} not found",
    )
    assert refusal(bench.call, "PutResourcePolicy", ResourceArn=absent, Policy=POLICY).code == NOT_FOUND


def test_new_stream_has_no_tags_and_an_expired_stream_loses_its_tags(bench):
    old = streamed_table(bench)
    bench.call("TagResource", ResourceArn=old, Tags=[TAG])
    bench.update(StreamSpecification={"StreamEnabled": False})
    advance(bench, old)
    new = bench.update(StreamSpecification=STREAM)["LatestStreamArn"]
    assert bench.call("ListTagsOfResource", ResourceArn=new) == {"Tags": []}
    assert bench.call("ListTagsOfResource", ResourceArn=old) == {"Tags": [TAG]}
    advance(bench, old)
    bench.call("TagResource", ResourceArn=new, Tags=[TAG])
    stored = orjson.loads(bench.state.catalog.tables[0].settings_json)["StreamSettings"]
    assert list(stored) == [new.rpartition("/")[2]]


def test_stream_tags_are_deleted_with_the_table(bench):
    stream = streamed_table(bench)
    bench.call("TagResource", ResourceArn=stream, Tags=[TAG])
    bench.replace_concurrently()
    bench.copy.replace(bench.state.catalog)
    assert refusal(bench.call, "ListTagsOfResource", ResourceArn=stream).code == NOT_FOUND


def test_global_table_settings_replication_mode_is_stored_and_described(bench):
    member = "GlobalTableSettingsReplicationMode"
    assert member not in bench.create_table()
    for mode in ("ENABLED", "DISABLED"):
        assert bench.update(**{member: mode})[member] == bench.describe()[member] == mode
    assert "Only ENABLED and DISABLED" in refusal(bench.update, **{member: "ENABLED_WITH_OVERRIDES"}).message


def test_multi_account_replica_is_refused_as_unsupported(bench):
    request = {"TableName": "music", "GlobalTableSourceArn": ARN, "GlobalTableSettingsReplicationMode": "ENABLED"}
    assert refusal(bench.call, "CreateTable", **request) == (
        VALIDATION,
        "Multi-account global tables (GlobalTableSourceArn): not supported by this version of Trizone",
    )
