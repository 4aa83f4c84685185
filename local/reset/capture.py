"""Reads the tables and items of running clusters through their HTTP APIs, for local.reset.layers. Blocking.

Invariant: `Contents.others` lists every resource that a reset would delete and a seed could not restore.
"""

from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import Any

from dynamo.requests.throughput import initial_warm
from local.base.errors import CommandError
from local.clients.console_api import ConsoleApi
from local.clients.dynamo_client import DynamoClient, Rejected
from local.data_dir.folder import ClusterFolder
from local.reset.layers import Items, TableId, TableSettings, TableState, by_key, node_of
from local.seed.definitions import read_table
from local.seed.items import Budget
from runtime.json_type import Json

# Members of CreateTable that a new replica does not get from its table.
_REGIONAL = ("Tags", "ResourcePolicy", "DeletionProtectionEnabled")


@dataclass(slots=True)
class Contents:
    # Each global table is listed in only one of its regions.
    tables: dict[TableId, TableState] = field(default_factory=dict)
    # Descriptions of the resources that a seed cannot restore.
    others: set[str] = field(default_factory=set)


def read_contents(
    clusters: Mapping[ClusterFolder, ConsoleApi], seed_region: str, known: Mapping[TableId, Items]
) -> Contents:
    """Read all tables, scanning only those that are not in `known`. Raises CommandError, Refused and NoResponse."""
    contents, budget = Contents(), Budget()
    for folder, api in clusters.items():
        settings, backups = folder.settings(), api.post("backups")
        others = [f"the backup {one['name']}" for one in backups["backups"] if one["type"] == "USER"]
        others += ["a backup schedule" for _ in backups["schedules"]]
        others += [f"the trigger {one['function']} of {one['table']}" for one in api.post("triggers")["triggers"]]
        contents.others.update(others)
        regions = {one["name"] for one in api.post("regions")["regions"] if one["is_local"]}
        for region in sorted(regions if settings.regions.others else {seed_region, *regions}):
            with closing(DynamoClient(settings, settings.routers, region, folder.commands)) as client:
                contents.others.update(_keys_and_targets(client))
                names = _all(client, "ListTables", "TableNames", "LastEvaluatedTableName")
                for table in filter(None, (_settled(client, name) for name in names)):
                    place, own = (region, table["TableName"]), _settings(client, table, contents.others)
                    items = known[place] if place in known else _items(client, own.request, budget)
                    contents.tables[place] = TableState(own, items, table["CreationDateTime"])
    _merge_replicas(contents, seed_region)
    return contents


def _all(client: DynamoClient, operation: str, member: str, last: str, **request: object) -> Iterator[Any]:
    for page in client.pages(operation, last, **request):
        yield from page.get(member, ())


def _keys_and_targets(client: DynamoClient) -> Iterator[str]:
    scaling = client.call("DescribeScalableTargets", "application-autoscaling", ServiceNamespace="dynamodb")
    yield from (f"the auto scaling of {one['ResourceId']}" for one in scaling["ScalableTargets"])
    # A cluster with an external KMS has no keys of its own.
    with suppress(Rejected):
        for key in client.call("ListKeys", "kms")["Keys"]:
            if client.call("DescribeKey", "kms", KeyId=key["KeyId"])["KeyMetadata"]["KeyManager"] != "AWS":
                yield f"the KMS key {key['KeyId']}"


def _settled(client: DynamoClient, name: str) -> Json | None:
    """Wait until a table's changes are complete, and return its description, or None if it was deleted."""
    for _ in client.attempts():
        if (table := client.describe(name)) is None:
            return None
        indexes = [*table.get("GlobalSecondaryIndexes", ()), *table.get("VectorIndexes", ())]
        states = {table["TableStatus"], *(one["IndexStatus"] for one in indexes)}
        states.update(one["ReplicaStatus"] for one in table.get("Replicas", ()))
        if not states & {"CREATING", "UPDATING", "DELETING"}:
            return table
    raise CommandError(f"the table {name} is still changing", hint="wait until it is ACTIVE")


def _settings(client: DynamoClient, table: Json, others: set[str]) -> TableSettings:
    name, arn, defined = table["TableName"], table["TableArn"], read_table(node_of({"Table": table})).table
    request, indexes = defined.request, "GlobalSecondaryIndexes"
    for own, shown in zip([request, *request.get(indexes, ())], [table, *table.get(indexes, ())], strict=True):
        initial = initial_warm(own.get("ProvisionedThroughput"))
        if (warm := {unit: shown["WarmThroughput"][unit] for unit in initial}) != initial:
            own["WarmThroughput"] = warm
    if tags := list(_all(client, "ListTagsOfResource", "Tags", "NextToken", ResourceArn=arn)):
        request["Tags"] = tags
    if policy := _policy(client, arn):
        request["ResourcePolicy"] = policy
    if "StreamSpecification" in table and _policy(client, table["LatestStreamArn"]):
        others.add(f"the policy of the stream of {name}")
    ttl = client.call("DescribeTimeToLive", TableName=name)["TimeToLiveDescription"]
    backups = client.call("DescribeContinuousBackups", TableName=name)["ContinuousBackupsDescription"]
    return TableSettings(
        request=request,
        ttl_attribute=ttl["AttributeName"] if ttl["TimeToLiveStatus"] in ("ENABLED", "ENABLING") else "",
        recovery_days=backups["PointInTimeRecoveryDescription"].get("RecoveryPeriodInDays", 0),
        replicas=defined.replicas,
    )


def _policy(client: DynamoClient, arn: str) -> str:
    try:
        return str(client.call("GetResourcePolicy", ResourceArn=arn)["Policy"])
    except Rejected as error:
        if error.code != "PolicyNotFoundException":
            raise
        return ""


def _items(client: DynamoClient, request: Json, budget: Budget) -> Items:
    name, items = request["TableName"], Items()
    for item in _all(client, "Scan", "Items", "LastEvaluatedKey", TableName=name, ConsistentRead=True):
        ((key, text),) = by_key(request, [item]).items()
        budget.take(text, lambda: f"table {name}")
        items[key] = text
    return items


def _merge_replicas(contents: Contents, seed_region: str) -> None:
    """Keep one replica of each global table, from which a seed can create the others."""

    def has_own_settings(place: TableId) -> bool:
        settings = contents.tables[place].settings
        return bool(settings.recovery_days or any(map(settings.request.get, _REGIONAL)))

    for (_, name), table in list(contents.tables.items()):
        places = {(region, name) for region in table.settings.replicas.regions} & contents.tables.keys()
        for place in sorted(places, key=lambda one: (not has_own_settings(one), one[0] != seed_region, one))[1:]:
            if has_own_settings(place):
                contents.others.add(f"the tags, policy, protection or recovery of a second replica of {name}")
            del contents.tables[place]
