"""Reads the tables of a Serverless Framework service, whose `resources` are CloudFormation fragments. Blocking."""

from __future__ import annotations

from typing import Any

from local.seed.definitions import Definition
from local.seed.inputs import Inputs
from local.seed.intrinsics import Evaluator
from local.seed.nodes import Node
from local.seed.references import WithoutTables
from local.seed.templates import mentions_table, read_resources
from local.seed.variables import Variables


def is_service(record: dict[str, Any]) -> bool:
    """Whether a record is a Serverless Framework service."""
    return "service" in record and ("provider" in record or "resources" in record)


def read_service(service: Node, inputs: Inputs) -> list[Definition]:
    """Return the service's tables, except those whose Condition is false. Raises CommandError."""
    inputs.declare(("stage", "region"))
    variables = Variables(service, inputs)
    skipped: list[WithoutTables] = []

    def included(node: Node) -> Node:
        try:
            return variables.expanded(node)
        except WithoutTables as error:
            skipped.append(error)
            inputs.warn(f"{error}; the file mentions no table, so it is skipped")
            return node.holding(None)

    root = included(service["resources"])
    parts = [included(part) for part in root.elements()] if isinstance(root.value, list) else [root]
    resources: dict[str, Node] = {}
    for part in parts:
        for section in ("Resources", "extensions"):
            for logical_id, written in included(part[section]).members().items():
                resource = included(written) if isinstance(written.value, str) else written
                first = resources.setdefault(logical_id, resource)
                if first.value != resource.value and mentions_table([first.value, resource.value]):
                    reason = f"the table is also defined at {first.where}, and definitions are not merged"
                    raise resource.refuse(reason, "define the table in one place")
    tables = list(read_resources(resources, Evaluator(parts, inputs, variables.expanded, variables.stack_name)))
    if skipped and not tables:
        raise skipped[0]
    return tables
