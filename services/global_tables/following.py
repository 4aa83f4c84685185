"""Plans the changes that bring a replica in line with the shared settings, and defines new replicas' tables. Pure."""

from dataclasses import replace

import orjson

from dynamo.indexes import IndexState
from router.operations.change_table import TableChange
from router.operations.index_messages import index_messages, key_message
from router.operations.replicas.shared_settings import DEFINITION, settings_for, vector_definitions
from router.operations.replicas.table_settings import (
    index_definition,
    index_request,
    shared_index,
    shared_vector_indexes,
    with_shared_settings,
)
from router.operations.table_description import index_settings
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb


def plan_following(table: TableInfo) -> TableChange | None:
    """Return the next change that aligns a replica with its global table's shared settings, or None.

    One change adds or deletes at most one index.
    """
    group = table.global_table
    if group is None or not table.is_active:
        return None
    shared, vectors = settings_for(group, group.own_id), vector_definitions(group)
    change = TableChange(with_shared_settings(table.settings, shared), global_table=group)
    unsettled = [index for index in table.indexes if index.state is not IndexState.ACTIVE]
    outdated = [index for index in table.vector_indexes if vectors.get(index.name) != index_definition(index)]
    for index in (*table.global_indexes, *outdated):
        if shared.get(index.name, {}).get(DEFINITION) == index_definition(index):
            if (settings := with_shared_settings(index_settings(index), shared, index.name)) != index_settings(index):
                change.index_settings[index.index_id] = settings
        elif not unsettled or index.state is IndexState.BACKFILLING:
            change.delete_indexes = [index.index_id]
    missing = [shared_index(shared, name) for name in shared if name and table.index(name) is None]
    missing += shared_vector_indexes({name: one for name, one in vectors.items() if table.index(name) is None})
    if missing and not unsettled and not change.delete_indexes:
        change.add_indexes = missing[:1]
    return None if change == TableChange(table.settings, global_table=group) else change


def plan_sharing(table: TableInfo, group: pb.GlobalTable) -> TableChange:
    """Return a change that stores `group` and immediately applies its shared settings to the table."""
    return plan_following(replace(table, global_table=group)) or TableChange(global_table=group)


def replica_table(table: TableInfo, group: pb.GlobalTable, member_id: int) -> pb.CreateTable:
    """Return the definition of a new member's table, which is sent as `MemberNews.table`.

    It has no vector indexes, because the receiver adds them from the shared settings.
    """
    shared, schema = settings_for(group, member_id), table.key_schema
    settings = with_shared_settings({}, shared)
    if "StreamSpecification" in table.settings and not group.is_strong:
        settings["StreamSpecification"] = table.settings["StreamSpecification"]
    local = [index_request(one.kind, one.name, index_definition(one), {}) for one in table.local_indexes]
    return pb.CreateTable(
        partition_key=key_message(schema.partition),
        sort_key=None if schema.sort is None else key_message(schema.sort),
        settings_json=orjson.dumps(settings),
        indexes=index_messages(local) + [shared_index(shared, name) for name in shared if name],
        is_encrypted=table.encryption != pb.NOT_ENCRYPTED,
    )
