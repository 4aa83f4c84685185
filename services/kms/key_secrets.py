"""Creates, wraps and unwraps the secrets of the built-in KMS's keys.

A wrapped secret is bound to the ARN of its key. Every function raises KmsUnavailable if the root key cannot be used.
"""

from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from runtime import ciphers
from runtime.root_key import RootKeyUnavailable, version_of
from runtime.threads import run_within
from services.jobs.cluster import Cluster
from services.kms.keys import Key
from services.kms.names import new_key_id
from services.kms.port import KmsUnavailable
from services.kms.root import start_encryption

# The timeout for reading the root key or a copy in the archive.
READ_S_MAX: Final = 10.0


async def with_new_secret(cluster: Cluster, key: Key) -> Key:
    """Return `key` with a new wrapped secret. Starts cluster encryption, which may raise DynamoError."""
    version = await start_encryption(cluster)
    random_bytes, now_ms = cluster.root_key.random_bytes, cluster.clock.wall_ms()
    return replace(
        key,
        created_ms=now_ms,
        next_rotation_ms=now_ms + key.rotation_days * cluster.settings.kms.day_ms,
        secret_id=new_key_id(random_bytes(16)) if key.is_aws_managed else key.id,
        wrapped_secret=await _wrap(cluster, version, key.arn, random_bytes(ciphers.KEY_BYTES)),
    )


async def unwrap(cluster: Cluster, arn: str, wrapped_secret: str) -> bytes:
    with _root_key_errors(arn):
        wrapped = b64decode(wrapped_secret)
        return await run_within(cluster.offload, READ_S_MAX, cluster.root_key.unwrap, wrapped, context_of(arn))


async def rewrap(cluster: Cluster, version: str, key: Key) -> str:
    if version_of(b64decode(key.wrapped_secret)) == version:
        return key.wrapped_secret
    return await _wrap(cluster, version, key.arn, await unwrap(cluster, key.arn, key.wrapped_secret))


async def _wrap(cluster: Cluster, version: str, arn: str, secret: bytes) -> str:
    with _root_key_errors(arn):
        return b64encode(await cluster.offload(cluster.root_key.wrap, version, secret, context_of(arn))).decode()


def context_of(arn: str) -> bytes:
    return f"kms key {arn}".encode()


@contextmanager
def _root_key_errors(arn: str) -> Iterator[None]:
    try:
        yield
    except RootKeyUnavailable as error:
        raise KmsUnavailable(f"{arn} cannot be used: {error}") from error
    except TimeoutError as error:
        raise KmsUnavailable(f"{arn} cannot be used: the storage of the root key {error}") from error
    except (ciphers.NotAuthentic, ValueError) as error:
        raise KmsUnavailable(f"the stored key material of {arn} is damaged") from error
