"""The tables and items in the configuration of jest-dynamodb or jest-dynalite. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Any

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
        request = table.holding({name: one.value for name, one in table.members().items() if name != "data"})
        yield replace(define(request, check=warn_of_unknown), items=table["data"].elements())
