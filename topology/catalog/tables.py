"""An immutable view of the catalog's tables, by name and by id, computed once per catalog version.

Routers and nodes read it on the hot path with plain dict lookups. A new view shares the unchanged tables with the
previous one, so that a CreateTable is cheap even with thousands of tables.
"""

from collections.abc import Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any, Final, Literal

import orjson

from dynamo.indexes import IndexDefinition, IndexKind, IndexState, vector_dimensions
from dynamo.keys import KeyAttribute, KeySchema, KeyType
from dynamo.vectors import VectorDefinition
from wire import catalog_pb2 as pb

CREATING: Final = pb.TABLE_CREATING
ACTIVE: Final = pb.TABLE_ACTIVE
DELETING: Final = pb.TABLE_DELETING
# The region of the cluster's internal tables. Clients cannot address it, and no ARN of another region leads there.
SYSTEM_REGION: Final = "*system"
JOBS_TABLE: Final = "jobs"
# The history of consumption, which contains hot keys of all other tables.
CAPACITY_TABLE: Final = "capacity"


# Error codes that prove that the KMS has the key. AccessDenied does not, as AWS also returns it for unknown keys.
_CODES_OF_KNOWN_KEYS: Final = ("DisabledException", "KMSInvalidStateException")


@dataclass(frozen=True, slots=True)
class TableInfo:
    """A table's definition. `settings` holds the rest of its CreateTable request, such as BillingMode. Read-only."""

    table_id: int
    name: str
    region: str
    state: pb.TableState
    key_schema: KeySchema
    created_at_ms: int
    uuid: str
    settings: dict[str, Any]
    settings_json: bytes
    revision: int = 0
    # All indexes except hidden ones, in any state, in the order in which they were added.
    indexes: tuple[IndexDefinition, ...] = ()
    has_unsettled_stream: bool = False
    # The consumer names of the table's archive streams.
    recordings: tuple[str, ...] = ()
    # The job that is filling the table. Empty once the load is complete.
    load_job_json: bytes = b""
    # None for a single-region table. Do not modify it.
    global_table: pb.GlobalTable | None = None
    encryption: pb.EncryptionState = pb.NOT_ENCRYPTED
    # Whether the table is being encrypted and may still have plaintext objects in the archive.
    has_plaintext_archive: bool = False
    # None if the table has no KMS key. Do not modify or print it.
    key: pb.TableKey | None = field(default=None, repr=False)
    # None unless the KMS refuses to use the table's key. Do not modify it.
    key_problem: pb.KeyProblem | None = None

    @property
    def awaits_encryption(self) -> bool:
        """Whether the table was created encrypted and writes must wait until all partitions have applied that."""
        return self.encryption == pb.ENCRYPTION_STARTING and bool(self.key_schema.hash_key)

    def was_just_replaced(self, index: IndexDefinition) -> bool:
        """Whether encryption has swapped in a copy of this index that a lagging replica may not have filled yet.

        The table becomes ENCRYPTED only after every replica has applied a log entry that follows the swap.
        """
        return index.keeps_ring_hash and bool(index.hash_key) and self.encryption != pb.ENCRYPTED

    @property
    def local_indexes(self) -> tuple[IndexDefinition, ...]:
        return tuple(index for index in self.indexes if index.kind is IndexKind.LOCAL)

    @property
    def global_indexes(self) -> tuple[IndexDefinition, ...]:
        """The global secondary indexes. Vector indexes have the same kind, but are not included."""
        return tuple(index for index in self.indexes if index.kind is IndexKind.GLOBAL and index.vector is None)

    @property
    def vector_indexes(self) -> tuple[IndexDefinition, ...]:
        return tuple(index for index in self.indexes if index.vector is not None)

    @property
    def vector_dimensions(self) -> dict[str, int]:
        """The dimensions of each attribute that has a vector index."""
        return vector_dimensions(self.indexes) if self.indexes else {}

    @property
    def attribute_types(self) -> dict[str, KeyType]:
        """The table's AttributeDefinitions, as types by name."""
        indexed = [attribute for index in self.indexes for attribute in index.defined_attributes]
        return {attribute.name: attribute.type for attribute in (*self.key_schema.attributes, *indexed)}

    def index(self, name: str) -> IndexDefinition | None:
        """Return the index with this name, whatever its state, or None."""
        return next((index for index in self.indexes if index.name == name), None)

    @property
    def is_active(self) -> bool:
        """True when the table is neither being created nor deleted. It serves clients unless it has a `key_problem`."""
        return self.state == ACTIVE

    @property
    def archival(self) -> pb.ArchivalState:
        """How far the table has been archived because of an unusable key."""
        return pb.NOT_ARCHIVED if self.key_problem is None else self.key_problem.archival

    @property
    def has_watched_key(self) -> bool:
        """Whether the KMS key needs regular checks: it is external or unusable, and the data is not being dropped."""
        needs_checks = self.key is not None and (self.key.is_external or self.key_problem is not None)
        return needs_checks and self.archival < pb.ARCHIVAL_DROPPING

    @property
    def has_unknown_key(self) -> bool:
        """Whether an external KMS refuses the table's key and may not have it (a different KMS, or lost keys)."""
        is_external = self.key is not None and self.key.is_external
        return is_external and self.key_problem is not None and self.key_problem.code not in _CODES_OF_KNOWN_KEYS


