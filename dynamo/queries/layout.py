"""The key attributes of the table or index that a Query or Scan reads.

Invariant: within a partition key, entries are ordered by the sort attributes and then by the table's key.

    table    hash | partition key, delimited | sort key raw
    local    hash | table partition key, delimited | index sort key, delimited | table sort key raw
    global   hash of the index partition | its attributes, delimited | sort attributes, delimited | table key
"""

from dataclasses import dataclass

from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema


@dataclass(frozen=True, slots=True)
class KeyLayout:
    """The key of a table (`index` is None) or of an index. Create it with `table_layout` or `index_layout`."""

    table_key: KeySchema
    index: IndexDefinition | None
    partition: tuple[KeyAttribute, ...]
    sort: tuple[KeyAttribute, ...]
    # The attribute names in LastEvaluatedKey and ExclusiveStartKey.
    key_names: tuple[str, ...]

    @property
    def is_global(self) -> bool:
        return self.index is not None and self.index.kind is IndexKind.GLOBAL

    @property
    def is_local(self) -> bool:
        return self.index is not None and self.index.kind is IndexKind.LOCAL

    @property
    def attributes(self) -> tuple[KeyAttribute, ...]:
        """The key attributes of the table or index, partition attributes first."""
        return self.partition + self.sort


def table_layout(key: KeySchema) -> KeyLayout:
    return KeyLayout(key, None, (key.partition,), () if key.sort is None else (key.sort,), key.names)


def index_layout(index: IndexDefinition) -> KeyLayout:
    return KeyLayout(index.table_key, index, index.partition, index.sort, index.key_names)
