"""Encryption and decryption with the keys of the built-in KMS."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from dynamo.errors import DynamoError
from runtime.ciphers import KEY_BYTES
from services.archive.stores import StoreUnavailable
from services.jobs.cluster import Cluster
from services.kms import ciphertexts, errors, key_secrets, names
from services.kms.escrow import secret_from_archive
from services.kms.keys import DELETED, Key
from services.kms.port import DataKey, KmsUnavailable
from services.kms.store import KeyStore


def current_material(key: Key) -> ciphertexts.Material:
    return ciphertexts.Material(key.secret_id, key.generation)


async def encrypt(cluster: Cluster, key: Key, plaintext: bytes, context: Mapping[str, str]) -> bytes:
    """Encrypt with the key's current material. Raises KmsRefused or KmsUnavailable."""
    key.check_enabled()
    secret = await key_secrets.unwrap(cluster, key.arn, key.wrapped_secret)
    return ciphertexts.encrypt(secret, current_material(key), plaintext, context, cluster.root_key.random_bytes)


async def decrypt(cluster: Cluster, key: Key, ciphertext: bytes, context: Mapping[str, str]) -> bytes:
    """Decrypt a ciphertext of any generation of the key. Raises KmsRefused or KmsUnavailable."""
    key.check_enabled()
    if ciphertexts.material_of(ciphertext).secret_id != key.secret_id:
        raise errors.incorrect_key()
    return ciphertexts.decrypt(await key_secrets.unwrap(cluster, key.arn, key.wrapped_secret), ciphertext, context)


class BuiltInKms:
    """Implements services.kms.port.Kms."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._store = KeyStore(cluster)

    async def generate_data_key(self, region: str, key_id: str, context: Mapping[str, str]) -> DataKey:
        with _as_unavailable():
            key = await self._store.resolve(region, key_id)
        if not key.wrapped_secret:
            # This is the first use of the AWS managed key. If requests race, only one secret is stored.
            key = await key_secrets.with_new_secret(self._cluster, key)
            with _as_unavailable():
                await self._store.add(key)
                key = await self._store.resolve(region, key.id)
        plaintext = self._cluster.root_key.random_bytes(KEY_BYTES)
        return DataKey(key.arn, plaintext, await encrypt(self._cluster, key, plaintext, context))

    async def decrypt(self, arn: str, wrapped: bytes, context: Mapping[str, str]) -> bytes:
        """Decrypt a data key. If the KMS key belongs to another cluster, use its escrowed copy in the archive."""
        with _as_unavailable():
            return await self._decrypt(arn, wrapped, context)

    async def _decrypt(self, arn: str, wrapped: bytes, context: Mapping[str, str]) -> bytes:
        region = names.region_of(arn)
        key = await self._store.get(region, names.local_name(region, arn)) if names.is_in_own_account(arn) else None
        secret_id = ciphertexts.material_of(wrapped).secret_id
        if key is None or (key.is_aws_managed and key.secret_id != secret_id):
            return ciphertexts.decrypt(await secret_from_archive(self._cluster, arn, secret_id), wrapped, context)
        if key.state == DELETED:
            raise errors.key_not_found(arn)
        return await decrypt(self._cluster, key, wrapped, context)


@contextmanager
def _as_unavailable() -> Iterator[None]:
    try:
        yield
    except DynamoError as error:
        raise KmsUnavailable(error.message) from error
    except StoreUnavailable as error:
        raise KmsUnavailable(str(error)) from error
    except TimeoutError as error:
        raise KmsUnavailable(f"the archive {error}") from error