@dataclass(frozen=True, slots=True)
class TablesByName:
    """The tables of one catalog version."""

    version: int
    by_name: dict[tuple[str, str], TableInfo]
    by_id: dict[int, TableInfo]
    # The subset of `by_name` that serves reads and writes, for the hot path.
    active: dict[tuple[str, str], TableInfo]
    # The departure records of former global table members. Do not modify them.
    departures: tuple[pb.GlobalTable, ...] = ()
    # Do not modify or print it.
    encryption: pb.ClusterEncryption = field(default_factory=pb.ClusterEncryption, repr=False)
    # The few tables with auto scaling, replicas, a load, a plaintext archive or a watched key, in id order.
    with_background_work: dict[int, TableInfo] = field(default_factory=dict)
    # The tables that differ from the previous view, including the removed ones.
    changed_ids: tuple[int, ...] = ()

    def find(self, region: str, name: str) -> TableInfo | None:
        """Return the table with this name, whatever its state, or None."""
        return self.by_name.get((region, name))

    def with_watched_keys(self) -> list[TableInfo]:
        return [table for table in self.with_background_work.values() if table.has_watched_key]

    def names(self, region: str) -> list[str]:
        """Return the names of all tables in a region, in ListTables order (by UTF-8 bytes)."""
        return sorted((name for of, name in self.by_name if of == region), key=str.encode)


NO_TABLES: Final = TablesByName(version=0, by_name={}, by_id={}, active={})

_TYPE_LETTERS: Final[dict[int, Literal["S", "N", "B"]]] = {pb.KEY_S: "S", pb.KEY_N: "N", pb.KEY_B: "B"}


def tables_of(catalog: pb.Catalog) -> TablesByName:
    """Build the view of a whole catalog's tables. Raises ValueError as `with_changes` does."""
    return with_changes(NO_TABLES, catalog, {table.table_id: table for table in catalog.tables})


def with_changes(before: TablesByName, catalog: pb.Catalog, changed: Mapping[int, pb.Table | None]) -> TablesByName:
    """Build the view of a later catalog from its changed tables, by id. None stands for a removed table.

    Raises ValueError for a table without a valid key, which CatalogState never creates.
    """
    by_name, by_id, active = before.by_name.copy(), before.by_id.copy(), before.active.copy()
    with_work = before.with_background_work.copy()
    # Removals come first, because a new table may have the name of a removed one.
    for table_id, table in sorted(changed.items(), key=lambda pair: (pair[1] is not None, pair[0])):
        if (old := by_id.get(table_id)) is not None:
            by_name.pop((old.region, old.name), None)
            active.pop((old.region, old.name), None)
            with_work.pop(table_id, None)
        if table is None:
            by_id.pop(table_id, None)
            continue
        info = by_id[table_id] = by_name[table.region, table.name] = _info(table)
        if info.is_active and info.key_problem is None:
            active[info.region, info.name] = info
        if _has_background_work(info):
            with_work[table_id] = info
    departures, encryption = tuple(catalog.departures), deepcopy(catalog.encryption)
    with_work = dict(sorted(with_work.items()))
    return TablesByName(catalog.version, by_name, by_id, active, departures, encryption, with_work, tuple(changed))


