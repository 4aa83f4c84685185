"""The management API of DAX and the report of `trizone dax`, over an in-memory table of jobs and stub cache nodes."""

import asyncio
import io
import json
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import botocore.session
import pytest
from botocore.validate import ParamValidator
from refusals import refused
from rich.console import Console

from access.callers import UNRESTRICTED, Caller, Need
from cli.dax import tables
from dax.control.calls import Control
from dax.control.endpoint import HANDLERS, run_operation
from dax.control.group_api import COMMAND_GROUP, GROUPS_MAX, set_ttls, use_default_group
from dax.control.nodes import Replies
from dax.control.parameters import DEFAULT_GROUP, effective_ttls
from dax.control.report import dax_problems, dax_report
from services.jobs.table import Job
from topology.settings.loader import load_settings
from wire.dax_pb2 import DaxCacheStatus, DaxStatus

pytestmark = pytest.mark.unit

MODEL = botocore.session.get_session().get_service_model("dax")
ARN = "arn:aws:dax:us-east-1:000000000000:cache/trizone"
CLUSTER = {"ClusterName": "trizone"}
NEW_CLUSTER = {"NodeType": "dax.t3.small", "ReplicationFactor": 3, "IamRoleArn": "arn"}
INVALID = "InvalidParameterValueException"


class MemoryJobs:
    """One record. Every call yields, so that concurrent changes interleave."""

    def __init__(self) -> None:
        self.record: Job | None = None

    async def get(self, _kind: str, _id: str) -> Job | None:
        await asyncio.sleep(0)
        return self.record

    async def put(self, job: Job) -> bool:
        await asyncio.sleep(0)
        self.record = self.record or job
        return self.record is job

    async def update(self, job: Job, changes: dict[str, Any], *, same: tuple[str, ...]) -> Job | None:
        await asyncio.sleep(0)
        if any(getattr(job, name) != getattr(self.record, name) for name in same):
            return None
        self.record = replace(job, **json.loads(json.dumps(changes)))
        return self.record


class Api:
    """Its cache nodes learn of a change only through a reload."""

    def __init__(self, settings: str = "dax: {item_ttl_ms: 7000}", jobs: Any = None) -> None:
        self.settings = load_settings(settings, "cluster.yaml")
        self.jobs = jobs or MemoryJobs()
        self.ttls = (self.settings.dax.item_ttl_ms, self.settings.dax.query_ttl_ms)
        self.down: set[str] = set()
        self.needs: list[tuple[str, str]] = []
        self.control = Control(self.settings, self.jobs, self._status, self._reload)

    async def _status(self) -> Replies:
        status = DaxStatus(items=DaxCacheStatus(ttl_ms=self.ttls[0]), queries=DaxCacheStatus(ttl_ms=self.ttls[1]))
        return {node.id: "no connection" if node.id in self.down else status for node in self.settings.dax.nodes}

    async def _reload(self) -> Replies:
        self.ttls = await effective_ttls(self.jobs, self.settings.dax)
        return await self._status()

    def _require(self, _caller: Caller, needs: Iterable[Need], _region: str) -> None:
        self.needs = [(need.action, need.resource) for need in needs]

    async def run(self, operation: str, **request: Any) -> Any:
        body = json.dumps(request).encode()
        response = await run_operation(self.control, self._require, UNRESTRICTED, "us-east-1", operation, body)
        report = ParamValidator().validate(response, MODEL.operation_model(operation).output_shape)
        assert not report.has_errors(), report.generate_report()
        return response

    def __call__(self, operation: str, **request: Any) -> Any:
        return asyncio.run(self.run(operation, **request))

    def values(self, group: str) -> dict[str, str]:
        parameters = self("DescribeParameters", ParameterGroupName=group)["Parameters"]
        return {parameter["ParameterName"]: parameter["ParameterValue"] for parameter in parameters}

    def cluster(self) -> Any:
        (cluster,) = self("DescribeClusters")["Clusters"]
        return cluster


def parameters(group: str, *pairs: tuple[str, str]) -> dict[str, Any]:
    values = [{"ParameterName": name, "ParameterValue": value} for name, value in pairs]
    return {"ParameterGroupName": group, "ParameterNameValues": values}


def item_ttl(group: str, value: str) -> dict[str, Any]:
    return parameters(group, ("record-ttl-millis", value))


def tags(*keys: str) -> dict[str, Any]:
    return {"ResourceName": ARN, "Tags": [{"Key": key} for key in keys]}


