"""Turns recorded needs into the smallest policy that allows them, and compares a policy with recorded needs.

Invariant: a generated policy is returned only after the evaluator has confirmed that it allows every need and that
every action and resource in it is used.
"""

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from access.accounts import user_principal
from access.callers import Context, Need, Principal
from access.evaluation import evaluate
from access.patterns import Patterns, no_keys
from access.policy import VERSION, Policy, Statement, parse_policy
from dynamo.arns import own_account
from runtime.json_type import Json

# With more distinct partition keys or prefixes than this, a list of them is unlikely to be complete.
LEADING_KEYS_MAX: Final = 20
# The ids that the service generates, which differ in every deployment.
_GENERATED_ID: Final = re.compile(
    r"(table/[^/]+/(?!index/)[^/]+/|key/|event-source-mapping:|scalable-target/|insight-rule/.+-).+", re.DOTALL
)
_ALL_TABLES: Final = re.compile(r"table/\*/(backup|stream)/\*")
_OWNER_KEYS: Final = ("aws:resourceaccount", "s3:resourceaccount")
_ARN: Final = re.compile(r"(arn:[^:]*:[^:]*):([^:]*):([^:]*):(.*)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Comparison:
    """How a policy differs from what a program needed."""

    # One need for each action and resource that the policy denies, with the evaluator's explanation.
    missing: list[tuple[Need, str]]
    # The label of a statement, and an action or resource of it that no request used.
    unused: list[tuple[str, str]]
    # The label of a statement, an action with a wildcard, and the actions that it was used for.
    wildcards: list[tuple[str, str, list[str]]]


def needs_of(recording: Mapping[str, Any]) -> list[Need]:
    """The needs in a response of `Trizone.FinishRecording`."""
    return [
        Need(
            one["Action"],
            one["Resource"],
            {key: tuple(values) for key, values in one["Context"].items()},
            frozenset(one.get("OpenKeys", ())),
        )
        for one in recording["Needs"]
    ]


def relocate(needs: Iterable[Need], *, account: str = "", region: str = "") -> list[Need]:
    """The same needs in another account or region. An empty argument keeps the recorded value."""
    moved = []
    for need in needs:
        resource = need.resource
        if arn := _ARN.fullmatch(resource):
            resource = f"{arn[1]}:{arn[2] and (region or arn[2])}:{arn[3] and (account or arn[3])}:{arn[4]}"
        owners = [key for key in _OWNER_KEYS if account and need.context.get(key) == (own_account(),)]
        moved.append(replace(need, resource=resource, context={**need.context, **dict.fromkeys(owners, (account,))}))
    return moved


def policy_for(needs: Sequence[Need], *, leading_keys: bool = False, attributes: bool = False) -> Json:
    """Return the least-privilege identity policy for one or more needs, as a document.

    `leading_keys` and `attributes` add conditions on dynamodb:LeadingKeys and dynamodb:Attributes. An action gets such
    a condition only if all its recorded requests satisfy the condition.
    """
    by_right: dict[tuple[str, str], list[Need]] = {}
    for need in needs:
        by_right.setdefault((_resource_pattern(need.resource), need.action), []).append(need)
    actions_of: dict[tuple[str, str], list[str]] = {}
    for (resource, action), group in sorted(by_right.items()):
        condition = _via_service_condition(group)
        condition |= _leading_key_condition(group) if leading_keys else {}
        condition |= _attribute_condition(group) if attributes else {}
        actions_of.setdefault((resource, json.dumps(condition)), []).append(action)
    resources_of: dict[tuple[tuple[str, ...], str], list[str]] = {}
    for (resource, encoded), actions in actions_of.items():
        resources_of.setdefault((tuple(actions), encoded), []).append(resource)
    statements = []
    for (names, encoded), resources in resources_of.items():
        statement: Json = {"Effect": "Allow", "Action": list(names), "Resource": resources}
        statements.append(statement | ({"Condition": json.loads(encoded)} if encoded != "{}" else {}))
    document = {"Version": VERSION, "Statement": statements}

    principal = user_principal("recorded", (parse_policy(document, "identity", "recorded"),), {})
    proof = compare(principal, needs, lambda _need: {})
    if proof.missing or proof.unused:
        raise AssertionError(f"the generated policy does not match its recording: {proof}")
    return document


def compare(principal: Principal, needs: Sequence[Need], context_of: Callable[[Need], Context]) -> Comparison:
    """Evaluate recorded needs under the identity policies of `principal`."""
    missing: dict[tuple[str, str], tuple[Need, str]] = {}
    for need in needs:
        decision = evaluate(principal, need, context_of(need))
        if not decision.is_allowed:
            missing.setdefault((need.action, need.resource), (need, decision.explanation))
    comparison = Comparison([missing[key] for key in sorted(missing)], [], [])
    by_action: dict[str, list[Need]] = {}
    for need in needs:
        by_action.setdefault(need.action, []).append(need)
    for statement in (one for policy in principal.policies for one in policy.statements if not one.is_deny):
        policy = Policy("", (statement,))
        alone = replace(principal, policies=(policy,))
        covered = (need for action, group in by_action.items() if policy.statements_for(action) for need in group)
        _add_unused(comparison, statement, [one for one in covered if evaluate(alone, one, context_of(one)).is_allowed])
    return comparison


def to_terraform(document: Json) -> str:
    """Format a policy as a Terraform or OpenTofu resource. JSON objects are valid in their syntax."""
    body = json.dumps(document, indent=2, ensure_ascii=False).replace("${", "$${").replace("%{", "%%{")
    body = body.replace("\n", "\n  ")
    return f'resource "aws_iam_policy" "recorded" {{\n  policy = jsonencode({body})\n}}'


def _add_unused(comparison: Comparison, statement: Statement, allowed: list[Need]) -> None:
    actions, resources = sorted({need.action for need in allowed}), {need.resource for need in allowed}
    if statement.is_not_action:
        if actions:
            comparison.wildcards.append((statement.label, "NotAction", actions))
        else:
            comparison.unused.append((statement.label, "NotAction"))
    for name in () if statement.is_not_action else statement.action_names:
        pattern = Patterns([name.lower()], "wildcards")
        used = [action for action in actions if pattern.matches(action.lower(), no_keys)]
        if not used:
            comparison.unused.append((statement.label, name))
        elif "*" in name or "?" in name:
            comparison.wildcards.append((statement.label, name, used))
    for name in statement.resource_names if allowed and not statement.is_not_resource else ():
        pattern = Patterns([name], "arn")
        # A resource with a variable depends on the request, so it is never reported.
        if "${" not in name and not any(pattern.matches(resource, no_keys) for resource in resources):
            comparison.unused.append((statement.label, name))


def _resource_pattern(resource: str) -> str:
    arn = _ARN.fullmatch(resource)
    if arn is None:
        # Nothing narrower matches a resource that is not an ARN.
        return "*"
    generated = None if arn[1].endswith(":s3") else _GENERATED_ID.fullmatch(arn[4])
    name = f"{generated[1]}*" if generated else arn[4]
    # A trailing star, as in `table/*` or an S3 prefix, stays a wildcard. So do the stars in the ARN for the backups or
    # streams of all tables.
    if not _ALL_TABLES.fullmatch(name):
        name = _escape(name.removesuffix("*")) + ("*" if name.endswith("*") else "")
    return _escape(resource[: arn.start(4)], "$") + name


def _escape(text: str, special: str = "*?$") -> str:
    return "".join(f"${{{character}}}" if character in special else character for character in text)


def _values(needs: list[Need], key: str) -> set[str]:
    return {value for need in needs for value in need.context.get(key, ())}


def _via_service_condition(needs: list[Need]) -> Json:
    """Allow KMS calls only via DynamoDB, because the key id becomes a wildcard that would match other keys too."""
    if not all(need.context.get("kms:viaservice") for need in needs):
        return {}
    return {"StringLike": {"kms:ViaService": "dynamodb.*.amazonaws.com"}}


def _leading_key_condition(needs: list[Need]) -> Json:
    """Return a condition on partition keys, if possible. `USER#17` becomes `USER#*`, and other keys are literal."""
    if not all(need.context.get("dynamodb:leadingkeys") for need in needs):
        return {}
    parts = (value.partition("#") for value in _values(needs, "dynamodb:leadingkeys"))
    patterns = sorted({_escape(prefix) + ("#*" if separator else "") for prefix, separator, _ in parts})
    if len(patterns) > LEADING_KEYS_MAX:
        return {}
    # ForAllValues alone would let a request without the key pass, such as a PartiQL scan.
    return {"ForAllValues:StringLike": {"dynamodb:LeadingKeys": patterns}, "Null": {"dynamodb:LeadingKeys": "false"}}


def _attribute_condition(needs: list[Need]) -> Json:
    """Return a policy condition that allows only the attribute names in `needs`.

    The result is empty if any request returned whole items, because the condition would then hide no attribute.
    """
    selects, returns = _values(needs, "dynamodb:select"), _values(needs, "dynamodb:returnvalues")
    returns_everything = any(value.startswith("ALL_") for value in selects | returns)
    if returns_everything or not all(need.context.get("dynamodb:attributes") for need in needs):
        return {}
    names = sorted(_escape(name, "$") for name in _values(needs, "dynamodb:attributes"))
    limits = {"dynamodb:Select": sorted(selects), "dynamodb:ReturnValues": sorted(returns)}
    limits = {key: values for key, values in limits.items() if values}
    condition = {"ForAllValues:StringEquals": {"dynamodb:Attributes": names}}
    return condition | ({"StringEqualsIfExists": limits} if limits else {})
