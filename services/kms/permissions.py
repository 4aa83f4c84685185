"""The permissions that requests to the built-in KMS need. Key policies are not evaluated."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final

import orjson

from access.callers import UNRESTRICTED, Caller, Context, Need
from access.keys import SYMMETRIC_KEY, key_names
from dynamo.arns import own_account, root_arn
from router.access.needs import request_tag_keys, resource_tag_keys, tag_keys, tag_name_keys
from runtime.json_type import Json
from services.jobs.cluster import Cluster
from services.kms import names
from services.kms.ciphertexts import material_of
from services.kms.keys import DEFAULT_ROTATION_DAYS, Key
from services.kms.port import AWS_MANAGED_ALIAS, KmsRefused
from services.kms.store import KeyStore

_WITHOUT_KEY: Final = ("CreateKey", "ListKeys", "ListAliases")
_ON_ALIAS: Final = ("CreateAlias", "UpdateAlias", "DeleteAlias")
_CRYPTOGRAPHIC: Final = ("Encrypt", "Decrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext")
_CHANGING_LABELS: Final = ("CreateKey", "TagResource", "UntagResource", *_ON_ALIAS)
_BUILT_IN_KEY: Final[Context] = {**SYMMETRIC_KEY, "kms:keyorigin": ("AWS_KMS",), "kms:multiregion": ("false",)}
# Maps an operation to its request field that is also a condition key, and that field's default.
_MEMBER_KEYS: Final = {
    "CreateKey": ("BypassPolicyLockoutSafetyCheck", False),
    "PutKeyPolicy": ("BypassPolicyLockoutSafetyCheck", False),
    "EnableKeyRotation": ("RotationPeriodInDays", DEFAULT_ROTATION_DAYS),
    "ScheduleKeyDeletion": ("PendingWindowInDays", 30),
}


async def authorize(cluster: Cluster, caller: Caller, region: str, operation: str, request: Json) -> Json:
    """Raise AccessDeniedException (a DynamoError) unless the caller may send this request.

    Returns the request with aliases replaced by key ARNs, because an alias could be repointed after the check.
    """
    if caller is UNRESTRICTED:
        return request
    principal = caller.principal
    policies = filter(None, (*principal.policies, principal.session_policy, caller.endpoint_policy))
    # List the aliases only if needed, because that costs a query.
    uses_aliases = caller.recording is not None or any("kms:resourcealiases" in policy.keys for policy in policies)
    needs = _Needs(KeyStore(cluster), region, dict(request), uses_aliases=uses_aliases)
    await needs.collect(operation)
    cluster.authorizer.require(caller, needs.found, region)
    if needs.unresolved is not None and caller.is_checked:
        raise needs.unresolved
    return needs.request


async def apply_change(cluster: Cluster, caller: Caller, operation: str, request: Json, response: Json) -> None:
    """After a request, refresh the authorizer's key labels, and warn about a key policy that will not be enforced."""
    if operation in _CHANGING_LABELS:
        await cluster.authorizer.key_labels.refresh()
    if caller.is_checked and operation in ("CreateKey", "PutKeyPolicy") and "Policy" in request:
        key = request["KeyId"] if operation == "PutKeyPolicy" else response["KeyMetadata"]["KeyId"]
        subject = f"the policy of KMS key {key.rpartition('/')[2]}"
        cluster.authorizer.warnings.report(subject, key_policy_warning(subject, request["Policy"]))


def key_policy_warning(subject: str, text: str) -> str:
    """Return a warning that a key policy is ignored, or "" if it equals the default. `text` must have a Statement."""
    listed = orjson.loads(text)["Statement"]
    statements = [one for one in (listed if isinstance(listed, list) else [listed]) if isinstance(one, dict)]
    if statements and all(map(_is_default, statements)):
        return ""
    keys = key_names(key for statement in statements for key in _condition_keys(statement))
    return f"{subject} has no effect, because Trizone does not evaluate key policies" + (keys and f"; it uses {keys}")


def _is_default(statement: Json) -> bool:
    """Whether a statement is equivalent to the default policy's only statement."""
    account = ({"AWS": own_account()}, {"AWS": root_arn()}, {"AWS": [root_arn()]})
    is_everything = statement.get("Action") in ("kms:*", ["kms:*"]) and not statement.get("Condition")
    return is_everything and statement.get("Effect") == "Allow" and statement.get("Principal") in account


def _condition_keys(statement: Json) -> Iterator[str]:
    conditions = statement.get("Condition")
    for keys in conditions.values() if isinstance(conditions, dict) else ():
        yield from keys if isinstance(keys, dict) else ()