def test_every_operation_of_the_service_model_has_a_handler() -> None:
    assert sorted(HANDLERS) == sorted(MODEL.operation_names)


def test_describe_clusters_reports_the_actual_state_of_the_nodes() -> None:
    api = Api("dax: {role: cache}")
    api.down = {"d1"}
    cluster = api.cluster()
    assert (cluster["ClusterArn"], cluster["IamRoleArn"]) == (ARN, "arn:aws:iam::000000000000:role/cache")
    assert (cluster["Status"], cluster["TotalNodes"], cluster["ActiveNodes"]) == ("available", 3, 2)
    assert cluster["ClusterDiscoveryEndpoint"] == {"Address": "127.0.0.1", "Port": 8112, "URL": "dax://127.0.0.1:8112"}
    assert [(node["AvailabilityZone"], node["NodeStatus"]) for node in cluster["Nodes"]] == [
        ("az-a", "unavailable"),
        ("az-b", "available"),
        ("az-c", "available"),
    ]
    assert cluster["ParameterGroup"]["ParameterApplyStatus"] == "in-sync"
    api.ttls = (1, 1)
    assert api.cluster()["ParameterGroup"]["ParameterApplyStatus"] == "applying"
    api.down = {"d1", "d2", "d3"}
    assert api.cluster()["Status"] == "unavailable"
    assert api.jobs.record is None


def test_ttl_changes_in_the_active_parameter_group_take_effect_immediately() -> None:
    api = Api()
    assert api.values(DEFAULT_GROUP) == {"query-ttl-millis": "300000", "record-ttl-millis": "7000"}
    api("CreateParameterGroup", ParameterGroupName="Short")
    api("UpdateParameterGroup", **parameters("short", ("query-ttl-millis", "0")))
    assert api.ttls == (7000, 300_000)
    api("UpdateCluster", **CLUSTER, ParameterGroupName="SHORT", Description="é")
    assert api.ttls == (7000, 0)
    api("UpdateParameterGroup", **item_ttl("short", "50"))
    assert (api.ttls, api.values("short")) == ((50, 0), {"query-ttl-millis": "0", "record-ttl-millis": "50"})
    cluster = api("UpdateCluster", **CLUSTER, PreferredMaintenanceWindow="Sun:01:00-sun:02:00")["Cluster"]
    assert (cluster["Description"], cluster["ParameterGroup"]["ParameterGroupName"]) == ("é", "short")
    with refused("InvalidParameterGroupStateFault"):
        api("DeleteParameterGroup", ParameterGroupName="short")
    api("UpdateCluster", **CLUSTER, ParameterGroupName=DEFAULT_GROUP)
    api("DeleteParameterGroup", ParameterGroupName="short")
    assert (api.ttls, len(api("DescribeParameterGroups")["ParameterGroups"])) == ((7000, 300_000), 1)


def test_ttl_command_edits_a_custom_parameter_group_but_never_the_default() -> None:
    api = Api()
    assert asyncio.run(set_ttls(api.control, item_ttl_ms=1, query_ttl_ms=None))["parameter_group"] == COMMAND_GROUP
    asyncio.run(set_ttls(api.control, item_ttl_ms=None, query_ttl_ms=0))
    assert api.ttls == (1, 0)
    asyncio.run(use_default_group(api.control))
    asyncio.run(set_ttls(api.control, item_ttl_ms=None, query_ttl_ms=2))
    assert api.ttls == (7000, 2)
    api("CreateParameterGroup", ParameterGroupName="mine")
    api("UpdateCluster", **CLUSTER, ParameterGroupName="mine")
    assert asyncio.run(set_ttls(api.control, item_ttl_ms=3, query_ttl_ms=None))["parameter_group"] == "mine"


def test_parameter_group_quota_counts_concurrently_created_groups() -> None:
    api, names = Api(), [f"group-{number:02}" for number in range(GROUPS_MAX)]

    async def create_all() -> None:
        await asyncio.gather(*(api.run("CreateParameterGroup", ParameterGroupName=name) for name in names))

    asyncio.run(create_all())
    with refused("ParameterGroupQuotaExceededFault"):
        api("CreateParameterGroup", ParameterGroupName="more")
    first = api("DescribeParameterGroups", MaxResults=20)
    api("DeleteParameterGroup", ParameterGroupName=names[0])
    last = api("DescribeParameterGroups", MaxResults=20, NextToken=first["NextToken"])
    listed = [group["ParameterGroupName"] for page in (first, last) for group in page["ParameterGroups"]]
    assert (listed, "NextToken" in last) == ([DEFAULT_GROUP, *names], False)


