"""The operations of the built-in KMS on keys, their rotation, policies and tags."""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from dynamo.arns import own_account
from dynamo.errors import DynamoError
from runtime.json_type import Json
from runtime.logs import get_logger
from services.jobs.agreed_time import latest_time_ms
from services.jobs.cluster import Cluster
from services.kms import errors, key_requests, names
from services.kms.builtin import current_material
from services.kms.ciphertexts import Material
from services.kms.deletion import waking_deletion
from services.kms.key_secrets import with_new_secret
from services.kms.keys import DEFAULT_ROTATION_DAYS, DELETED, ENABLED, PENDING_DELETION, Key
from services.kms.pages import page_of
from services.kms.store import KeyStore
from services.kms.table_keys import check_tables

log = get_logger()

# Concurrent requests can exceed this limit slightly.
KEYS_MAX: Final = 1000
_WINDOW_DAYS_MIN: Final = 7
_WINDOW_DAYS_MAX: Final = 30


def _metadata(key: Key) -> Json:
    metadata = {
        "AWSAccountId": own_account(),
        "KeyId": key.id,
        "Arn": key.arn,
        "CreationDate": key.created_ms / 1000,
        "Enabled": key.state == ENABLED,
        "Description": key.description,
        "KeyUsage": "ENCRYPT_DECRYPT",
        "KeyState": key.state,
        "Origin": "AWS_KMS",
        "KeyManager": "AWS" if key.is_aws_managed else "CUSTOMER",
        "CustomerMasterKeySpec": "SYMMETRIC_DEFAULT",
        "KeySpec": "SYMMETRIC_DEFAULT",
        "EncryptionAlgorithms": ["SYMMETRIC_DEFAULT"],
        "MultiRegion": False,
    }
    if key.secret_id:
        metadata["CurrentKeyMaterialId"] = current_material(key).id
    if key.state == PENDING_DELETION:
        metadata["DeletionDate"] = key.deletion_ms / 1000
    return {"KeyMetadata": metadata}


async def _find(cluster: Cluster, region: str, request: Json) -> Key:
    return await KeyStore(cluster).resolve(region, request["KeyId"], accepts_alias=False)


async def _customer_key(cluster: Cluster, region: str, request: Json) -> Key:
    key = await _find(cluster, region, request)
    key.check_customer_managed()
    return key


async def _change(cluster: Cluster, region: str, request: Json, change: Callable[[Key], Key]) -> Key:
    return await KeyStore(cluster).change(await _customer_key(cluster, region, request), change)


async def _update_tables(cluster: Cluster, key: Key) -> None:
    try:
        await check_tables(cluster, key.arn)
    except DynamoError as error:
        # The key has already changed, so the request has succeeded. A job checks these tables again.
        log.warning("tables_not_checked", key=key.arn, reason=error.message)


async def create_key(cluster: Cluster, region: str, request: Json) -> Json:
    key_requests.check_key_type(request)
    key = Key(
        region=region,
        id=names.new_key_id(cluster.root_key.random_bytes(16)),
        description=request.get("Description", ""),
        policy=key_requests.checked_policy(request["Policy"]) if "Policy" in request else "",
        tags=key_requests.merged_tags({}, request.get("Tags", ())),
    )
    store = KeyStore(cluster)
    if sum(not other.is_aws_managed for other in await store.stored_keys()) >= KEYS_MAX:
        raise errors.limit_exceeded(f"A cluster can have at most {KEYS_MAX} keys, including those pending deletion")
    key = await with_new_secret(cluster, key)
    await store.add(key)
    return _metadata(key)


async def describe_key(cluster: Cluster, region: str, request: Json) -> Json:
    return _metadata(await KeyStore(cluster).resolve(region, request["KeyId"]))


async def list_keys(cluster: Cluster, region: str, request: Json) -> Json:
    store = KeyStore(cluster)
    keys = [store.managed_key(region), *await store.stored_keys()]
    shown = [key for key in keys if key.region == region and key.state != DELETED]
    if "SELF" not in (request.get("ResourceOwners") or ["SELF"]):
        shown = []
    return page_of(request, "Keys", {key.id: {"KeyId": key.id, "KeyArn": key.arn} for key in shown})


async def update_key_description(cluster: Cluster, region: str, request: Json) -> Json:
    await _change(cluster, region, request, lambda key: key.with_description(request["Description"]))
    return {}


async def enable_key(cluster: Cluster, region: str, request: Json) -> Json:
    key = await _change(cluster, region, request, lambda key: key.enabled(cluster.clock.wall_ms()))
    await _update_tables(cluster, key)
    return {}


async def disable_key(cluster: Cluster, region: str, request: Json) -> Json:
    key = await _change(cluster, region, request, Key.disabled)
    # No job watches these tables until this check marks them, so let an error make the client retry.
    await check_tables(cluster, key.arn)
    return {}


async def schedule_key_deletion(cluster: Cluster, region: str, request: Json) -> Json:
    days = request.get("PendingWindowInDays", _WINDOW_DAYS_MAX)
    if not _WINDOW_DAYS_MIN <= days <= _WINDOW_DAYS_MAX:
        raise errors.invalid(f"PendingWindowInDays must be between {_WINDOW_DAYS_MIN} and {_WINDOW_DAYS_MAX}")
    key = await _customer_key(cluster, region, request)
    deletion_ms = await latest_time_ms(cluster) + days * cluster.settings.kms.day_ms
    async with waking_deletion(cluster):
        key = await KeyStore(cluster).change(key, lambda old: old.with_deletion_at(deletion_ms))
    await _update_tables(cluster, key)
    return {
        "KeyId": key.arn,
        "DeletionDate": key.deletion_ms / 1000,
        "KeyState": key.state,
        "PendingWindowInDays": days,
    }


