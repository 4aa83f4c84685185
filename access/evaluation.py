"""Decides whether policies grant a principal one permission, as IAM does within a single account.

Called for every request that no cached decision covers. The order of evaluation is in docs/aws/policies.md.
"""

from dataclasses import dataclass
from typing import Final

from access.callers import Context, Need, Principal
from access.conditions import Condition
from access.keys import is_unknown
from access.policy import Policy, Statement, account_mismatch
from dynamo.arns import own_account, root_arn

# How closely a statement names the principal.
_UNNAMED: Final = 0
_ACCOUNT: Final = 1
# The statement names the principal's role, or `*`.
_GROUP: Final = 2
_ITSELF: Final = 3

# The types of policies, as the service's error messages call them.
_IDENTITY: Final = "identity-based"
_RESOURCE: Final = "resource-based"
_ENDPOINT: Final = "VPC endpoint"
_SESSION: Final = "session"
_TRUST: Final = "role trust"

_NEAR_MISSES_MAX: Final = 5
_PRINCIPAL_TAG: Final = "aws:principaltag/"


@dataclass(frozen=True, slots=True)
class Decision:
    is_allowed: bool
    # True if a condition or variable was evaluated, so the same action and resource may get another decision.
    is_conditional: bool
    # The deciding statement, or one line per failed condition. It quotes policies and keys: not for clients or logs.
    explanation: str
    # For a denial: the type of policy that caused it, and whether that was a Deny statement.
    policy_type: str = ""
    is_explicit: bool = False


def evaluate(
    principal: Principal,
    need: Need,
    context: Context,
    *,
    resource_policy: Policy | None = None,
    endpoint_policy: Policy | None = None,
) -> Decision:
    """Decide one need. `context` holds the condition keys of the connection, the time and the resource."""
    if principal.is_root and need.action.lower() == "dynamodb:deleteresourcepolicy":
        # Otherwise a resource policy could permanently lock out all users.
        resource_policy = None
    return _Evaluation(principal, need, context).decide(resource_policy, _RESOURCE, endpoint_policy)


def evaluate_trust(
    principal: Principal, need: Need, context: Context, trust_policy: Policy, *, endpoint_policy: Policy | None = None
) -> Decision:
    """Decide sts:AssumeRole or sts:TagSession. An identity policy is not enough: the trust policy must allow it."""
    return _Evaluation(principal, need, context).decide(trust_policy, _TRUST, endpoint_policy)


def denial_message(principal: Principal, need: Need, decision: Decision) -> str:
    """The message of the service's AccessDeniedException."""
    if decision.is_explicit:
        article = "an" if decision.policy_type == _IDENTITY else "a"
        cause = f"with an explicit deny in {article} {decision.policy_type} policy"
    else:
        cause = f"because no {decision.policy_type} policy allows the {need.action} action"
    return f"User: {principal.arn} is not authorized to perform: {need.action} on resource: {need.resource} {cause}"


def principal_key(principal: Principal, key: str) -> tuple[str, ...] | None:
    """Return the values of a condition key that describes the principal, or None for any other key."""
    if key.startswith(_PRINCIPAL_TAG):
        name = key[len(_PRINCIPAL_TAG) :]
        return tuple(value for tag, value in principal.tags.items() if tag.lower() == name)
    match key:
        case "aws:username":
            return (principal.user_name,) if principal.user_name else ()
        case "aws:userid":
            return (principal.user_id,)
        case "aws:principalarn":
            return (principal.role_arn or principal.arn,)
        case "aws:principalaccount":
            return (own_account(),)
        case "aws:principaltype":
            return ("Account" if principal.is_root else "AssumedRole" if principal.role_arn else "User",)
        case "aws:principalisawsservice":
            return ("false",)
    return None


