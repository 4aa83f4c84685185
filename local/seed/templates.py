"""The tables of a CloudFormation or SAM template. Pure."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from dynamo.requests.throughput import PAY_PER_REQUEST, PROVISIONED
from local.base.errors import CommandError
from local.seed.definitions import Definition, check_names, define, region_name
from local.seed.inputs import Inputs
from local.seed.intrinsics import Effort, Evaluator, Unresolved
from local.seed.model import Replicas
from local.seed.nodes import Node, strings_in

# Properties that have the same form in CreateTable.
_COMMON: Final = (
    "AttributeDefinitions",
    "KeySchema",
    "BillingMode",
    "LocalSecondaryIndexes",
    "VectorIndexes",
    "WarmThroughput",
)
_TABLE: Final = (*_COMMON, "ProvisionedThroughput", "OnDemandThroughput", "TableClass", "DeletionProtectionEnabled")
_INDEX: Final = ("IndexName", "KeySchema", "Projection", "WarmThroughput")
_TABLE_INDEX: Final = (*_INDEX, "ProvisionedThroughput", "OnDemandThroughput")
# Properties that must be converted for CreateTable.
_CONVERTED: Final = (
    "TableName",
    "GlobalSecondaryIndexes",
    "SSESpecification",
    "StreamSpecification",
    "TimeToLiveSpecification",
)
_WRITE_SETTINGS: Final = ("WriteProvisionedThroughputSettings", "WriteOnDemandThroughputSettings")
_READ_SETTINGS: Final = ("ReadProvisionedThroughputSettings", "ReadOnDemandThroughputSettings")
_GLOBAL: Final = ("Replicas", "MultiRegionConsistency", "GlobalTableWitnesses", *_WRITE_SETTINGS, *_READ_SETTINGS)
_SIMPLE: Final = ("TableName", "PrimaryKey", "ProvisionedThroughput", "SSESpecification", "Tags")
# Properties that are not applied. Most refer to other resources, recovery would slow down every reset, and a policy
# could deny the seed's own writes.
_IGNORED: Final = (
    "ContributorInsightsSpecification",
    "KinesisStreamSpecification",
    "PointInTimeRecoverySpecification",
    "ResourcePolicy",
)
_SKIPPED: Final = (*_IGNORED, "KMSMasterKeyId", "ReadCapacityAutoScalingSettings", "WriteCapacityAutoScalingSettings")
_NESTED_STACKS: Final = ("AWS::CloudFormation::Stack", "AWS::Serverless::Application")
_SIMPLE_TYPES: Final = {"String": "S", "Number": "N", "Binary": "B"}
_TABLE_WORDS: Final = re.compile(r"::DynamoDB::(?:Global)?Table|::SimpleTable|\bKeySchema\b")


def is_template(record: dict[str, Any]) -> bool:
    """Whether a record is a CloudFormation or SAM template."""
    resources = record.get("Resources")
    members = resources if type(resources) is dict else {}
    types = [one.get("Type") for one in members.values() if isinstance(one, dict)]
    types += [name for name in members if name.startswith("Fn::")]
    return "AWSTemplateFormatVersion" in record or any(isinstance(kind, str) and "::" in kind for kind in types)


def mentions_table(value: Any) -> bool:
    """Whether a value that cannot be evaluated may define a table."""
    return any(map(_TABLE_WORDS.search, strings_in(value)))


def read_template(template: Node, inputs: Inputs) -> Iterator[Definition]:
    """Return the template's tables, except those whose Condition is false. Raises CommandError."""
    if (macro := template["Resources"]["Fn::Transform"]).value is not None:
        inputs.warn(f"{macro.where}: macros are not run, so any tables that this one adds are missing")
    return read_resources(template["Resources"].members(), Evaluator([template], inputs))


def read_resources(resources: Mapping[str, Node], values: Evaluator) -> Iterator[Definition]:
    """Yield the tables among `resources`, except those whose Condition is false. Raises CommandError."""
    tables = _Tables(values)
    readers = {
        "AWS::DynamoDB::Table": tables.table,
        "AWS::DynamoDB::GlobalTable": tables.global_table,
        "AWS::Serverless::SimpleTable": tables.simple_table,
    }
    for logical_id, resource in resources.items():
        written = resource.value.get("Type") if isinstance(resource.value, dict) else None
        if not (isinstance(written, str) and "::" in written) and not mentions_table(resource.value):
            continue
        if logical_id.startswith("Fn::"):
            raise resource.refuse("macros and loops are not expanded", "list the tables as separate resources")
        kind = values.expanded(resource["Type"]).text().strip()
        if kind in _NESTED_STACKS:
            values.warn(f"{resource.where}: the nested stack {logical_id} was skipped; seed its own template instead")
        elif kind not in readers:
            if kind.lower().startswith("aws::dynamodb::"):
                raise resource["Type"].refuse(f"unknown type {kind!r}; expected one of {', '.join(readers)}")
        elif resource["Condition"].value is None or values.condition(resource["Condition"]):
            table = readers[kind](properties := values.shallow(resource["Properties"]), logical_id)
            yield replace(table, alias=logical_id, skipped=[*tables.skipped(properties), *table.skipped])


