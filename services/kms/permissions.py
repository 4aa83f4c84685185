"""The permissions that requests to the built-in KMS need."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

import orjson

from access.callers import UNRESTRICTED, Caller, Context, Need
from access.keys import SYMMETRIC_KEY
from dynamo.arns import own_account, root_arn
from router.access.key_labels import restriction_message
from router.access.needs import request_tag_keys, resource_tag_keys, tag_keys, tag_name_keys
from runtime.json_type import Json
from services.jobs.cluster import Cluster
from services.kms import errors, names
from services.kms.ciphertexts import material_of
from services.kms.key_policies import restricted_actions
from services.kms.key_requests import checked_policy
from services.kms.keys import DEFAULT_ROTATION_DAYS, Key
from services.kms.port import AWS_MANAGED_ALIAS, KmsRefused
from services.kms.store import KeyStore

_WITHOUT_KEY: Final = ("CreateKey", "ListKeys", "ListAliases")
_ON_ALIAS: Final = ("CreateAlias", "UpdateAlias", "DeleteAlias")
_CRYPTOGRAPHIC: Final = ("Encrypt", "Decrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext")
_CHANGING_LABELS: Final = ("CreateKey", "TagResource", "UntagResource", "PutKeyPolicy", *_ON_ALIAS)
# What root can always do, so that it can replace a policy that restricts the key.
_REPAIRS: Final = ("DescribeKey", "GetKeyPolicy", "PutKeyPolicy")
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
    if caller.is_checked:
        if needs.unresolved is not None:
            raise needs.unresolved
        if needs.restricted and not (principal.is_root and operation in _REPAIRS):
            raise KmsRefused("AccessDeniedException", needs.restricted)
        if "Policy" in request:
            _refuse_restrictions(request["Policy"])
    return needs.request


async def apply_change(cluster: Cluster, caller: Caller, operation: str, request: Json, response: Json) -> None:
    """After a request, refresh the authorizer's key labels, and warn about grants in a key policy."""
    if operation in _CHANGING_LABELS:
        await cluster.authorizer.key_labels.refresh()
    if caller.is_checked and "Policy" in request:
        key = request["KeyId"] if operation == "PutKeyPolicy" else response["KeyMetadata"]["KeyId"]
        listed = orjson.loads(request["Policy"])["Statement"]
        subject = f"the policy of KMS key {key.rpartition('/')[2]}"
        warning = f"{subject} grants nothing, because only identity policies give access to a key"
        cluster.authorizer.warnings.report(subject, warning if isinstance(listed, list) and listed[1:] else "")


def _refuse_restrictions(policy: str) -> None:
    if actions := restricted_actions(checked_policy(policy), root_arn()):
        raise errors.unsupported(
            f"Trizone cannot enforce this key policy, which restricts {min(actions)}. A key policy must allow kms:* "
            f"to {root_arn()} without a condition, and have no Deny. Restrict the key with identity policies instead"
        )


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
        # Why a stored key policy forbids the request.
        self.restricted: str | None = None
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
        if f"kms:{action}" in restricted_actions(key.policy, root_arn()):
            self.restricted = restriction_message(key.arn, f"kms:{action}")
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
