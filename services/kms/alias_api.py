"""The built-in KMS's alias operations."""

from typing import Final

from runtime.json_type import Json
from services.jobs.cluster import Cluster
from services.kms import errors, names
from services.kms.key_requests import checked_alias_name
from services.kms.keys import Key
from services.kms.pages import page_of
from services.kms.port import KmsRefused
from services.kms.store import Alias, KeyStore

# Concurrent requests can exceed these limits slightly.
ALIASES_MAX: Final = 2000
ALIASES_PER_KEY_MAX: Final = 50


async def _target(store: KeyStore, region: str, request: Json) -> tuple[str, Key]:
    name = checked_alias_name(request["AliasName"])
    if names.is_alias(names.local_name(region, request["TargetKeyId"])):
        raise errors.invalid("Aliases must refer to keys. Not aliases")
    key = await store.resolve(region, request["TargetKeyId"])
    key.check_customer_managed()
    key.check_not_pending_deletion()
    others = [alias for alias in await store.stored_aliases() if (alias.region, alias.name) != (region, name)]
    if len(others) >= ALIASES_MAX:
        raise errors.limit_exceeded(f"A cluster can have at most {ALIASES_MAX} aliases")
    if sum(alias.key_id == key.id for alias in others) >= ALIASES_PER_KEY_MAX:
        raise errors.limit_exceeded(f"A key can have at most {ALIASES_PER_KEY_MAX} aliases")
    return name, key


async def create_alias(cluster: Cluster, region: str, request: Json) -> Json:
    store, now_ms = KeyStore(cluster), cluster.clock.wall_ms()
    name, key = await _target(store, region, request)
    if not await store.add_alias(Alias(region, name, key.id, now_ms, now_ms)):
        arn = names.alias_arn(region, name)
        raise KmsRefused("AlreadyExistsException", f"An alias with the name {arn} already exists")
    return {}


async def update_alias(cluster: Cluster, region: str, request: Json) -> Json:
    store = KeyStore(cluster)
    await store.point_alias(*await _target(store, region, request))
    return {}


async def delete_alias(cluster: Cluster, region: str, request: Json) -> Json:
    store = KeyStore(cluster)
    await store.delete_alias(await store.alias(region, checked_alias_name(request["AliasName"])))
    return {}


async def list_aliases(cluster: Cluster, region: str, request: Json) -> Json:
    store = KeyStore(cluster)
    aliases = [store.managed_alias(region), *await store.stored_aliases()]
    if "KeyId" in request:
        key = await store.resolve(region, request["KeyId"], accepts_alias=False)
        aliases = [alias for alias in aliases if alias.key_id == key.id]
    return page_of(request, "Aliases", {alias.name: _entry(alias) for alias in aliases if alias.region == region})


def _entry(alias: Alias) -> Json:
    arn = names.alias_arn(alias.region, alias.name)
    dates = {"CreationDate": alias.created_ms / 1000, "LastUpdatedDate": alias.updated_ms / 1000}
    return {"AliasName": alias.name, "AliasArn": arn, "TargetKeyId": alias.key_id} | (dates if alias.created_ms else {})


HANDLERS: Final = {
    "CreateAlias": create_alias,
    "UpdateAlias": update_alias,
    "DeleteAlias": delete_alias,
    "ListAliases": list_aliases,
}
