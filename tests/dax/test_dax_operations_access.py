"""The caller's permissions for tables apply to hits, and to the request that the client sent."""

from copy import deepcopy

import orjson
import pytest
from dax_operations_bench import TABLE, allow, item, key, on_bench, same_error, user
from refusals import refused

from access.callers import ROOT, UNRESTRICTED, Caller
from access.recording import Recording
from dax.operations.tables import item_prefix
from topology.catalog.tables import SYSTEM_REGION

pytestmark = pytest.mark.unit

REGION = "us-east-1"
DENIED = "AccessDeniedException"
ADD = {"Key": key(), "UpdateExpression": "ADD v :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
READS = [("GetItem", {"Key": key()}), ("BatchGetItem", {"RequestItems": {TABLE: {"Keys": [key()]}}}), ("Scan", {})]
OWN_KEYS = allow(**{"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["mine"]}})
DENY_ALL = {"Effect": "Deny", "Principal": "*", "Action": ["dynamodb:GetItem", "dynamodb:UpdateItem"], "Resource": "*"}


@on_bench()
async def test_denied_caller_can_neither_read_nor_invalidate_cached_items(bench):
    await bench.dax("PutItem", Item=item())
    await bench.dax("Scan")
    caller = user(allow("dynamodb:DescribeTable"))
    for operation, request in [*READS, ("UpdateItem", ADD), ("DeleteItem", {"Key": key()})]:
        error = await same_error(bench.dax(operation, caller, **request), bench.http(operation, caller, **request))
        assert error.code == DENIED
    assert await bench.cached() == item()
    assert len(bench.tables.calls) == 2


@on_bench()
async def test_leading_keys_policy_condition_is_enforced_on_cache_hits(bench):
    caller = user(OWN_KEYS)
    for name in ("mine", "theirs"):
        await bench.dax("PutItem", Item=item(name))
    assert await bench.dax("GetItem", caller, Key=key("mine")) == {"Item": item("mine")}
    with refused(DENIED):
        await bench.dax("GetItem", caller, Key=key("theirs"))


@on_bench()
async def test_caller_limited_to_some_attributes_cannot_read_the_others_from_the_cache(bench):
    conditions = {
        "ForAllValues:StringEquals": {"dynamodb:Attributes": ["pk", "v"]},
        "StringEquals": {"dynamodb:Select": "SPECIFIC_ATTRIBUTES"},
    }
    caller = user(allow("dynamodb:GetItem", **conditions))
    await bench.http("PutItem", Item=item() | {"secret": {"S": "x"}})
    assert await bench.dax("GetItem", caller, Key=key(), ProjectionExpression="v") == {"Item": {"v": {"N": "1"}}}
    assert "secret" in await bench.cached()
    for request in ({}, {"ProjectionExpression": "secret"}):
        with refused(DENIED):
            await bench.dax("GetItem", caller, Key=key(), **request)


@on_bench()
async def test_update_is_cached_even_if_the_caller_has_no_read_permission(bench):
    caller = user(allow("dynamodb:UpdateItem", StringEquals={"dynamodb:ReturnValues": ["NONE", "UPDATED_NEW"]}))
    assert await bench.dax("UpdateItem", caller, **ADD) == {}
    assert await bench.cached() == item("a", 1)
    assert not bench.tables.calls
    await bench.dax("UpdateItem", caller, ReturnValues="UPDATED_NEW", **ADD)
    with refused(DENIED):
        await bench.dax("UpdateItem", caller, ReturnValues="ALL_NEW", **ADD)
    assert await bench.cached() == item("a", 2)


@on_bench()
async def test_generated_iam_policy_omits_the_internal_requests_of_the_cache(bench):
    recordings = Recording(), Recording()
    for send, recording in zip((bench.dax, bench.http), recordings, strict=True):
        caller = Caller(ROOT, recording=recording, is_checked=False)
        await send("GetItem", caller, Key=key(), ProjectionExpression="v")
        await send("UpdateItem", caller, **ADD)
    assert recordings[0].to_json()["Needs"] == recordings[1].to_json()["Needs"]


@pytest.mark.parametrize(("operation", "request_"), [READS[0], ("UpdateItem", ADD)], ids=["get", "update"])
@on_bench()
async def test_permissions_are_rechecked_when_the_table_is_recreated_during_a_request(bench, operation, request_):
    async def recreate():
        policy = orjson.dumps({"Version": "2012-10-17", "Statement": [DENY_ALL]}).decode()
        await bench.recreate(ResourcePolicy=policy)
        await bench.http("PutItem", Item=item())

    bench.tables.after_check = recreate
    with refused(DENIED):
        await bench.dax(operation, user(allow()), **request_)
    assert await bench.get() == item()


@on_bench()
async def test_cached_reads_are_refused_when_the_kms_key_of_the_table_is_disabled(bench):
    await bench.dax("PutItem", Item=item())
    await bench.dax("Scan")
    catalog = deepcopy(bench.database.newest_catalog())
    catalog.version += 100
    (table,) = (entry for entry in catalog.tables if entry.name == TABLE)
    table.revision += 1
    table.key_problem.code, table.key_problem.message = "DisabledException", "The key is disabled."
    bench.core.copy.replace(catalog)
    for operation, request in READS:
        with refused() as error:
            await bench.dax(operation, **request)
        assert error.message.startswith("KMS key disabled error")
    assert bench.methods.hit_prefix(TABLE, UNRESTRICTED, REGION) is None


@on_bench()
async def test_item_level_permissions_are_checked_on_every_cache_hit(bench):
    prefix = item_prefix(bench.core.copy.tables.find(REGION, TABLE))
    full, limited = user(allow()), user(OWN_KEYS)
    assert bench.methods.hit_prefix(TABLE, full, REGION) is None
    for caller, expected in ((UNRESTRICTED, prefix), (full, prefix), (limited, None)):
        await bench.dax("GetItem", caller, Key=key("mine"))
        assert bench.methods.hit_prefix(TABLE, caller, REGION) == expected
    assert bench.node.caches.hit(prefix + b"mine", bench.core.cluster.clock.monotonic()) == b""
    assert bench.methods.hit_prefix("jobs", UNRESTRICTED, SYSTEM_REGION) is None
    await bench.create("other")
    assert bench.methods.hit_prefix(TABLE, full, REGION) is None