class _Tables:
    def __init__(self, values: Evaluator) -> None:
        self.values = values
        self._effort = Effort()

    def skipped(self, node: Node) -> list[Node]:
        """Return the settings at any depth that are not applied, or that cannot be evaluated, such as a tag."""
        if node.path[-1] in _SKIPPED:
            # The value is not evaluated, so that the seed does not depend on what it refers to.
            members = node.value if isinstance(node.value, dict) else {}
            is_off = members.get("Enabled", members.get("PointInTimeRecoveryEnabled")) in (False, "false")
            return [node] if node.value and not is_off else []
        try:
            node = self.values.shallow(node)
            parts = node.members().values() if isinstance(node.value, dict) else []
            parts = node.elements() if isinstance(node.value, list) else parts
            return [found for part in parts for found in self._effort.nested(part, self.skipped)]
        except CommandError:
            return [node]

    def table(self, properties: Node, logical_id: str) -> Definition:
        if (source := self._at(properties, "ImportSourceSpecification")).value is not None:
            raise source.refuse("a seed cannot import from S3", "remove the property, and put the items in a file")
        check_names(properties, (*_TABLE, *_CONVERTED, *_IGNORED, "Tags", "ImportSourceSpecification"))
        indexes = []
        for index in self._list(properties, "GlobalSecondaryIndexes"):
            check_names(index, (*_TABLE_INDEX, *_IGNORED))
            indexes.append(self._picked(index, _TABLE_INDEX))
        request = self._picked(properties, _TABLE) | self._converted(properties, logical_id, indexes)
        request["Tags"] = self._tags(properties)
        if request["BillingMode"] == PAY_PER_REQUEST:
            # CloudFormation's documentation tells templates that support both billing modes to set the units to 0.
            for one in (request, *indexes):
                if isinstance(units := one["ProvisionedThroughput"], dict) and all(n == "0" for n in units.values()):
                    del one["ProvisionedThroughput"]
        return define(properties.holding(request), ttl_attribute=self._ttl_attribute(properties))

    def global_table(self, properties: Node, logical_id: str) -> Definition:
        check_names(properties, (*_COMMON, *_CONVERTED, *_GLOBAL))
        replicas = {region_name(self._at(one, "Region")): one for one in self._list(properties, "Replicas")}
        if not replicas:
            raise properties.refuse("Replicas is required")
        own = replicas.get(self.values.region()) or next(iter(replicas.values()))
        is_on_demand = self._at(properties, "BillingMode").value == PAY_PER_REQUEST
        own_indexes = {self._at(one, "IndexName").text(): one for one in self._list(own, "GlobalSecondaryIndexes")}
        indexes = []
        for index in self._list(properties, "GlobalSecondaryIndexes"):
            check_names(index, (*_INDEX, *_WRITE_SETTINGS, *_READ_SETTINGS))
            reads = [own_indexes.get(self._at(index, "IndexName").text(), index), index, own, properties]
            indexes.append(self._picked(index, _INDEX) | self._throughput(reads, index, is_on_demand))
        request = self._picked(properties, _COMMON) | self._converted(properties, logical_id, indexes)
        request |= self._picked(own, ("TableClass", "DeletionProtectionEnabled")) | {"Tags": self._tags(own)}
        request |= self._throughput([own, properties], properties, is_on_demand)
        witnesses = [region_name(self._at(one, "Region")) for one in self._list(properties, "GlobalTableWitnesses")]
        is_strong = self._at(properties, "MultiRegionConsistency").value == "STRONG"
        table = define(
            properties.holding(request),
            ttl_attribute=self._ttl_attribute(properties),
            replicas=Replicas(tuple(replicas), tuple(witnesses), is_strong),
        )
        others = (one for one in replicas.values() if one is not own)
        return replace(table, skipped=[one[name] for one in others for name in one.members() if name != "Region"])

    def simple_table(self, properties: Node, logical_id: str) -> Definition:
        check_names(properties, (*_SIMPLE, *_IGNORED))
        key = self.values.resolved(properties["PrimaryKey"])
        key = key.holding({"Name": "id", "Type": "String"}) if key.value is None else key
        if (kind := _SIMPLE_TYPES.get(key["Type"].text())) is None:
            raise key["Type"].refuse(f"expected one of {', '.join(_SIMPLE_TYPES)}, got {key['Type'].value!r}")
        request = self._picked(properties, ("ProvisionedThroughput",)) | self._converted(properties, logical_id, [])
        request["BillingMode"] = PROVISIONED if request["ProvisionedThroughput"] else PAY_PER_REQUEST
        request["KeySchema"] = [{"AttributeName": key["Name"].text(), "KeyType": "HASH"}]
        request["AttributeDefinitions"] = [{"AttributeName": key["Name"].text(), "AttributeType": kind}]
        skipped = []
        if properties["SSESpecification"].value is None:
            request["SSESpecification"] = self._encryption(defaults := self.values.entry("Globals", "SimpleTable"))
            skipped = self.skipped(defaults)
        tags = [{"Key": name, "Value": one.value} for name, one in self._at(properties, "Tags").members().items()]
        request["Tags"] = self._tags(properties.holding({"Tags": tags}))
        return replace(define(properties.holding(request)), skipped=skipped)

    def _at(self, node: Node, *names: str) -> Node:
        """Return the nested property at the path `names`, without evaluating its siblings."""
        for name in names:
            node = self.values.shallow(node[name])
        return node

    def _list(self, node: Node, name: str) -> list[Node]:
        elements = map(self.values.shallow, self._at(node, name).elements())
        return [element for element in elements if element.value is not None]

    def _picked(self, node: Node, names: tuple[str, ...]) -> dict[str, Any]:
        values = {name: self.values.resolved(node[name]).value for name in names}
        return {name: None if value == [] else value for name, value in values.items()}

    def _converted(self, properties: Node, logical_id: str, indexes: list[dict[str, Any]]) -> dict[str, Any]:
        name, stream = self.values.resolved(properties["TableName"]), self._at(properties, "StreamSpecification")
        if "TableName" in properties.members() and properties["TableName"].value is None:
            raise name.refuse("a value is required; omit the property to use the logical id")
        view = None if stream.value is None else self._at(stream, "StreamViewType").text()
        return {
            "TableName": logical_id if name.value is None else name.value,
            "GlobalSecondaryIndexes": indexes or None,
            "StreamSpecification": None if view is None else {"StreamEnabled": True, "StreamViewType": view},
            "SSESpecification": self._encryption(properties),
        }

    def _encryption(self, properties: Node) -> dict[str, bool] | None:
        return {"Enabled": True} if self._at(properties, "SSESpecification", "SSEEnabled").flag() else None

    def _ttl_attribute(self, properties: Node) -> str:
        ttl = self._at(properties, "TimeToLiveSpecification")
        check_names(ttl, ("AttributeName", "Enabled"))
        if ttl.value is not None and self._at(ttl, "Enabled").value is None:
            raise ttl.refuse("Enabled is required")
        if not self._at(ttl, "Enabled").flag():
            return ""
        if not 1 <= len(name := self._at(ttl, "AttributeName").text()) <= 255:
            raise ttl["AttributeName"].refuse("expected 1 to 255 characters")
        return name

    def _tags(self, properties: Node) -> list[Any] | None:
        """Return the tags that can be resolved. An unresolved tag is skipped instead of failing the table."""
        tags = []
        with suppress(Unresolved):
            for tag in self._at(properties, "Tags").elements():
                with suppress(Unresolved):
                    if (resolved := self.values.resolved(tag))["Value"].value is not None:
                        tags.append(resolved.value)
        return tags or None

    def _throughput(self, reads: list[Node], writes: Node, is_on_demand: bool) -> dict[str, Any]:
        """Return the throughput of a global table or index. Read settings come from the first of `reads` with any."""
        if is_on_demand:
            limits = {
                "MaxReadRequestUnits": self._first(reads, _READ_SETTINGS[1], "MaxReadRequestUnits"),
                "MaxWriteRequestUnits": self._first([writes], _WRITE_SETTINGS[1], "MaxWriteRequestUnits"),
            }
            return {"OnDemandThroughput": limits if any(limits.values()) else None}
        units = {"ReadCapacityUnits": self._units(reads, "Read"), "WriteCapacityUnits": self._units([writes], "Write")}
        return {"ProvisionedThroughput": units}

    def _first(self, nodes: list[Node], *names: str) -> Any:
        return next((value for node in nodes if (value := self._at(node, *names).value) is not None), None)

    def _units(self, nodes: list[Node], direction: str) -> Any:
        name = f"{direction}ProvisionedThroughputSettings"
        for node in nodes:
            settings = self._at(node, name)
            scaling = [self._at(settings, f"{direction}CapacityAutoScalingSettings")]
            fixed = self._first([settings], f"{direction}CapacityUnits")
            if units := fixed or self._first(scaling, "SeedCapacity") or self._first(scaling, "MinCapacity"):
                return units
        raise nodes[0].refuse(f"{name} is required unless BillingMode is {PAY_PER_REQUEST}")