def _has_background_work(table: TableInfo) -> bool:
    is_scaled = any(b"Scaling" in one for one in (table.settings_json, *[one.settings_json for one in table.indexes]))
    has_job = bool(table.load_job_json) or table.global_table is not None or table.has_plaintext_archive
    return is_scaled or has_job or table.has_watched_key


def _info(table: pb.Table) -> TableInfo:
    settings = orjson.loads(table.settings_json) if table.settings_json else {}
    key_schema = key_schema_of(table)
    return TableInfo(
        table_id=table.table_id,
        name=table.name,
        region=table.region,
        state=table.state,
        key_schema=key_schema,
        created_at_ms=table.created_at_ms,
        uuid=table.uuid,
        settings=settings,
        settings_json=table.settings_json,
        revision=table.revision,
        has_unsettled_stream=table.has_unsettled_stream,
        # Copy it, because a reference to a submessage would keep the whole catalog in memory.
        global_table=deepcopy(table.global_table) if table.HasField("global_table") else None,
        recordings=tuple(table.recordings),
        load_job_json=table.load_job_json if table.state == CREATING else b"",
        indexes=tuple(definition_of(index, key_schema) for index in table.indexes if index.name),
        encryption=table.encryption,
        has_plaintext_archive=table.has_plaintext_archive,
        key=deepcopy(table.key) if table.HasField("key") else None,
        key_problem=deepcopy(table.key_problem) if table.HasField("key_problem") else None,
    )


def key_schema_of(table: pb.Table | pb.Stream) -> KeySchema:
    """Return the primary key schema. Raises ValueError if a key attribute has no type."""
    sort = _key(table.sort_key) if table.HasField("sort_key") else None
    # Stream readers only decode keys, which needs no hash key.
    return KeySchema(_key(table.partition_key), sort, table.hash_key if isinstance(table, pb.Table) else b"")


_INDEX_KINDS: Final = {
    pb.INDEX_LOCAL: IndexKind.LOCAL,
    pb.INDEX_GLOBAL: IndexKind.GLOBAL,
    pb.INDEX_COLLECTION_SIZES: IndexKind.COLLECTION_SIZES,
}
_INDEX_STATES: Final = {
    pb.INDEX_CREATING: IndexState.CREATING,
    pb.INDEX_BACKFILLING: IndexState.BACKFILLING,
    pb.INDEX_ACTIVE: IndexState.ACTIVE,
    pb.INDEX_DELETING: IndexState.DELETING,
}


def definition_of(index: pb.Index, table_key: KeySchema) -> IndexDefinition:
    """Convert an Index message to an IndexDefinition. Raises ValueError if its kind or a key type is missing."""
    kind = _INDEX_KINDS.get(index.kind)
    if kind is None:
        raise ValueError(f"index {index.name!r} has no kind")
    partition = tuple(_key(attribute) for attribute in index.partition_keys)
    sort = tuple(_key(attribute) for attribute in index.sort_keys)
    keys = {attribute.name for attribute in (*partition, *sort)} | {*table_key.names}
    included: tuple[str, ...] | None = None
    if index.projection != pb.PROJECT_ALL:
        included = tuple(name for name in index.included if name not in keys)
    return IndexDefinition(
        index_id=index.index_id,
        name=index.name,
        kind=kind,
        table_key=table_key,
        partition=partition,
        sort=sort,
        included=included,
        state=_INDEX_STATES.get(index.state, IndexState.CREATING),
        settings_json=index.settings_json,
        hash_key=index.hash_key,
        keeps_ring_hash=index.keeps_ring_hash,
        vector=_vector(index.vector) if index.HasField("vector") else None,
    )


def _vector(vector: pb.VectorIndex) -> VectorDefinition:
    schema = tuple(_key(attribute) for attribute in vector.schema)
    return VectorDefinition(vector.attribute, vector.dimensions, vector.distance, schema, vector.hash_name)


def _key(attribute: pb.KeyAttribute) -> KeyAttribute:
    letter = _TYPE_LETTERS.get(attribute.type)
    if letter is None:
        raise ValueError(f"key attribute {attribute.name!r} has no type")
    return KeyAttribute(attribute.name, letter)
