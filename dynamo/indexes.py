"""Secondary indexes: which items and attributes an index contains, and the keys of its entries.

Invariant: an item's index entry depends only on the item and the index definition, so every node and every backfill
computes the same entry.

The layout of an entry's key, after the index id:

    local    hash | table partition key | index sort key, delimited | table sort key
    global   hash of the index partition key | its attributes, delimited | sort attributes, delimited | table key

A global index hashes its partition attributes with `combined_hash`. The table key is the item key without its hash. It
distinguishes entries with equal index keys, and gives each item at most one entry.

A global index of an encrypted table has a `hash_key`, and both partition keys are replaced by hashes:

    global   index partition key hash | sort attributes, delimited | table partition key hash | table sort key
"""

from binascii import a2b_base64
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property
from typing import Final

from dynamo.keys import PARTITION_HASH_BYTES, KeyAttribute, KeySchema, combined_hash, delimited
from dynamo.limits import PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX
from dynamo.values import AttributeValue, Item
from dynamo.vectors import VectorDefinition

_KEY_BYTES_MAX: Final = {"HASH": PARTITION_KEY_BYTES_MAX, "RANGE": SORT_KEY_BYTES_MAX}


class IndexKind(Enum):
    LOCAL = "local"
    GLOBAL = "global"
    COLLECTION_SIZES = "collection sizes"  # a hidden index of item collection sizes


class IndexState(Enum):
    """The IndexStatus values of the API. BACKFILLING is reported as CREATING with Backfilling set to true."""

    CREATING = "CREATING"
    BACKFILLING = "BACKFILLING"
    ACTIVE = "ACTIVE"
    DELETING = "DELETING"


class KeyFault(Enum):
    """The reason why a value cannot be used as a key attribute."""

    TYPE = "type"
    EMPTY = "empty"
    TOO_LONG = "too long"


@dataclass(frozen=True)
class IndexDefinition:
    """A secondary index. `table_key` is the primary key of its table."""

    index_id: int
    name: str
    kind: IndexKind
    table_key: KeySchema
    partition: tuple[KeyAttribute, ...]
    sort: tuple[KeyAttribute, ...]
    # The NonKeyAttributes of the index, or None if the index projects all attributes.
    included: tuple[str, ...] | None
    state: IndexState = IndexState.ACTIVE
    settings_json: bytes = field(default=b"", compare=False)
    hash_key: bytes = field(default=b"", repr=False)
    # If true, the index partition key is hashed without `hash_key`, to keep the order from before encryption.
    keeps_ring_hash: bool = False
    # Set for a vector index, whose kind is GLOBAL.
    vector: VectorDefinition | None = None

    @cached_property
    def defined_attributes(self) -> tuple[KeyAttribute, ...]:
        """The attributes that the index needs in the table's AttributeDefinitions."""
        return (*self.partition, *self.sort) if self.vector is None else self.vector.schema

    @cached_property
    def key_names(self) -> tuple[str, ...]:
        """The attribute names in LastEvaluatedKey: the index's key attributes, then the table's remaining ones."""
        return _distinct([attribute.name for attribute in (*self.partition, *self.sort)] + [*self.table_key.names])

    @cached_property
    def projected_names(self) -> tuple[str, ...] | None:
        """The names of the attributes that an entry can hold, or None if the index projects all attributes."""
        defined = [attribute.name for attribute in self.defined_attributes]
        return None if self.included is None else _distinct([*self.key_names, *defined, *self.included])

    def fault_in(self, item: Item) -> tuple[KeyAttribute, KeyFault] | None:
        """Return the item's first invalid index key attribute and the reason, or None if all are valid.

        A missing attribute is valid: the item is simply not in the index.
        """
        for role, attributes in (("HASH", self.partition), ("RANGE", self.sort)):
            for attribute in attributes:
                value = item.get(attribute.name)
                fault = None if value is None else key_fault(attribute, value, _KEY_BYTES_MAX[role])
                if fault is not None:
                    return attribute, fault
        return None

    def holds(self, item: Item) -> bool:
        """Whether the item is in the index, which requires a valid value for every index key attribute."""
        return all(attribute.name in item for attribute in (*self.partition, *self.sort)) and not self.fault_in(item)

    def entry_key(self, item: Item, item_key: bytes) -> bytes | None:
        """Return the key of the item's index entry, or None if the item is not in the index."""
        if not self.holds(item):
            return None
        sort = b"".join([_delimited(attribute, item) for attribute in self.sort])
        if self.kind is IndexKind.LOCAL:
            end = partition_end(self.table_key, item, item_key)
            return item_key[:end] + sort + item_key[end:]
        prefix = self.global_prefix(b"".join([_delimited(attribute, item) for attribute in self.partition]))
        if not self.hash_key:
            return prefix + sort + item_key[PARTITION_HASH_BYTES:]
        end = partition_end(self.table_key, item, item_key)
        return prefix + sort + combined_hash(self.hash_key + item_key[:end]) + item_key[end:]

    def global_prefix(self, partition: bytes) -> bytes:
        """Return the key prefix of a global index's entries whose delimited partition attributes are `partition`."""
        if not self.hash_key:
            return combined_hash(partition) + partition
        return combined_hash(partition if self.keeps_ring_hash else self.hash_key + partition)

    def projected(self, item: Item) -> Item:
        """Return the item's projected attributes, or the item itself if the index projects all attributes."""
        names = self.projected_names
        return item if names is None else {name: item[name] for name in names if name in item}


def vector_dimensions(indexes: Iterable[IndexDefinition]) -> dict[str, int]:
    """Return the dimensions of each attribute that has a vector index."""
    return {index.vector.attribute: index.vector.dimensions for index in indexes if index.vector is not None}


def partition_end(table_key: KeySchema, item: Item, item_key: bytes) -> int:
    """Return the length of the hash and partition key in `item_key`. All items of a collection share this prefix."""
    if table_key.sort is None:
        return len(item_key)
    return PARTITION_HASH_BYTES + len(_delimited(table_key.partition, item))


def key_fault(attribute: KeyAttribute, value: AttributeValue, bytes_max: int) -> KeyFault | None:
    """Return the reason why a canonical value is invalid for this key attribute, or None if it is valid."""
    text = value.get(attribute.type)
    if text is None:
        return KeyFault.TYPE
    if attribute.type == "N":
        return None
    if not text:
        return KeyFault.EMPTY
    length = len(text.encode()) if attribute.type == "S" else len(a2b_base64(text))
    return KeyFault.TOO_LONG if length > bytes_max else None


def _delimited(attribute: KeyAttribute, item: Item) -> bytes:
    return delimited(attribute.type, item[attribute.name][attribute.type])


def _distinct(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(names))
