"""Stores the keys and aliases of the built-in KMS as inactive records in the jobs table.

Invariants: every change is conditional on the revision that was read. Reading creates neither that table nor a root
key. Methods raise DynamoError if the cluster does not respond.
"""

from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from typing import Final

from dynamo.errors import service_unavailable
from runtime.json_type import Json
from services.jobs.cluster import Cluster
from services.jobs.table import Job
from services.kms import errors, names
from services.kms.keys import DEFAULT_ROTATION_DAYS, DELETED, Key
from services.kms.port import AWS_MANAGED_ALIAS, KmsRefused
from topology.base.job_kinds import KMS_ALIAS, KMS_DELETED_KEY, KMS_KEY

_CHANGE_ATTEMPTS_MAX: Final = 20


@dataclass(frozen=True, slots=True)
class Alias:
    """A KMS alias. The field names are part of the stored format and must not change."""

    region: str
    name: str
    key_id: str
    created_ms: int = 0
    updated_ms: int = 0


def _record(kind: str, region: str, name: str, spec: Json) -> Job:
    return Job(kind, f"{region}/{name}", spec, is_active=False)


def key_of(record: Job) -> Key:
    """Decode a stored key, without applying the rotations that have become due."""
    known = {name: value for name, value in record.spec.items() if name in Key.__dataclass_fields__}
    return Key(**{**known, "rotations": tuple(map(tuple, known["rotations"]))})


def _alias_of(record: Job) -> Alias:
    return Alias(**{name: record.spec[name] for name in Alias.__dataclass_fields__})


class KeyStore:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._jobs = cluster.jobs

    def _current(self, record: Job) -> Key:
        return key_of(record).at(self._cluster.clock.wall_ms(), self._cluster.settings.kms.day_ms)

    def managed_key(self, region: str) -> Key:
        """Return a region's AWS managed key as it is before first use: without a secret, and not stored."""
        return Key(
            region=region,
            id=names.managed_key_id(self._cluster.cluster_id, region),
            is_aws_managed=True,
            description="Default key that protects my DynamoDB data when no other key is defined",
            rotation_days=DEFAULT_ROTATION_DAYS,
            next_rotation_ms=self._cluster.clock.wall_ms() + DEFAULT_ROTATION_DAYS * self._cluster.settings.kms.day_ms,
        )

    async def get(self, region: str, key_id: str) -> Key | None:
        """Return the key with this id, which may be in the DELETED state, or None."""
        if (record := await self._jobs.get(KMS_KEY, f"{region}/{key_id}")) is not None:
            return self._current(record)
        if key_id == (managed := self.managed_key(region)).id:
            return managed
        if await self._jobs.get(KMS_DELETED_KEY, f"{region}/{key_id}") is not None:
            return Key(region=region, id=key_id, state=DELETED)
        return None

    async def resolve(self, region: str, reference: str, *, accepts_alias: bool = True) -> Key:
        """Look up a key by id, ARN, alias or alias ARN. Raises KmsRefused if it is missing or deleted."""
        name = names.local_name(region, reference)
        if names.is_alias(name):
            if not accepts_alias:
                raise KmsRefused("InvalidArnException", "Key Aliases are not supported for this operation.")
            name = (await self.alias(region, name)).key_id
        key = await self.get(region, name)
        if key is None or key.state == DELETED:
            raise errors.key_not_found(names.key_arn(region, name))
        return key

    async def stored_keys(self, *, consistent: bool = True) -> list[Key]:
        return [self._current(record) for record in await self._jobs.all_of(KMS_KEY, consistent=consistent)]

    async def add(self, key: Key) -> bool:
        """Store a new key. Returns False if it already exists."""
        return await self._jobs.put(_record(KMS_KEY, key.region, key.id, asdict(key)))

    async def change(self, key: Key, change: Callable[[Key], Key]) -> Key:
        """Apply `change` to the latest state of a stored key, and return the result. Raises KmsRefused."""
        for _ in range(_CHANGE_ATTEMPTS_MAX):
            record = await self._jobs.get(KMS_KEY, f"{key.region}/{key.id}")
            if record is None or record.spec["state"] == DELETED:
                raise errors.key_not_found(key.arn)
            changed = change(self._current(record))
            if await self._update(record, asdict(changed)):
                return changed
        raise service_unavailable(f"{key.arn} is being changed by too many requests")

    async def _update(self, record: Job, changes: Json) -> bool:
        update = {"spec": record.spec | changes, "revision": record.revision + 1}
        return await self._jobs.update(record, update, same=("revision",)) is not None

    async def purge(self, key: Key) -> None:
        """Replace a deleted key's record with a tombstone, so that a copy in the archive cannot bring the key back."""
        await self._jobs.put(_record(KMS_DELETED_KEY, key.region, key.id, {}))
        await self._jobs.discard(_record(KMS_KEY, key.region, key.id, {}))

    def managed_alias(self, region: str) -> Alias:
        return Alias(region, AWS_MANAGED_ALIAS, self.managed_key(region).id)

    async def alias(self, region: str, name: str) -> Alias:
        """Look up an alias. Raises KmsRefused if it does not exist."""
        if name == AWS_MANAGED_ALIAS:
            return self.managed_alias(region)
        return _alias_of(await self._alias_record(region, name))

    async def _alias_record(self, region: str, name: str) -> Job:
        record = await self._jobs.get(KMS_ALIAS, f"{region}/{name}")
        if record is None:
            raise errors.alias_not_found(names.alias_arn(region, name))
        return record

    async def stored_aliases(self) -> list[Alias]:
        """Return the customer-created aliases of all regions."""
        return [_alias_of(record) for record in await self._jobs.all_of(KMS_ALIAS)]

    async def add_alias(self, alias: Alias) -> bool:
        """Store a new alias. Returns False if the name is taken."""
        return await self._jobs.put(_record(KMS_ALIAS, alias.region, alias.name, asdict(alias)))

    async def point_alias(self, name: str, key: Key) -> None:
        """Point an existing alias to `key`. Raises KmsRefused."""
        record = await self._alias_record(key.region, name)
        alias = replace(_alias_of(record), key_id=key.id, updated_ms=self._cluster.clock.wall_ms())
        if not await self._update(record, asdict(alias)):
            raise service_unavailable(f"{name} is being changed by another request")

    async def delete_alias(self, alias: Alias) -> None:
        await self._jobs.discard(_record(KMS_ALIAS, alias.region, alias.name, {}))

    async def delete_aliases_of(self, key: Key) -> None:
        for record in await self._jobs.all_of(KMS_ALIAS):
            if _alias_of(record).key_id == key.id:
                await self._jobs.discard(record)
