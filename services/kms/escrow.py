"""Copies of the built-in KMS's secrets in the archive, so that a new cluster can restore backups with the root key.

A copy is a JSON object with the key's ARN and its secret, wrapped by the root key. Rotating a KMS key does not change
it. Every function raises StoreUnavailable, and DynamoError when the cluster does not respond.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from functools import partial

import orjson

from runtime.threads import run_within
from services.archive.stores import ObjectMissing
from services.jobs.cluster import Cluster
from services.kms import ciphertexts, errors, key_secrets, names
from services.kms.keys import DELETED, Key
from services.kms.port import KmsRefused, KmsUnavailable
from services.kms.store import KeyStore

_PREFIX = "keys/"


def name_of_copy(ciphertext: bytes) -> str | None:
    """The object that another cluster needs to decrypt this; None if the built-in KMS did not encrypt it."""
    try:
        return _PREFIX + ciphertexts.material_of(ciphertext).secret_id
    except KmsRefused:
        return None


async def store_in_archive(cluster: Cluster, arn: str) -> None:
    """Copy a key to the archive. Idempotent. Does nothing unless the built-in KMS has the key."""
    if cluster.settings.kms.endpoint:
        return
    with suppress(KmsRefused):
        key = await KeyStore(cluster).resolve(names.region_of(arn), arn)
        if key.wrapped_secret:
            await _write(cluster, key)


async def _write(cluster: Cluster, key: Key) -> None:
    """Write until the copy matches the stored key, which may be rewrapped or deleted meanwhile."""
    written = ""
    while key.state != DELETED and key.wrapped_secret != written:
        written = key.wrapped_secret
        copy = orjson.dumps({"arn": key.arn, "wrapped_secret": written})
        await cluster.offload(cluster.stores.archive.put, _PREFIX + key.secret_id, copy)
        key = await KeyStore(cluster).get(key.region, key.id) or key
    if key.state == DELETED:
        await delete_from_archive(cluster, key)


async def delete_from_archive(cluster: Cluster, key: Key) -> None:
    """Delete the copy of a customer's key, if there is one."""
    await cluster.offload(cluster.stores.archive.delete, _PREFIX + key.id)


async def secret_from_archive(cluster: Cluster, arn: str, secret_id: str) -> bytes:
    """The secret of another cluster's key. Also raises KmsRefused, KmsUnavailable and TimeoutError."""
    name = _PREFIX + secret_id
    try:
        copy = orjson.loads(await run_within(cluster.offload, key_secrets.READ_S_MAX, cluster.stores.archive.get, name))
        if copy["arn"] != arn:
            raise errors.key_not_found(arn)
        return await key_secrets.unwrap(cluster, arn, copy["wrapped_secret"])
    except ObjectMissing as error:
        raise errors.key_not_found(arn) from error
    except (ValueError, TypeError, KeyError) as error:
        raise KmsUnavailable(f"{name} in {cluster.stores.archive} is damaged") from error


async def rewrap_keys(cluster: Cluster) -> None:
    """Wrap all stored secrets and their copies with the version of the root key in use. Idempotent.

    Copies of other clusters' keys are left alone. Also raises KmsUnavailable.
    """
    await cluster.confirm()
    store, version = KeyStore(cluster), cluster.copy.tables.encryption.root_key_id
    keys = []
    for key in await store.stored_keys():
        # A key that is deleted, even just now, has no secret left.
        with suppress(KmsRefused):
            if key.state != DELETED:
                wrapped = await key_secrets.rewrap(cluster, version, key)
                is_current = wrapped == key.wrapped_secret
                keys.append(key if is_current else await store.change(key, partial(replace, wrapped_secret=wrapped)))
    if keys:
        copies = await cluster.offload(lambda: {one.name for one in cluster.stores.archive.list(_PREFIX)})
        for key in keys:
            if _PREFIX + key.secret_id in copies:
                await _write(cluster, key)