async def cancel_key_deletion(cluster: Cluster, region: str, request: Json) -> Json:
    key = await _change(cluster, region, request, Key.with_deletion_cancelled)
    await _update_tables(cluster, key)
    return {"KeyId": key.arn}


async def _rotate_every(days: int, cluster: Cluster, region: str, request: Json) -> Json:
    now_ms, day_ms = cluster.clock.wall_ms(), cluster.settings.kms.day_ms
    await _change(cluster, region, request, lambda key: key.with_rotation_every(days, now_ms, day_ms))
    return {}


async def enable_key_rotation(cluster: Cluster, region: str, request: Json) -> Json:
    return await _rotate_every(request.get("RotationPeriodInDays", DEFAULT_ROTATION_DAYS), cluster, region, request)


async def disable_key_rotation(cluster: Cluster, region: str, request: Json) -> Json:
    return await _rotate_every(0, cluster, region, request)


async def get_key_rotation_status(cluster: Cluster, region: str, request: Json) -> Json:
    key = await _find(cluster, region, request)
    if not key.rotation_days or key.state == PENDING_DELETION:
        return {"KeyId": key.arn, "KeyRotationEnabled": False}
    schedule = {"RotationPeriodInDays": key.rotation_days, "NextRotationDate": key.next_rotation_ms / 1000}
    return {"KeyId": key.arn, "KeyRotationEnabled": True, **schedule}


async def rotate_key_on_demand(cluster: Cluster, region: str, request: Json) -> Json:
    key = await _change(cluster, region, request, lambda key: key.rotated_on_demand(cluster.clock.wall_ms()))
    return {"KeyId": key.arn}


async def list_key_rotations(cluster: Cluster, region: str, request: Json) -> Json:
    key = await _find(cluster, region, request)
    details: dict[int, Json] = {}
    if request.get("IncludeKeyMaterial") == "ALL_KEY_MATERIAL" and key.secret_id:
        details[0] = {}
    for generation, (at_ms, kind) in enumerate(key.rotations, start=key.generation - len(key.rotations) + 1):
        details[generation] = {"RotationDate": at_ms / 1000, "RotationType": kind}
    entries = {
        f"{generation:020}": {
            "KeyId": key.arn,
            "KeyMaterialId": Material(key.secret_id, generation).id,
            "KeyMaterialState": "CURRENT" if generation == key.generation else "NON_CURRENT",
            **detail,
        }
        for generation, detail in details.items()
    }
    return page_of(request, "Rotations", entries)


async def get_key_policy(cluster: Cluster, region: str, request: Json) -> Json:
    key = await _find(cluster, region, request)
    key_requests.check_policy_name(request)
    return {"Policy": key.policy or key_requests.default_policy(), "PolicyName": key_requests.POLICY_NAME}


async def put_key_policy(cluster: Cluster, region: str, request: Json) -> Json:
    key_requests.check_policy_name(request)
    policy = key_requests.checked_policy(request["Policy"])
    await _change(cluster, region, request, lambda key: replace(key, policy=policy))
    return {}


async def list_key_policies(cluster: Cluster, region: str, request: Json) -> Json:
    await _find(cluster, region, request)
    return page_of(request, "PolicyNames", {key_requests.POLICY_NAME: key_requests.POLICY_NAME})


async def tag_resource(cluster: Cluster, region: str, request: Json) -> Json:
    await _change(
        cluster, region, request, lambda key: key.with_tags(key_requests.merged_tags(key.tags, request["Tags"]))
    )
    return {}


async def untag_resource(cluster: Cluster, region: str, request: Json) -> Json:
    def untagged(key: Key) -> Key:
        return key.with_tags({name: value for name, value in key.tags.items() if name not in request["TagKeys"]})

    await _change(cluster, region, request, untagged)
    return {}


async def list_resource_tags(cluster: Cluster, region: str, request: Json) -> Json:
    tags = (await _find(cluster, region, request)).tags
    return page_of(request, "Tags", {name: {"TagKey": name, "TagValue": value} for name, value in tags.items()})


HANDLERS: Final = {
    "CreateKey": create_key,
    "DescribeKey": describe_key,
    "ListKeys": list_keys,
    "UpdateKeyDescription": update_key_description,
    "EnableKey": enable_key,
    "DisableKey": disable_key,
    "ScheduleKeyDeletion": schedule_key_deletion,
    "CancelKeyDeletion": cancel_key_deletion,
    "EnableKeyRotation": enable_key_rotation,
    "DisableKeyRotation": disable_key_rotation,
    "GetKeyRotationStatus": get_key_rotation_status,
    "RotateKeyOnDemand": rotate_key_on_demand,
    "ListKeyRotations": list_key_rotations,
    "GetKeyPolicy": get_key_policy,
    "PutKeyPolicy": put_key_policy,
    "ListKeyPolicies": list_key_policies,
    "TagResource": tag_resource,
    "UntagResource": untag_resource,
    "ListResourceTags": list_resource_tags,
}