def test_tags_are_added_replaced_and_removed() -> None:
    api = Api()
    api("TagResource", **tags("b", "a"))
    api("TagResource", ResourceName=ARN, Tags=[{"Key": "b", "Value": "2"}])
    api("UntagResource", ResourceName=ARN, TagKeys=["a"])
    assert api("ListTags", ResourceName=ARN) == {"Tags": [{"Key": "b", "Value": "2"}]}
    with refused("TagQuotaPerResourceExceeded"):
        api("TagResource", **tags(*map(str, range(50))))


def test_describe_clusters_is_empty_when_dax_is_disabled() -> None:
    before = Api()
    asyncio.run(set_ttls(before.control, item_ttl_ms=1, query_ttl_ms=1))
    api = Api("dax: false", before.jobs)
    assert api("DescribeClusters") == {"Clusters": []}
    with refused("ClusterNotFoundFault", "trizone up --dax"):
        api("DescribeClusters", ClusterNames=["trizone"])
    with refused(INVALID, "trizone up --dax"):
        api("CreateCluster", **CLUSTER, **NEW_CLUSTER)
    api("DeleteParameterGroup", ParameterGroupName=COMMAND_GROUP)
    assert before.cluster()["ParameterGroup"]["ParameterGroupName"] == DEFAULT_GROUP


@pytest.mark.parametrize(
    ("operation", "given", "code", "text"),
    [
        ("CreateCluster", CLUSTER | NEW_CLUSTER, "ClusterAlreadyExistsFault", ""),
        ("CreateCluster", {"ClusterName": "b"} | NEW_CLUSTER, "ClusterQuotaForCustomerExceededFault", "dax.name"),
        ("DeleteCluster", CLUSTER, INVALID, "--no-dax"),
        ("DeleteCluster", {"ClusterName": "b"}, "ClusterNotFoundFault", "name is trizone"),
        ("IncreaseReplicationFactor", CLUSTER | {"NewReplicationFactor": 4}, INVALID, "dax.nodes"),
        ("DecreaseReplicationFactor", CLUSTER | {"NewReplicationFactor": 2}, INVALID, "dax.nodes"),
        ("RebootNode", CLUSTER | {"NodeId": "d1"}, INVALID, "trizone stop"),
        ("RebootNode", CLUSTER | {"NodeId": "n1"}, "NodeNotFoundFault", "n1"),
        ("DescribeEvents", {"StartTime": 1.5}, INVALID, "trizone logs"),
        ("CreateSubnetGroup", {"SubnetGroupName": "a", "SubnetIds": []}, "SubnetNotAllowedFault", "no VPC"),
        ("UpdateSubnetGroup", {"SubnetGroupName": "a"}, "SubnetGroupNotFoundFault", ""),
        ("DeleteSubnetGroup", {"SubnetGroupName": "a"}, "SubnetGroupNotFoundFault", ""),
        ("DescribeSubnetGroups", {"SubnetGroupNames": ["a"]}, "SubnetGroupNotFoundFault", ""),
        ("DescribeClusters", {"MaxResults": 19}, INVALID, "MaxResults"),
        ("DescribeClusters", {"NextToken": "x"}, INVALID, "NextToken"),
        ("DescribeClusters", {"ClusterNames": [None]}, "ValidationException", "null"),
        ("DescribeClusters", {"ClusterNames": ["trizone"] * 101}, INVALID, "at most 100"),
        ("DescribeClusters", {"ClusterNames": "trizone"}, "SerializationException", ""),
        ("UpdateCluster", {}, "ValidationException", "clusterName"),
        ("UpdateCluster", CLUSTER, "InvalidParameterCombinationException", ""),
        ("UpdateCluster", CLUSTER | {"ParameterGroupName": "b"}, "ParameterGroupNotFoundFault", ""),
        ("UpdateCluster", CLUSTER | {"Description": "x" * 256}, INVALID, "255"),
        ("UpdateCluster", CLUSTER | {"PreferredMaintenanceWindow": "sunday"}, INVALID, "ddd:hh24"),
        ("UpdateCluster", CLUSTER | {"SecurityGroupIds": ["sg"]}, INVALID, "no VPC"),
        ("UpdateCluster", CLUSTER | {"NotificationTopicArn": "arn"}, INVALID, "no SNS"),
        ("CreateParameterGroup", {"ParameterGroupName": "A"}, "ParameterGroupAlreadyExistsFault", ""),
        ("CreateParameterGroup", {"ParameterGroupName": DEFAULT_GROUP}, INVALID, "identifier"),
        ("CreateParameterGroup", {"ParameterGroupName": "b--c"}, INVALID, "identifier"),
        ("DeleteParameterGroup", {"ParameterGroupName": DEFAULT_GROUP}, INVALID, "cannot be deleted"),
        ("DeleteParameterGroup", {"ParameterGroupName": "b"}, "ParameterGroupNotFoundFault", ""),
        ("DescribeParameterGroups", {"ParameterGroupNames": ["a", "b"]}, "ParameterGroupNotFoundFault", ""),
        ("UpdateParameterGroup", item_ttl(DEFAULT_GROUP, "1"), INVALID, "cannot be modified"),
        ("UpdateParameterGroup", item_ttl("b", "1"), "ParameterGroupNotFoundFault", ""),
        ("UpdateParameterGroup", item_ttl("a", "-1"), INVALID, "'-1'"),
        ("UpdateParameterGroup", item_ttl("a", "9" * 16), INVALID, "integer"),
        ("UpdateParameterGroup", parameters("a"), INVALID, "at least one"),
        ("UpdateParameterGroup", parameters("a", ("record-ttl-millis", "1"), ("ttl", "1")), INVALID, "'ttl'"),
        ("ListTags", {"ResourceName": "trizone"}, "InvalidARNFault", ""),
        ("ListTags", {"ResourceName": ARN + "2"}, "ClusterNotFoundFault", ""),
        ("TagResource", tags("aws:a"), INVALID, "aws:"),
        ("TagResource", tags(""), INVALID, "1 to 128"),
        ("UntagResource", {"ResourceName": ARN, "TagKeys": ["a"]}, "TagNotFoundFault", ""),
    ],
)
def test_invalid_management_request_gets_a_specific_error_and_changes_nothing(operation, given, code, text) -> None:
    api = Api()
    api("CreateParameterGroup", ParameterGroupName="a")
    stored = api.jobs.record
    with refused(code, text):
        api(operation, **given)
    assert api.jobs.record is stored
    declared = [shape.name for shape in MODEL.operation_model(operation).error_shapes]
    assert code in (*declared, "ValidationException", "SerializationException")


