"""Checksums of replicas whose rows may be stored under a prefix that they share with other partitions."""

from functools import reduce
from operator import xor

from node.machine.generation import STATE_FAMILIES
from node.machine.lineage import Lineage
from node.storage import keyspace
from node.storage.in_memory import StateSums
from replication.ports import Family
from topology.base.ring import HASH_BYTES

_TOKEN_HEAD_BYTES = keyspace.PREFIX_BYTES + len(keyspace.token_key(0, b""))


def ring_hash_of(family: Family, key: bytes) -> bytes:
    """Return the ring hash in the stored key of a row or token, or b"" for a record that stays with the parent."""
    if family is Family.DATA and not key.startswith(keyspace.OWN_RECORDS, keyspace.PREFIX_BYTES):
        return key[keyspace.ITEM_HEAD_BYTES : keyspace.ITEM_HEAD_BYTES + HASH_BYTES]
    if family is Family.OUTBOX and key.startswith(keyspace.TOKENS, keyspace.PREFIX_BYTES):
        return key[_TOKEN_HEAD_BYTES : _TOKEN_HEAD_BYTES + HASH_BYTES]
    return b""


def is_in_range(ring_hash: bytes, lineage: Lineage) -> bool:
    return lineage.first_hash <= ring_hash and not (lineage.end and ring_hash >= lineage.end)


class RangeSums(StateSums):
    """State checksums that also keep a sum for each ring hash under each prefix."""

    def __init__(self) -> None:
        super().__init__(STATE_FAMILIES, keyspace.PREFIX_BYTES)
        self._by_hash: dict[bytes, dict[bytes, int]] = {}

    def count(self, family: Family, key: bytes, value: bytes) -> None:
        key, value = self.decode(key, value)
        if family is Family.HISTORY and keyspace.may_be_deferred(value):
            return
        if family is Family.DATA and keyspace.is_encryption_mark(key):
            value = value[: keyspace.MARK_BYTES]
        prefix = key[: keyspace.PREFIX_BYTES]
        term = hash((int(family), key[keyspace.PREFIX_BYTES :], value))
        self.sums[prefix] = self.sums.get(prefix, 0) ^ term
        if ring_hash := ring_hash_of(family, key):
            sums = self._by_hash.setdefault(prefix, {})
            sums[ring_hash] = sums.get(ring_hash, 0) ^ term

    def of_replica(self, prefix: bytes, lineage: Lineage) -> int:
        """Return a replica's checksum, which is the same whether or not its rows are under a shared prefix."""
        if not lineage.is_shared:
            return self.of(prefix)
        without_rows = reduce(xor, self._by_hash.get(prefix, {}).values(), self.of(prefix))
        shared = self._by_hash.get(lineage.rows_prefix, {})
        return reduce(xor, (one for ring_hash, one in shared.items() if is_in_range(ring_hash, lineage)), without_rows)

    def copy(self) -> RangeSums:
        copy = RangeSums()
        copy.sums, copy.decode = dict(self.sums), self.decode
        copy._by_hash = {prefix: dict(sums) for prefix, sums in self._by_hash.items()}
        return copy
