"""Formats nodes, replicas and the catalog for `trizone inspect`, as JSON documents and as tables.

Invariant: both forms show the same data, except that a table drops the columns that do not fit.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Any

from rich.markup import escape

from cli.inspection.actions import time_text
from cli.inspection.entries import document
from cli.inspection.names import Names
from cli.inspection.reading import SalvageReader
from cli.inspection.replicas import Replica, partitions_in
from cli.inspection.stores import is_set_aside
from local.base.text_tables import FittedTable
from local.security.root_key import is_encrypted
from node.storage.damaged_store import must_rebuild, noted_damage
from node.storage.errors import StoreError
from node.storage.identity import identity_in
from node.storage.linked_folder import lock_holder
from node.storage.rocks import RocksView
from wire import catalog_pb2


def node_document(name: str, folder: Path) -> dict[str, Any]:
    """Describe a node's directory and store. The store of a running node is not opened."""
    pid = lock_holder(folder)
    found: dict[str, Any] = {
        "name": name,
        "state": "running" if pid is not None else "set aside" if is_set_aside(name) else "stopped",
        "bytes": sum(file.stat().st_size for file in folder.rglob("*") if file.is_file()),
        "findings": [],
    }
    if is_encrypted(folder):
        found["encrypted"] = True
    if pid is not None:
        return found | {"pid": pid}
    if damage := noted_damage(folder):
        found["findings"].append(f"marked as damaged: {damage}")
    if must_rebuild(folder):
        found["findings"].append("will be rebuilt from its peers at the next start")
    try:
        view = RocksView(folder)
    except StoreError as error:
        found["findings"].append(str(error))
        return found
    store = SalvageReader(view, view.findings, found["findings"].append)
    try:
        found |= identity_in(store) or {}
        found["partitions"] = partitions_in(store)
    except ValueError as error:
        store.report_damage(f"cannot read the node identity: {error}")
    finally:
        store.close()
    return found


def node_table(nodes: Iterable[dict[str, Any]]) -> FittedTable:
    headings = ("node", "state", "MB", "format", "partitions", "cluster")
    table = FittedTable(
        *headings, title="nodes", numbers=("MB", "format"), wraps=("partitions",), drops=("cluster", "format")
    )
    for node in nodes:
        table.add_row(
            escape(node["name"]),
            node["state"] + (", encrypted" if node.get("encrypted") else ""),
            f"{node['bytes'] / 1e6:.1f}",
            str(node.get("format", "")),
            " ".join(map(str, node.get("partitions", ()))),
            escape(str(node.get("cluster", ""))),
        )
    return table


def replica_document(replica: Replica) -> dict[str, Any]:
    members = replica.members
    return {
        "partition": replica.partition,
        "state": "gone" if replica.is_gone else "rebuilding" if replica.is_rebuilding else "here",
        "voters": list(members.voters) if members else [],
        "learners": list(members.learners) if members else [],
        "term": replica.term,
        "voted_for": replica.vote,
        "first_index": replica.base_index + 1,
        "last_index": replica.last_index,
        "last_term": replica.last_term,
        "applied_index": replica.applied.applied_index,
        "applied_time": time_text(replica.applied.hybrid_time) if replica.applied.hybrid_time else None,
        "log_bytes": replica.log_bytes,
        "damage": replica.damage,
    }


def replica_table(name: str, replicas: Iterable[dict[str, Any]]) -> FittedTable:
    """Build the table that lists a node's replicas. Each of `replicas` is a result of `replica_document`."""
    numbers = ("term", "first", "last", "applied", "log kB")
    table = FittedTable(
        *("partition", "state", "members", "vote", *numbers, "as of"),
        title=escape(f"partitions of {name}"),
        numbers=numbers,
        drops=("as of", "vote", "log kB", "first"),
    )
    for one in replicas:
        table.add_row(
            str(one["partition"]),
            one["state"] + (" [red]damaged[/]" if one["damage"] else ""),
            escape(" ".join([*one["voters"], *(f"({learner})" for learner in one["learners"])])),
            escape(one["voted_for"] or ""),
            str(one["term"]),
            str(one["first_index"]),
            str(one["last_index"]),
            str(one["applied_index"]),
            f"{one['log_bytes'] / 1e3:.0f}",
            one["applied_time"] or "",
        )
    return table


def catalog_document(catalog: catalog_pb2.Catalog) -> dict[str, Any]:
    return document(catalog)


def catalog_tables(names: Names) -> list[FittedTable]:
    """Build two tables from a catalog: one of its partitions and one of its DynamoDB tables."""
    catalog = names.catalog
    title = f"catalog version {catalog.version}: partitions"
    places = FittedTable("partition", "replicas", "moving to", "leader", "parent", title=title, drops=("moving to",))
    for one in catalog.partitions:
        places.add_row(
            str(one.id),
            escape(" ".join(one.replicas)),
            escape(" ".join(one.target_replicas)),
            escape(one.preferred_leader),
            str(one.parent or ""),
        )
    headings = ("id", "table", "region", "state", "key", "indexes")
    tables = FittedTable(*headings, title="tables", wraps=("table", "key", "indexes"), drops=("id", "region"))
    for table in names.tables():
        key = ", ".join(f"{attribute.name} {attribute.type}" for attribute in table.key_schema.attributes)
        indexes = ", ".join(f"{index.name} ({index.state.value})" for index in table.indexes)
        state = catalog_pb2.TableState.Name(table.state).removeprefix("TABLE_")
        if table.encryption:
            state += ", encrypted" if table.encryption == catalog_pb2.ENCRYPTED else ", encrypting"
        tables.add_row(str(table.table_id), *map(escape, (table.name, table.region, state, key, indexes)))
    return [places, tables]
