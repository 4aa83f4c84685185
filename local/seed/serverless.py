"""Reads the tables of a Serverless Framework service, whose `resources` are CloudFormation fragments. Blocking."""

import os
from pathlib import Path
from typing import Any

from local.base.errors import CommandError
from local.seed.definitions import Definition
from local.seed.files import SCRIPT_ENDINGS, SeedFile, Syntax, syntax_of
from local.seed.inputs import Inputs
from local.seed.intrinsics import Evaluator
from local.seed.nodes import Node
from local.seed.references import WithoutTables
from local.seed.templates import mentions_table, read_resources
from local.seed.variables import Variables
from runtime.spelling import did_you_mean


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
    # Only the tables are required, so a problem elsewhere in the service is a warning.
    try:
        custom = variables.at(service, "custom")
        if (stacks := custom["additionalStacks"]).value:
            inputs.warn(f"{stacks.where}: plugins are not run, so any tables in additionalStacks are missing")
        settings = custom["serverless-dynamodb" if "serverless-dynamodb" in custom.members() else "dynamodb"]
        _add_item_files(tables, settings, variables, Path(service.file).parent, inputs)
    except CommandError as error:
        inputs.warn(f"{error}; any item files in custom.dynamodb.seed may be missing")
    return tables


def _add_item_files(tables: list[Definition], settings: Node, variables: Variables, home: Path, inputs: Inputs) -> None:
    """Give the tables the files that the plugin serverless-dynamodb would load with these settings."""
    at = variables.at
    if not isinstance((seed := at(settings, "seed")).value, dict):
        return
    if (wanted := inputs.parameter("seed")) is None:
        wanted = at(settings, "start", "seed").value
    selected = list(seed.value) if wanted in ("true", "false") or not isinstance(wanted, str) else wanted.split(",")
    for name in selected:
        if name and name not in seed.value:
            inputs.warn(f"{seed.where}: there is no seed category {name!r}{did_you_mean(name, seed.value)}")
    stages = at(settings, "stages")
    if isinstance(stages.value, list) and variables.stage() not in [at(one).text() for one in stages.elements()]:
        inputs.warn(f"{stages.where}: the stage {variables.stage()!r} is not listed, so the item files are skipped")
        selected = []
    by_name = {one.table.name: one for one in tables}
    for category in seed.value:
        for source in at(seed, category, "sources").elements():
            name = at(source, "table").text()
            for file in map(at, (*at(source, "sources").elements(), *at(source, "rawsources").elements())):
                path = Path(os.path.normpath(f"{home}/{file.text()}"))
                reason = _unreadable(path, inputs) if name in by_name else f"the service has no table {name!r}"
                if not reason:
                    inputs.included_files.add(Path(os.path.abspath(path)))
                if category in selected and reason:
                    inputs.warn(f"{file.where}: skipped {file.text()}, because {reason}")
                elif category in selected:
                    by_name[name].item_files.append(path)


def _unreadable(path: Path, inputs: Inputs) -> str:
    """Return why an item file cannot be read, or ""."""
    if path.suffix in SCRIPT_ENDINGS:
        return "a seed never runs code"
    if inputs.reach(path) and path.is_file():
        return "it is empty" if syntax_of(SeedFile(path)) is Syntax.EMPTY else ""
    return "it was not uploaded" if inputs.is_upload else "it does not exist"
