"""The tables and items in the configuration of jest-dynamodb or jest-dynalite. Pure."""

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Any

from dynamo.requests.throughput import PAY_PER_REQUEST
from local.seed.definitions import Definition, define, is_table
from local.seed.inputs import Inputs
from local.seed.nodes import Node
from runtime.spelling import did_you_mean


def is_jest_config(record: dict[str, Any]) -> bool:
    tables = record.get("tables")
    return isinstance(tables, list) and any(isinstance(table, dict) and is_table(table) for table in tables)


def read_jest_config(config: Node, inputs: Inputs) -> Iterator[Definition]:
    """Yield each table with the items in its `data`. Raises CommandError."""

    def warn_of_unknown(node: Node, known: Collection[str]) -> None:
        # The presets pass their tables to the AWS SDK, which drops unknown members.
        for name in sorted(node.members().keys() - set(known)):
            inputs.warn(str(node[name].refuse(f"ignored; CreateTable has no such member{did_you_mean(name, known)}")))

    for table in config["tables"].elements():
        # Unlike DynamoDB, DynamoDB Local ignores the throughput of an on-demand table and its indexes.
        ignored = ["ProvisionedThroughput"] if table["BillingMode"].value == PAY_PER_REQUEST else []
        indexes = [_without(index, ignored) for index in table["GlobalSecondaryIndexes"].elements()]
        request = _without(table, ["data", *ignored]) | {"GlobalSecondaryIndexes": indexes or None}
        yield replace(define(table.holding(request), check=warn_of_unknown), items=table["data"].elements())


def _without(node: Node, names: list[str]) -> dict[str, Any]:
    return {name: member.value for name, member in node.members().items() if name not in names}