@pytest.mark.parametrize(
    ("operation", "given", "resource"),
    [
        ("DescribeClusters", {}, ARN.replace("trizone", "*")),
        ("DescribeClusters", {"ClusterNames": ["TRIZONE"]}, ARN),
        ("UpdateCluster", {"ClusterName": "Trizone", "Description": ""}, ARN),
        ("ListTags", {"ResourceName": ARN.replace("trizone", "Trizone")}, ARN),
        ("DescribeDefaultParameters", {}, "*"),
        ("DescribeSubnetGroups", {}, "*"),
    ],
)
def test_each_operation_is_authorized_against_the_expected_resource_arn(operation, given, resource) -> None:
    api = Api()
    api(operation, **given)
    assert api.needs == [(f"dax:{operation}", resource)]


def test_status_report_shows_cache_totals_and_the_current_leader() -> None:
    def status(node_id: str, epoch: int, **items: int) -> DaxStatus:
        cache = DaxCacheStatus(bytes_max=1 << 29, **items)
        return DaxStatus(node_id=node_id, leader_id=node_id, epoch=epoch, is_caching=epoch == 2, items=cache)

    replies: Replies = {
        "d1": "timed out",
        "d2": status("d2", 1, misses=1000, ttl_ms=1500),
        "d3": status("d3", 2, hits=3000, entries=2, bytes=1536, ttl_ms=120_000),
    }
    report = dax_report(Api().settings, replies)
    assert (report["leader"], report["endpoint"]) == ("d3", "dax://127.0.0.1:8112")
    assert [problem.text for problem in dax_problems(report)] == [
        "cache node d1 is not responding: timed out",
        "cache node d2 is not caching: taking over as leader",
    ]
    text = io.StringIO()
    Console(file=text, width=120).print(*tables(report))
    rows = [" ".join(line.replace("│", " ").split()) for line in text.getvalue().splitlines()]
    assert {
        "d1 az-a - down - dax://127.0.0.1:8111",
        "d2 az-b replica not caching 0 dax://127.0.0.1:8112",
        "d2 0.0% 0 1,000 0 0 B 512 MiB 0 1500 ms",
        "d3 100.0% 3,000 0 2 1.5 KiB 512 MiB 0 2 min",
        "total 75.0% 3,000 1,000 2 1.5 KiB 1 GiB 0 -",
        "total - 0 0 0 0 B 0 B 0 off",
    } <= set(rows)
