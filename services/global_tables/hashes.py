"""Converts item keys between the hash that is keyed with a table's secret and the public hash, which has no secret.

Regions exchange keys with the public hash, because another region may have a different secret, or run a release without
keyed hashes.
"""

from dataclasses import replace
from typing import Final

from dynamo.keys import KeySchema
from runtime.threads import RunBlocking
from wire import data_pb2

# More keys than this are converted in a thread.
INLINE_KEYS_MAX: Final = 256


def public_key(schema: KeySchema, own: bytes) -> bytes:
    return _public(schema).rehashed(own) if schema.hash_key else own


def own_key(schema: KeySchema, public: bytes) -> bytes:
    """Replace the public hash in an item key with the table's keyed hash. The empty key (table start) stays empty."""
    return schema.rehashed(public) if schema.hash_key and public else public


async def public_rows(schema: KeySchema, rows: data_pb2.VersionedRows, offload: RunBlocking) -> data_pb2.VersionedRows:
    return await _converted(_public(schema), rows, offload) if schema.hash_key else rows


async def own_rows(schema: KeySchema, rows: data_pb2.VersionedRows, offload: RunBlocking) -> data_pb2.VersionedRows:
    return await _converted(schema, rows, offload) if schema.hash_key else rows


def _public(schema: KeySchema) -> KeySchema:
    return replace(schema, hash_key=b"")


async def _converted(target: KeySchema, rows: data_pb2.VersionedRows, offload: RunBlocking) -> data_pb2.VersionedRows:
    def convert() -> data_pb2.VersionedRows:
        return data_pb2.VersionedRows(keys=map(target.rehashed, rows.keys), items=rows.items, versions=rows.versions)

    return await offload(convert) if len(rows.keys) > INLINE_KEYS_MAX else convert()