def labels_of(key: Key, aliases: Iterable[str]) -> Context:
    """Return the condition keys that describe a KMS key: its type, tags and aliases."""
    listed = tuple(aliases)
    return {
        **_BUILT_IN_KEY,
        **resource_tag_keys(key.tags.items()),
        **({"kms:resourcealiases": listed} if listed else {}),
    }


class _Needs:
    def __init__(self, store: KeyStore, region: str, request: Json, *, uses_aliases: bool) -> None:
        self.request = request
        self.found: list[Need] = []
        # The error from a failed key lookup. It is shown only to a caller that would have been allowed to use the key.
        self.unresolved: KmsRefused | None = None
        self._store = store
        self._region = region
        self._uses_aliases = uses_aliases

    async def collect(self, operation: str) -> None:
        request = self.request
        tags = [(tag["TagKey"], tag["TagValue"]) for tag in request.get("Tags", ()) if tag]
        keys = request_tag_keys(tags) or tag_name_keys(name for name in request.get("TagKeys", ()) if name)
        keys = {**keys, **_member_keys(operation, request)}
        if operation in _WITHOUT_KEY:
            # CreateKey is authorized as for a built-in symmetric key, because other kinds are rejected later.
            self._add(operation, "*", {**keys, **_BUILT_IN_KEY} if operation == "CreateKey" else keys)
            if tags:
                self._add("TagResource", "*", keys)
        elif operation in _ON_ALIAS:
            self._add(operation, names.alias_arn(self._region, request["AliasName"]), {})
            if operation != "CreateAlias":
                await self._add_on_key(operation, request["AliasName"], {})
            if operation != "DeleteAlias":
                await self._add_on_key(operation, request["TargetKeyId"], {})
        elif operation == "ReEncrypt":
            await self._add_cryptographic("ReEncryptFrom", "Source")
            await self._add_cryptographic("ReEncryptTo", "Destination")
            is_same = {"kms:reencryptonsamekey": (_text(self.found[0].resource == self.found[1].resource),)}
            self.found = [replace(need, context={**need.context, **is_same}) for need in self.found]
        elif operation in _CRYPTOGRAPHIC:
            await self._add_cryptographic(operation, "")
        else:
            arn = await self._add_on_key(operation, request["KeyId"], {**keys, **_alias_keys(request["KeyId"])})
            # Only DescribeKey accepts an alias here. The alias of the AWS managed key is never repointed.
            if arn and operation == "DescribeKey" and request["KeyId"] != AWS_MANAGED_ALIAS:
                request["KeyId"] = arn

    async def _add_cryptographic(self, action: str, prefix: str) -> None:
        request, member = self.request, f"{prefix}KeyId"
        keys = _encryption_keys(request.get(f"{prefix}EncryptionContext", {}))
        reference = request[member] if member in request else material_of(request.get("CiphertextBlob", b"")).secret_id
        algorithm = request.get(f"{prefix}EncryptionAlgorithm", "SYMMETRIC_DEFAULT")
        keys = {**keys, **_alias_keys(reference), "kms:encryptionalgorithm": (algorithm,)}
        if arn := await self._add_on_key(action, reference, keys):
            request[member] = arn

    async def _add_on_key(self, action: str, reference: str, keys: Context) -> str:
        """Require `action` on a key. Returns the key's ARN, or "" if there is no such key."""
        try:
            key = await self._store.resolve(self._region, reference)
        except KmsRefused as error:
            self.unresolved = self.unresolved or error
            self._add(action, names.key_arn(self._region, reference.rpartition("key/")[2]), keys)
            return ""
        aliases = (
            [self._store.managed_alias(key.region), *await self._store.stored_aliases()] if self._uses_aliases else []
        )
        self._add(action, key.arn, {**keys, **labels_of(key, (one.name for one in aliases if one.key_id == key.id))})
        return key.arn

    def _add(self, action: str, resource: str, keys: Context) -> None:
        self.found.append(Need(f"kms:{action}", resource, {**keys, "kms:calleraccount": (own_account(),)}))


def _text(value: object) -> str:
    return str(value).lower()


def _member_keys(operation: str, request: Json) -> Context:
    if operation not in _MEMBER_KEYS:
        return {}
    member, default = _MEMBER_KEYS[operation]
    name = operation + member if operation == "ScheduleKeyDeletion" else member
    return {f"kms:{name.lower()}": (_text(request.get(member, default)),)}


def _alias_keys(reference: str) -> Context:
    name = reference.rpartition(":")[2]
    return {"kms:requestalias": (name,)} if names.is_alias(name) else {}


def _encryption_keys(context: Mapping[str, str]) -> Context:
    keys = tag_keys("kms:encryptioncontext:", context.items())
    return keys | {"kms:encryptioncontextkeys": tuple(context)} if context else keys
