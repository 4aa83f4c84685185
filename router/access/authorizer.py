"""Decides whether a caller has the permissions that a request needs, and adds those needs to a policy recording.

Called on the event loop, and from the threads of large requests and of the console. Invariants:
- A request is denied only after a strong catalog read.
- If a table or stream is missing from the catalog copy, any decision on it also waits for a strong catalog read.
- A decision's cache key includes everything in the request that can affect the decision. A cached decision is valid for
  one catalog version.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Final, NamedTuple

from access.callers import UNRESTRICTED, Caller, Context, Need
from access.evaluation import Decision, denial_message, evaluate
from access.keys import SYMMETRIC_KEY, VIA_DYNAMODB, clock_keys, route_keys
from access.policy import InvalidPolicy, Policy
from dynamo.arns import own_account, table_arn
from dynamo.errors import DynamoError, invalid_parameter, kms_error, service_unavailable
from dynamo.requests.resource_policy import canonical_policy
from dynamo.wording import reworded
from router.access.key_labels import KeyLabels, labels_in, restriction_message
from router.access.needs import Requirement, Scope
from router.access.policy_warnings import PolicyWarnings, log_policy_warning
from router.access.resources import ResourceFacts, facts_of, parse_resource_policy
from router.access.rules import CHANGING_OPERATIONS, RULES, table_or_stream_arn
from router.access.rules_items import SINGLE_TABLE_OPERATIONS, transaction_refusal
from router.operations.call import Call, NeedsCatalog
from router.operations.tables import denied
from router.routing.catalog_copy import CatalogCopy
from runtime.clock import Clock
from runtime.json_type import Json
from topology.catalog.tables import TableInfo

DECISIONS_PER_CALLER_MAX: Final = 1024
# No real table, index or stream has a longer ARN, but a PartiQL statement can contain a longer name.
_CACHED_ARN_CHARACTERS_MAX: Final = 1024
_REQUEST_KEYS: Final = ("dynamodb:", "s3:", "aws:requesttag/", "aws:tagkeys")
_PARTITION_KEYS: Final = frozenset(("dynamodb:leadingkeys", "dynamodb:firstpartitionkeyvalues"))
# For each single-item operation, the request member that contains the partition key.
_KEYED_MEMBERS: Final = {"GetItem": "Key", "PutItem": "Item", "UpdateItem": "Key", "DeleteItem": "Key"}
_CACHED_KEY_CHARACTERS_MAX: Final = 256
_CLOCK_KEYS: Final = frozenset(("aws:currenttime", "aws:epochtime"))
# The grant that DynamoDB creates on a table's key, as the CloudTrail event in AWS's developer guide shows it.
_GRANT_OPERATIONS: Final = "DescribeKey GenerateDataKey Decrypt Encrypt ReEncryptFrom ReEncryptTo RetireGrant"
_GRANT_KEYS: Final = {
    "kms:grantisforawsresource": ("true",),
    "kms:grantconstrainttype": ("EncryptionContextSubset",),
    "kms:grantoperations": tuple(_GRANT_OPERATIONS.split()),
}
_GRANT_PRINCIPALS: Final = ("kms:granteeprincipal", "kms:retiringprincipal")
_LOCKED_OUT: Final = "The new resource policy will not allow you to update the resource policy in the future."
# A deleted table's stream has lost its resource policy, so reading it needs an action outside `dynamodb:*`.
_READ_ORPHAN: Final = "trizone:ReadStreamOfDeletedTable"
# The key under which `Caller.decisions` caches the `_KeyUsage` of the caller's own policies.
_KEY_USAGE: Final = "key usage"


class _KeyUsage(NamedTuple):
    """Whether a set of policies uses condition keys that depend on the request or on the clock."""

    request: bool
    clock: bool
    # The policies use the clock, or a request-dependent key other than the partition key.
    more_than_partition_key: bool

    @classmethod
    def of(cls, policies: Iterable[Policy | None]) -> _KeyUsage:
        keys = {key for policy in policies if policy is not None for key in policy.keys}
        request, clock = {key for key in keys if key.startswith(_REQUEST_KEYS)}, not _CLOCK_KEYS.isdisjoint(keys)
        return cls(bool(request), clock, clock or not request <= _PARTITION_KEYS)


def _key_usage(caller: Caller, resource_policy: Policy | None) -> _KeyUsage:
    own = caller.decisions.get(_KEY_USAGE)
    if not isinstance(own, _KeyUsage):
        principal = caller.principal
        own = _KeyUsage.of((*principal.policies, principal.session_policy, caller.endpoint_policy))
        caller.decisions[_KEY_USAGE] = own
    if resource_policy is None or not resource_policy.keys:
        return own
    attached = _KeyUsage.of((resource_policy,))
    return _KeyUsage(*(one or other for one, other in zip(own, attached, strict=True)))


def _cache_decision(caller: Caller, key: object, version: int) -> None:
    if len(caller.decisions) >= DECISIONS_PER_CALLER_MAX:
        caller.decisions.clear()
    caller.decisions[key] = version


def _partition_key_in(table: TableInfo | None, name: str, request: Json) -> str:
    """Return the partition key of a single-item request as sent, or "" if it is malformed or too long to cache."""
    if table is None or name not in _KEYED_MEMBERS:
        return ""
    attribute = table.key_schema.partition
    value = request[_KEYED_MEMBERS[name]].get(attribute.name)
    text = value.get(attribute.type) if isinstance(value, dict) and len(value) == 1 else None
    return text if isinstance(text, str) and len(text) <= _CACHED_KEY_CHARACTERS_MAX else ""


def _refusal(caller: Caller, need: Need, decision: Decision) -> DynamoError:
    return DynamoError("AccessDeniedException", denial_message(caller.principal, need, decision))


def _region_of(arn: str) -> str:
    return "".join(arn.split(":", 4)[3:4])


class _CheckResult(NamedTuple):
    refusal: DynamoError | None = None
    # Every request with this action and resource gets the same result, until the catalog changes.
    is_cacheable: bool = False


class Authorizer:
    """The one place in a router that enforces identity, resource and endpoint policies."""

    def __init__(self, copy: CatalogCopy, clock: Clock, is_managed_key: Callable[[str], bool]) -> None:
        """`is_managed_key` returns whether a KMS key ARN names an AWS managed key, which every caller may use."""
        self._copy = copy
        self._clock = clock
        self._is_managed_key = is_managed_key
        self.key_labels = KeyLabels()
        self.warnings = PolicyWarnings()

    def authorize(self, name: str, call: Call, request: Json) -> None:
        """Raise DynamoError if the request is denied, or NeedsCatalog if it needs a fresh catalog. Hot path."""
        caller, version = call.caller, self._copy.tables.version
        if name in SINGLE_TABLE_OPERATIONS and caller.recording is None:
            key = (name, call.region, request["TableName"], request.get("IndexName"))
            if caller.decisions.get(key) != version:
                self._authorize_single(name, call, request, key, version)
            return
        self._authorize(name, call, request)
        if caller.is_checked and name == "PutResourcePolicy":
            self._check_new_policy(Scope(name, call, self._copy.tables), request)
        elif caller.is_checked and name == "CreateTable" and "ResourcePolicy" in request:
            _parse_new_policy(request["ResourcePolicy"])

    def _authorize_single(self, name: str, call: Call, request: Json, key: object, version: int) -> None:
        """Authorize a single-table request, and cache the decision under `key`, per partition key if necessary."""
        caller, table = call.caller, self._copy.tables.active.get((call.region, request["TableName"]))
        partition_key = _partition_key_in(table, name, request)
        if partition_key and caller.decisions.get((key, partition_key)) == version:
            return
        if self._authorize(name, call, request):
            _cache_decision(caller, key, version)
        elif partition_key:
            policy = facts_of(self._copy, table_arn(call.region, request["TableName"])).policy
            if not _key_usage(caller, policy).more_than_partition_key:
                _cache_decision(caller, (key, partition_key), version)

    def _authorize(self, name: str, call: Call, request: Json) -> bool:
        """Raise if the request is denied. Return whether the decision can be cached by operation and resources."""
        caller, tables = call.caller, self._copy.tables
        if caller.is_checked and name in CHANGING_OPERATIONS and not call.catalog_confirmed:
            raise NeedsCatalog
        try:
            if name not in RULES:
                raise DynamoError("AccessDeniedException", f"No policy can allow the operation {name}")
            required = list(RULES[name](Scope(name, call, tables), request))
        except DynamoError:
            if caller.is_checked:
                raise
            return False
        # Check every requirement, so that a recording also has the needs that follow a denied one.
        results = [self._check(call, one, tables.version) for one in required]
        refusals = [(one, error) for one, (error, _) in zip(required, results, strict=True) if error is not None]
        if refusals:
            is_transaction = name == "ExecuteTransaction"
            raise denied(call, transaction_refusal(request, refusals) if is_transaction else refusals[0][1])
        return all(result.is_cacheable for result in results)

    def _check(self, call: Call, required: Requirement, version: int) -> _CheckResult:
        caller = call.caller
        if not required.needs_allow:
            return self._check_explicit_denial(call, required)
        cache_key = (required.action, call.region, required.resource, required.uses_items)
        if caller.recording is None and caller.decisions.get(cache_key) == version:
            return _CheckResult(is_cacheable=True)
        facts = facts_of(self._copy, required.resource)
        if facts.is_missing and not call.catalog_confirmed:
            raise NeedsCatalog
        usage = _key_usage(caller, facts.policy)
        keys: Context = {}
        malformed = None
        if usage.request or caller.recording is not None or required.action.startswith("s3:"):
            try:
                keys = required.keys()
            except DynamoError as error:
                malformed = reworded(error, call.target)
        need = Need(required.action, required.resource, keys, required.open_keys)
        refusal, is_conditional = self._decide(caller, need, facts, call.region, uses_items=required.uses_items)
        if refusal is not None:
            return _CheckResult(refusal)
        if malformed is not None and is_conditional and usage.request:
            # A condition on a missing key can be true, so reject the malformed request before the operation can accept
            # it.
            return _CheckResult(malformed)
        is_cacheable = facts.table is not None and not (is_conditional and (usage.request or usage.clock))
        if is_cacheable and len(required.resource) <= _CACHED_ARN_CHARACTERS_MAX:
            _cache_decision(caller, cache_key, version)
        return _CheckResult(None, is_cacheable)

    def _check_explicit_denial(self, call: Call, required: Requirement) -> _CheckResult:
        need = Need(required.action, required.resource, required.keys(), required.open_keys)
        decision = self._evaluate(call.caller, need, facts_of(self._copy, need.resource), call.region)
        is_denied = call.caller.is_checked and decision.is_explicit
        return _CheckResult(_refusal(call.caller, need, decision) if is_denied else None)

    def require(self, caller: Caller, needs: Iterable[Need], region: str = "") -> None:
        """Raise AccessDeniedException unless the caller has all of these permissions.

        `region` is the value of aws:RequestedRegion, and defaults to each resource's region. This method uses the local
        copy of the catalog, so do a strong catalog read before calling it for a table or a stream.
        """
        if caller is UNRESTRICTED:
            return
        outcomes = [
            self._decide(
                caller,
                need,
                facts_of(self._copy, need.resource),
                region or _region_of(need.resource),
                uses_items=need.action == "dynamodb:GetRecords",
            )
            for need in needs
        ]
        for refusal, _ in outcomes:
            if refusal is not None:
                raise refusal

    def require_cached(self, caller: Caller, need: Need) -> None:
        """Like `require`, but cached. Use it for frequent checks on a resource that is not in the catalog."""
        key = (need.action, need.resource, tuple(need.context.items()))
        if key not in caller.decisions:
            self.require(caller, (need,))
            if not self.depends_on_clock(caller):
                _cache_decision(caller, key, 0)

    def depends_on_clock(self, caller: Caller) -> bool:
        return _key_usage(caller, None).clock

    def allows(self, caller: Caller, need: Need, region: str) -> bool:
        """Whether the caller has a permission that the request can do without. `trizone policy record` omits it."""
        return (
            not caller.is_checked
            or self._evaluate(caller, need, facts_of(self._copy, need.resource), region).is_allowed
        )

    def denies_explicitly(self, caller: Caller, need: Need, region: str) -> bool:
        """Whether a Deny statement applies to a need on a resource that is not in the catalog."""
        return self._evaluate(caller, need, ResourceFacts(), region).is_explicit

    def require_key(self, caller: Caller, actions: Iterable[str], key_arn: str, table_name: str) -> None:
        """Raise DynamoDB's KMS error unless the caller may use a table's KMS key for `actions` through DynamoDB."""
        if caller is UNRESTRICTED:
            return
        for refusal, _ in [self._decide_key(caller, action, key_arn, table_name) for action in actions]:
            if refusal is not None:
                raise refusal

    def _decide(
        self, caller: Caller, need: Need, facts: ResourceFacts, region: str, *, uses_items: bool
    ) -> tuple[DynamoError | None, bool]:
        """Record and evaluate a need. Returns the denial, if any, and whether the decision depended on a condition."""
        if caller.recording is not None:
            caller.recording.add((need,))
        other_refusal, is_conditional = None, False
        if uses_items and (table := facts.table) is not None and table.key is not None:
            other_refusal, is_conditional = self._decide_key(caller, "kms:Decrypt", table.key.arn, table.name)
        elif uses_items and facts.is_orphan:
            orphan = Need(_READ_ORPHAN, need.resource)
            other_refusal, is_conditional = self._decide(caller, orphan, facts, region, uses_items=False)
        if not caller.is_checked:
            return None, False
        decision = self._evaluate(caller, need, facts, region)
        if not decision.is_allowed:
            return _refusal(caller, need, decision), True
        return other_refusal, is_conditional or decision.is_conditional

    def _evaluate(self, caller: Caller, need: Need, facts: ResourceFacts, region: str) -> Decision:
        context = {**self._context(caller, facts, region), **route_keys(need.action)}
        return evaluate(
            caller.principal, need, context, resource_policy=facts.policy, endpoint_policy=caller.endpoint_policy
        )

    def _decide_key(self, caller: Caller, action: str, arn: str, table_name: str) -> tuple[DynamoError | None, bool]:
        """Record and evaluate a KMS action. Returns the denial, if any, and whether the decision was conditional.

        The endpoint policy does not apply, because DynamoDB calls KMS on the caller's behalf.
        """
        if self._is_managed_key(arn):
            return None, False
        region = _region_of(arn)
        keys = {
            **VIA_DYNAMODB,
            **SYMMETRIC_KEY,
            "kms:viaservice": (f"dynamodb.{region}.amazonaws.com",),
            "kms:calleraccount": (own_account(),),
            "kms:encryptioncontext:aws:dynamodb:tablename": (table_name,),
            "kms:encryptioncontext:aws:dynamodb:subscriberid": (own_account(),),
            "kms:encryptioncontextkeys": ("aws:dynamodb:tableName", "aws:dynamodb:subscriberId"),
        }
        if action == "kms:Decrypt":
            keys["kms:encryptionalgorithm"] = ("SYMMETRIC_DEFAULT",)
        if action == "kms:CreateGrant":
            keys |= _GRANT_KEYS | dict.fromkeys(_GRANT_PRINCIPALS, keys["kms:viaservice"])
        need = Need(action, arn, keys)
        if caller.recording is not None:
            caller.recording.add((need,))
        if not caller.is_checked:
            return None, False
        uses_labels = labels_in((*caller.principal.policies, caller.principal.session_policy), (action,))
        labels, restricted = self.key_labels.find(arn) if uses_labels else {}, self.key_labels.restricted
        if labels is None or restricted is None:
            return service_unavailable("The policy, aliases and tags of the table's KMS key are being loaded"), True
        if action in restricted.get(arn, ()):
            return kms_error("AccessDeniedException", restriction_message(arn, action)), True
        decision = evaluate(caller.principal, need, self._context(caller, ResourceFacts(tags=labels), region))
        if decision.is_allowed:
            return None, decision.is_conditional
        return kms_error("AccessDeniedException", denial_message(caller.principal, need, decision)), True

    def _context(self, caller: Caller, facts: ResourceFacts, region: str) -> Context:
        context = {**caller.context, **facts.tags}
        if region:
            context["aws:requestedregion"] = (region,)
        if _key_usage(caller, facts.policy).clock:
            context |= clock_keys(self._clock.wall_ms())
        return context

    def _check_new_policy(self, scope: Scope, request: Json) -> None:
        """Reject a resource policy that is invalid, or that would lock its author out without confirmation."""
        policy = _parse_new_policy(request["Policy"])
        need = Need(scope.action, table_or_stream_arn(scope, request["ResourceArn"]))
        facts = facts_of(self._copy, need.resource)
        if request.get("ConfirmRemoveSelfResourceAccess") or facts.is_missing:
            return
        if not self._evaluate(scope.call.caller, need, replace(facts, policy=policy), scope.call.region).is_allowed:
            raise DynamoError("AccessDeniedException", _LOCKED_OUT)


def _parse_new_policy(text: str) -> Policy:
    try:
        policy = parse_resource_policy(canonical_policy(text))
    except InvalidPolicy as error:
        raise invalid_parameter(f"Invalid policy document: {error}") from error
    log_policy_warning(policy.warning("a new resource policy"))
    return policy
