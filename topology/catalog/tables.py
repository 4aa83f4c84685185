"""What a router or node needs to know of each table, by name and by id, computed once for each catalog version.

Called when a catalog arrives; read on the hot path as plain dict lookups. Invariant: immutable; a new catalog makes a
new value that shares the unchanged tables with the old one, so that one CreateTable among thousands costs little.
"""

from __future__ import annotations

from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any, Final, Literal

import orjson

from dynamo.indexes import IndexDefinition, IndexKind, IndexState
from dynamo.keys import KeyAttribute, KeySchema
from wire import catalog_pb2 as pb

CREATING: Final = pb.TABLE_CREATING
ACTIVE: Final = pb.TABLE_ACTIVE
DELETING: Final = pb.TABLE_DELETING
# The region of the cluster's internal tables. Clients cannot address it, and no ARN of another region leads there.
SYSTEM_REGION: Final = "*system"
JOBS_TABLE: Final = "jobs"
# The history of consumption, which contains hot keys of all other tables.
CAPACITY_TABLE: Final = "capacity"


# The refusals with which a KMS confirms that it has the key. AWS KMS also denies access to keys that do not exist.
_CODES_OF_KNOWN_KEYS: Final = ("DisabledException", "KMSInvalidStateException")


@dataclass(frozen=True, slots=True)
class TableInfo:
    """One table. `settings` is the rest of its CreateTable request (BillingMode and so on); do not modify it."""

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
    # Every index in any state, in the order in which they were added; without hidden ones.
    indexes: tuple[IndexDefinition, ...] = ()
    has_unsettled_stream: bool = False
    # Names of its streams for the archive.
    recordings: tuple[str, ...] = ()
    # The job that fills it, while that goes on.
    load_job_json: bytes = b""
    # None: it is in one region. Do not modify it.
    global_table: pb.GlobalTable | None = None
    encryption: pb.EncryptionState = pb.NOT_ENCRYPTED
    # It is being encrypted, and its objects in the archive may not be yet.
    has_plaintext_archive: bool = False
    # None: it has no KMS key. Do not modify or print it.
    key: pb.TableKey | None = field(default=None, repr=False)
    # None: the KMS does not refuse its key. Do not modify it.
    key_problem: pb.KeyProblem | None = None

    @property
    def awaits_encryption(self) -> bool:
        """Whether it was created encrypted and some partition does not know yet. Nothing may be written until then."""
        return self.encryption == pb.ENCRYPTION_STARTING and bool(self.key_schema.hash_key)

    @property
    def local_indexes(self) -> tuple[IndexDefinition, ...]:
        return tuple(index for index in self.indexes if index.kind is IndexKind.LOCAL)

    @property
    def global_indexes(self) -> tuple[IndexDefinition, ...]:
        """The global indexes, in any state."""
        return tuple(index for index in self.indexes if index.kind is IndexKind.GLOBAL)

    def index(self, name: str) -> IndexDefinition | None:
        """The index of this name in any state, or None."""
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
    def has_unknown_key(self) -> bool:
        """Whether an external KMS refuses its key and may not have it: it may be another KMS, or have lost its keys."""
        is_external = self.key is not None and self.key.is_external
        return is_external and self.key_problem is not None and self.key_problem.code not in _CODES_OF_KNOWN_KEYS


@dataclass(frozen=True, slots=True)
class TablesByName:
    """The tables of one catalog version."""

    version: int
    by_name: dict[tuple[str, str], TableInfo]
    by_id: dict[int, TableInfo]
    # Of `by_name` what serves reads and writes. Hot path.
    active: dict[tuple[str, str], TableInfo]
    # Of members of global tables that have ended. Do not modify them.
    departures: tuple[pb.GlobalTable, ...] = ()
    # Do not modify or print it.
    encryption: pb.ClusterEncryption = field(default_factory=pb.ClusterEncryption, repr=False)

    def find(self, region: str, name: str) -> TableInfo | None:
        """The table of this name in any state, or None."""
        return self.by_name.get((region, name))

    def with_watched_keys(self) -> list[TableInfo]:
        """The tables whose KMS keys need regular checks: external keys, and unusable ones until archival."""
        return [
            table
            for table in self.by_id.values()
            if table.key is not None
            and (table.key.is_external or table.key_problem is not None)
            and table.archival < pb.ARCHIVAL_DROPPING
        ]

    def names(self, region: str) -> list[str]:
        """Names of the region's tables in any state, in ListTables order (by UTF-8 bytes)."""
        return sorted((name for of, name in self.by_name if of == region), key=str.encode)


NO_TABLES: Final = TablesByName(version=0, by_name={}, by_id={}, active={})

_TYPE_LETTERS: Final[dict[int, Literal["S", "N", "B"]]] = {pb.KEY_S: "S", pb.KEY_N: "N", pb.KEY_B: "B"}


def tables_of(catalog: pb.Catalog, previous: TablesByName = NO_TABLES) -> TablesByName:
    """The lookup of `catalog`; tables that did not change are taken from `previous`.

    Raises ValueError for a table without a valid key: CatalogState never makes one.
    """
    by_name: dict[tuple[str, str], TableInfo] = {}
    by_id: dict[int, TableInfo] = {}
    for table in catalog.tables:
        known = previous.by_id.get(table.table_id)
        # An id is never reused, and every change of a table raises its revision.
        if known is None or known.revision != table.revision or known.state != table.state:
            known = _info(table)
        by_name[known.region, known.name] = known
        by_id[known.table_id] = known
    active = {name: table for name, table in by_name.items() if table.is_active and table.key_problem is None}
    return TablesByName(
        catalog.version, by_name, by_id, active, tuple(catalog.departures), deepcopy(catalog.encryption)
    )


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
        # A copy: a part would keep its whole catalog alive.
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
    """The primary key. Raises ValueError when an attribute has no type."""
    sort = _key(table.sort_key) if table.HasField("sort_key") else None
    # Readers of a stream only take keys apart, which needs no hash key.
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
    """An index of the catalog, or of a partition's own records. Raises ValueError for one without kind or types."""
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
    )


def _key(attribute: pb.KeyAttribute) -> KeyAttribute:
    letter = _TYPE_LETTERS.get(attribute.type)
    if letter is None:
        raise ValueError(f"key attribute {attribute.name!r} has no type")
    return KeyAttribute(attribute.name, letter)