class _Evaluation:
    __slots__ = ("_allows", "_context", "_is_conditional", "_near_misses", "_need", "_principal")

    def __init__(self, principal: Principal, need: Need, context: Context) -> None:
        self._principal = principal
        self._need = need
        self._context = context
        self._is_conditional = False
        # By type of policy: the Allow statement that names the principal most closely.
        self._allows: dict[str, tuple[int, Statement]] = {}
        # Allow statements that cover the action but did not apply.
        self._near_misses: list[tuple[str, Statement]] = []

    def decide(self, attached: Policy | None, attached_type: str, endpoint_policy: Policy | None) -> Decision:
        """Decide the need. `attached` is the resource's policy or the role's trust policy."""
        principal = self._principal
        if not principal.arn:
            return Decision(False, False, "the request is not authenticated", _IDENTITY)
        policies = [(_ENDPOINT, endpoint_policy), (attached_type, attached), (_SESSION, principal.session_policy)]
        policies += [(_IDENTITY, policy) for policy in principal.policies]
        for policy_type, policy in policies:
            denial = None if policy is None else self._scan(policy, policy_type)
            if denial is not None:
                return Decision(False, self._is_conditional, f"denied by {denial.label}", policy_type, True)

        allows = self._allows
        if endpoint_policy is not None and _ENDPOINT not in allows:
            return self._not_allowed(_ENDPOINT)
        if attached_type == _TRUST and _TRUST not in allows:
            return self._not_allowed(_TRUST)
        closeness, statement = allows.get(attached_type) or (_UNNAMED, None)
        if closeness < _GROUP:
            # A statement that names only the account leaves the decision to the identity policies.
            if principal.is_root:
                return Decision(True, self._is_conditional, "the root user needs no policy")
            statement = allows[_IDENTITY][1] if _IDENTITY in allows else None
        if statement is None:
            return self._not_allowed(_IDENTITY)
        is_granted_to_session = closeness == _ITSELF and attached_type == _RESOURCE
        if principal.session_policy is not None and _SESSION not in allows and not is_granted_to_session:
            return self._not_allowed(_SESSION)
        return Decision(True, self._is_conditional, f"allowed by {statement.label}")

    def _scan(self, policy: Policy, policy_type: str) -> Statement | None:
        """Return a Deny statement that applies. Otherwise, record the Allow that names the principal most closely."""
        best = self._allows[policy_type][0] if policy_type in self._allows else _UNNAMED
        for statement in policy.statements_for(self._need.action):
            closeness = self._closeness(statement)
            if closeness <= (_UNNAMED if statement.is_deny else best):
                continue
            if not self._applies(statement):
                if not statement.is_deny:
                    self._near_misses.append((policy_type, statement))
            elif statement.is_deny:
                return statement
            else:
                best = closeness
                self._allows[policy_type] = (closeness, statement)
        return None

    def _closeness(self, statement: Statement) -> int:
        named = statement.principals
        if named is None:
            return _ITSELF
        if self._principal.arn in named:
            closeness = _ITSELF
        elif "*" in named or self._principal.role_arn in named:
            closeness = _GROUP
        else:
            closeness = _ACCOUNT if root_arn() in named else _UNNAMED
        if not statement.is_not_principal:
            return closeness
        # Listing the account in NotPrincipal does not exempt all of its users from a denial.
        is_exempt = closeness >= (_GROUP if statement.is_deny else _ACCOUNT)
        return _UNNAMED if is_exempt else _GROUP

    def _applies(self, statement: Statement) -> bool:
        if not self._covers_resource(statement):
            return False
        for condition in statement.conditions:
            self._is_conditional = True
            if not self._holds(statement, condition):
                return False
        return True

    def _holds(self, statement: Statement, condition: Condition) -> bool:
        for key in condition.keys:
            if key in self._need.open_keys or is_unknown(key, self._need.action, self._context):
                return statement.is_deny
        return condition.holds(self._lookup)

    def _covers_resource(self, statement: Statement) -> bool:
        resources = statement.resources
        if resources.keys:
            self._is_conditional = True
            # A NotResource with an unset variable must not allow every resource.
            if statement.is_not_resource and not statement.is_deny and resources.has_unset_variable(self._lookup):
                return False
        return resources.matches(self._need.resource, self._lookup) != statement.is_not_resource

    def _lookup(self, key: str) -> tuple[str, ...]:
        values = principal_key(self._principal, key)
        if values is None:
            values = self._need.context.get(key) or self._context.get(key)
        if values is None and key == "aws:resourceaccount":
            return ("".join(self._need.resource.split(":")[4:5]) or own_account(),)
        return values or ()

    def _not_allowed(self, policy_type: str) -> Decision:
        relevant = (_IDENTITY, _RESOURCE) if policy_type == _IDENTITY else (policy_type,)
        missed = [statement for found_in, statement in self._near_misses if found_in in relevant]
        # List failed conditions first, because they explain more than a different resource does.
        missed.sort(key=lambda statement: not self._covers_resource(statement))
        reasons = [f"no {policy_type} policy allows {self._need.action} on {self._need.resource}"]
        reasons += [self._why_not(statement) for statement in missed[:_NEAR_MISSES_MAX]]
        return Decision(False, self._is_conditional, "\n".join(reasons), policy_type)

    def _why_not(self, statement: Statement) -> str:
        if not self._covers_resource(statement):
            mismatch = account_mismatch(statement.resource_names) if own_account() in self._need.resource else ""
            return f"{statement.label} does not cover this resource{mismatch and f': it {mismatch}'}"
        failed = next(condition for condition in statement.conditions if not self._holds(statement, condition))
        return f"{statement.label} requires {failed.describe(self._lookup)}"
