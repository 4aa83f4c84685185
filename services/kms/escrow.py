"""Keeps copies of the built-in KMS's secrets in the archive, so that a new cluster can restore backups.

A copy is a JSON object with the key's ARN and its secret, wrapped by the root key. Rotating a KMS key does not change
its copy. Functions that do I/O may raise StoreUnavailable, or DynamoError if the cluster does not respond.
"""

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
    """Return the name of the archive object that holds a copy of the key for `ciphertext`.

    Returns None if the built-in KMS did not produce `ciphertext`.
    """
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
    """Write a key's archive copy, and repeat if the stored key was rewrapped or deleted concurrently."""
    written = ""
    while key.state != DELETED and key.wrapped_secret != written:
        written = key.wrapped_secret
        copy = orjson.dumps({"arn": key.arn, "wrapped_secret": written})
        await cluster.offload(cluster.stores.archive.put, _PREFIX + key.secret_id, copy)
        key = await KeyStore(cluster).get(key.region, key.id) or key
    if key.state == DELETED:
        await delete_from_archive(cluster, key)


async def delete_from_archive(cluster: Cluster, key: Key) -> None:
    await cluster.offload(cluster.stores.archive.delete, _PREFIX + key.id)


async def secret_from_archive(cluster: Cluster, arn: str, secret_id: str) -> bytes:
    """Read the secret of another cluster's key from the archive. May raise KmsRefused, KmsUnavailable, TimeoutError."""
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
    """Rewrap all stored secrets and their archived copies with the current root key version. Idempotent.

    Copies of other clusters' keys are left alone. Raises KmsUnavailable if the root key cannot be used.
    """
    await cluster.confirm()
    store, version = KeyStore(cluster), cluster.copy.tables.encryption.root_key_id
    keys = []
    for key in await store.stored_keys():
        # Skip keys that are deleted concurrently, since they have no secret left.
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
