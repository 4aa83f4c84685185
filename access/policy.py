"""IAM policy documents, validated and compiled for `access.evaluation`.

Invariant: anything that the evaluator does not support is rejected here, so no part of a policy is silently ignored.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final, Literal

from access.conditions import Condition, parse_operator
from access.documents import invalid_file, read_document
from access.keys import check_key, is_ever_set, key_names
from access.patterns import Patterns, in_own_partition, no_keys
from dynamo.arns import ACCOUNT_PATTERN, own_account
from topology.settings.yaml_lines import Path, Problem, render_path

Kind = Literal["identity", "resource", "trust", "endpoint", "session"]

VERSION: Final = "2012-10-17"
_OLD_VERSION: Final = "2008-10-17"
_ACTIONS_INDEXED_MAX: Final = 512
_ACTION: Final = re.compile(r"\*|[A-Za-z0-9*?-]+:[A-Za-z0-9*?_-]+")
_ACCOUNT_OF_ARN: Final = re.compile(r"arn:(?:[^:]*:){3}([0-9]{12}):")
_PRINCIPAL_ARN: Final = re.compile(r"arn:aws[a-z-]*:((?:iam|sts)::[0-9]{12}:[^*?]+)")
_PARTITION: Final = re.compile(r"arn:([^:$]*):")
_PRINCIPAL_TYPES: Final = ("AWS", "Service", "Federated", "CanonicalUser")
_VARIABLE: Final = re.compile(r"\$\{[^{}]*\}")

_BATCHES: Final = ("dynamodb:BatchGetItem", "dynamodb:BatchWriteItem")
# Prefixes of the condition keys that are absent for `dax:` actions, as they are on AWS.
_KEYS_WITHOUT_DAX: Final = ("aws:resourcetag/", "aws:requesttag/", "aws:tagkeys", "dynamodb:")
_NEVER_SET: Final = "uses condition keys that Trizone never sets"
_UNMATCHED: Final = "needs ForAllValues: or ForAnyValue: to match these condition keys"
_MIXED_BATCH: Final = (
    "lets one permitted partition key carry any others through a batch; use ForAllValues: in an Allow and"
    " ForAnyValue: in a Deny for these condition keys"
)
_ABSENT_IN_DAX: Final = "has dax: actions, for which these condition keys are always absent"


class InvalidPolicy(ValueError):
    """A policy that was refused: the path of the element in the document, and the reason."""

    def __init__(self, path: Path, reason: str) -> None:
        super().__init__(f"{render_path(path)}: {reason}" if path else reason)
        self.path = path
        self.reason = reason


@dataclass(frozen=True, slots=True, eq=False)
class Statement:
    # Such as `statement 2 (Sid) of policy NAME`.
    label: str
    is_deny: bool
    # As written in the policy.
    action_names: tuple[str, ...]
    resource_names: tuple[str, ...]
    actions: Patterns
    is_not_action: bool
    resources: Patterns
    is_not_resource: bool
    # ARNs and `*`. None in a policy that is attached to a principal.
    principals: frozenset[str] | None
    is_not_principal: bool
    conditions: tuple[Condition, ...]

    @property
    def keys(self) -> frozenset[str]:
        """The condition keys and variables that the statement mentions, in lower case."""
        return self.resources.keys.union(*(condition.keys for condition in self.conditions))

    @property
    def names_dax(self) -> bool:
        return not self.is_not_action and any(name.lower().startswith("dax:") for name in self.action_names)


class Policy:
    """An immutable policy. Policies are compared and hashed by identity."""

    def __init__(self, name: str, statements: tuple[Statement, ...]) -> None:
        self.name = name
        self.statements = statements
        self.keys = frozenset(key for statement in statements for key in statement.keys)
        self._by_action: dict[str, tuple[Statement, ...]] = {}

    def __repr__(self) -> str:
        return f"Policy({self.name!r})"

    def warning(self, subject: str = "") -> str:
        """Return a warning about condition keys and account ids that will not work as the author expects, or ""."""
        conditions = [one for each in self.statements for one in each.conditions]
        on_batches = [one for action in _BATCHES for each in self.statements_for(action) for one in each.conditions]
        on_dax = [key for each in self.statements if each.names_dax for key in each.keys]
        faults = {
            _NEVER_SET: [key for key in self.keys if not is_ever_set(key)],
            _UNMATCHED: [one.key for one in conditions if one.lacks_quantifier],
            _MIXED_BATCH: [one.key for one in on_batches if one.admits_mixed_batch],
            _ABSENT_IN_DAX: [key for key in on_dax if key.startswith(_KEYS_WITHOUT_DAX)],
        }
        subject = subject or f"policy {self.name}"
        found = [f"{fault}: {key_names(keys)}" for fault, keys in faults.items() if keys]
        arns = (arn for each in self.statements for arn in (*each.resource_names, *(each.principals or ())))
        return "; ".join(f"{subject} {text}" for text in (*found, account_mismatch(arns)) if text)

    def statements_for(self, action: str) -> tuple[Statement, ...]:
        """The statements that cover an action, with the denials first."""
        found = self._by_action.get(action)
        if found is None:
            lower = action.lower()
            covering = (one for one in self.statements if one.actions.matches(lower, no_keys) != one.is_not_action)
            found = tuple(sorted(covering, key=lambda one: not one.is_deny))
            if len(self._by_action) < _ACTIONS_INDEXED_MAX:
                self._by_action[action] = found
        return found


def account_mismatch(arns: Iterable[str]) -> str:
    """Return "names account ..." for a warning if the ARNs name accounts but never the cluster's, or else ""."""
    named = {found[1] for arn in arns if (found := _ACCOUNT_OF_ARN.match(arn))}
    if not named or own_account() in named:
        return ""
    advice = "choose it with --account-id or the setting account_id"
    return f"names account {min(named)}, but the cluster's account is {own_account()} ({advice})"


def warnings_of(policies: Iterable[Policy]) -> list[str]:
    return [warning for policy in policies if (warning := policy.warning())]


def parse_policy(document: object, kind: Kind, name: str) -> Policy:
    """Compile a decoded JSON document. `name` appears in explanations. Raises InvalidPolicy."""
    fields = _fields(document, (), ("Version", "Id", "Statement"))
    version = fields.get("Version", _OLD_VERSION)
    if version not in (VERSION, _OLD_VERSION):
        raise InvalidPolicy(("Version",), f"must be {VERSION} or {_OLD_VERSION}")
    listed = fields.get("Statement")
    entries: list[tuple[Path, object]]
    if isinstance(listed, Mapping):
        entries = [(("Statement",), listed)]
    elif isinstance(listed, list | tuple) and listed:
        entries = [(("Statement", number), one) for number, one in enumerate(listed)]
    else:
        raise InvalidPolicy(("Statement",), "a policy needs at least one statement")
    statements = (
        _statement(entry, path, kind, number, name, has_variables=version == VERSION)
        for number, (path, entry) in enumerate(entries, start=1)
    )
    return Policy(name, tuple(statements))


def load_policy(data: bytes, kind: Kind, source: str) -> Policy:
    """Compile the content of a JSON or YAML file. Raises InvalidFile."""
    document = read_document(data, source)
    try:
        return parse_policy(document.value, kind, source)
    except InvalidPolicy as error:
        raise invalid_file(source, [Problem(document.line_of(error.path), error.path, error.reason)]) from None


def _statement(value: object, path: Path, kind: Kind, number: int, name: str, *, has_variables: bool) -> Statement:
    """Compile one statement. The kind of the policy determines whether it has principals and resources."""
    has_principal, has_resource = kind not in ("identity", "session"), kind != "trust"
    known = ["Sid", "Effect", "Action", "NotAction", "Condition"]
    known += ["Resource", "NotResource"] if has_resource else []
    known += ["Principal", "NotPrincipal"] if has_principal else []
    fields = _fields(value, path, tuple(known))
    sid = fields.get("Sid", "")
    if not isinstance(sid, str):
        raise InvalidPolicy((*path, "Sid"), "must be a string")
    if fields.get("Effect") not in ("Allow", "Deny"):
        raise InvalidPolicy((*path, "Effect"), "must be Allow or Deny")
    is_deny = fields["Effect"] == "Deny"

    element = _one_of(fields, path, "Action")
    actions = _strings(fields[element], (*path, element))
    if not all(_ACTION.fullmatch(action) for action in actions):
        raise InvalidPolicy((*path, element), "an action must be * or look like dynamodb:GetItem")
    element = _one_of(fields, path, "Resource") if has_resource else "Resource"
    resource_names = _strings(fields.get(element, "*"), (*path, element))
    resources = _resources(resource_names, (*path, element), has_variables)
    principals = None
    if has_principal:
        element = _one_of(fields, path, "Principal")
        principals = _principals(fields[element], (*path, element))
    return Statement(
        label=f"statement {number}{f' ({sid})' if sid else ''} of policy {name}",
        is_deny=is_deny,
        action_names=actions,
        resource_names=resource_names,
        actions=Patterns([action.lower() for action in actions], "wildcards"),
        is_not_action="NotAction" in fields,
        resources=resources,
        is_not_resource="NotResource" in fields,
        principals=principals,
        is_not_principal="NotPrincipal" in fields,
        conditions=_conditions(fields.get("Condition", {}), (*path, "Condition"), is_deny, has_variables),
    )


def _resources(resources: tuple[str, ...], path: Path, has_variables: bool) -> Patterns:
    for resource in resources:
        plain = _VARIABLE.sub("", resource)
        if resource != "*" and not (plain.startswith("arn:") and (plain.count(":") >= 5 or plain.endswith("*"))):
            raise InvalidPolicy(path, "a resource must be * or look like arn:aws:dynamodb:REGION:ACCOUNT:table/NAME")
        partition = _PARTITION.match(in_own_partition(resource))
        if partition and not Patterns([partition[1]], "wildcards").matches("aws", no_keys):
            raise InvalidPolicy(path, "the partition must be aws, as in arn:aws:dynamodb:REGION:ACCOUNT:table/NAME")
    try:
        return Patterns(resources, "arn", has_variables=has_variables)
    except ValueError as error:
        raise InvalidPolicy(path, str(error)) from None


def _principals(value: object, path: Path) -> frozenset[str]:
    if value == "*":
        return frozenset({"*"})
    if not isinstance(value, Mapping) or not value:
        raise InvalidPolicy(path, 'must be "*" or look like {"AWS": ARN}')
    by_type = {key: _strings(one, (*path, key)) for key, one in _fields(value, path, _PRINCIPAL_TYPES).items()}
    # The other principal types are valid, but never match a caller of this cluster.
    return frozenset(_principal(one, (*path, "AWS")) for one in by_type.get("AWS", ()))


def _principal(text: str, path: Path) -> str:
    if text == "*":
        return text
    if ACCOUNT_PATTERN.fullmatch(text):
        return f"arn:aws:iam::{text}:root"
    found = _PRINCIPAL_ARN.fullmatch(text)
    if found is None:
        raise InvalidPolicy(path, "a principal must be *, an account id, or an IAM or STS ARN without wildcards")
    return f"arn:aws:{found[1]}"


def _conditions(value: object, path: Path, is_deny: bool, has_variables: bool) -> tuple[Condition, ...]:
    conditions = []
    for name, keys in _mapping(value, path).items():
        try:
            operator = parse_operator(name)
        except ValueError as error:
            raise InvalidPolicy((*path, name), str(error)) from None
        for key, listed in _mapping(keys, (*path, name)).items():
            here = (*path, name, key)
            if ":" not in key or key != key.strip() or not key.isprintable():
                raise InvalidPolicy(here, "a condition key must look like aws:SourceIp")
            values = _strings(listed, here, converts=True)
            try:
                check_key(key)
                conditions.append(Condition(operator, key, values, is_deny=is_deny, has_variables=has_variables))
            except ValueError as error:
                raise InvalidPolicy(here, str(error)) from None
    return tuple(conditions)


def _mapping(value: object, path: Path) -> Mapping[str, Any]:
    if not isinstance(value, Mapping):
        raise InvalidPolicy(path, "must be a mapping" if path else "a policy must be a mapping with a Statement")
    return value


def _fields(value: object, path: Path, known: tuple[str, ...]) -> Mapping[str, Any]:
    fields = _mapping(value, path)
    for key in fields:
        if key not in known:
            raise InvalidPolicy((*path, key), f"not allowed here; the elements are {', '.join(known)}")
    return fields


def _one_of(fields: Mapping[str, Any], path: Path, element: str) -> str:
    if (element in fields) == (f"Not{element}" in fields):
        raise InvalidPolicy(path, f"a statement needs exactly one of {element} and Not{element}")
    return element if element in fields else f"Not{element}"


def _strings(value: object, path: Path, *, converts: bool = False) -> tuple[str, ...]:
    """One string or a list of them. With `converts`, JSON numbers and booleans count as strings."""
    values: list[Any] = list(value) if isinstance(value, list | tuple) else [value]
    if converts:
        values = [str(one).lower() if isinstance(one, int | float | Decimal) else one for one in values]
    if not values or not all(isinstance(one, str) for one in values):
        raise InvalidPolicy(path, "must be a string or a non-empty list of strings")
    return tuple(values)


# Takes the place of a stored policy that cannot be parsed.
UNREADABLE: Final = parse_policy(
    {"Statement": {"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "*"}}, "resource", "(unreadable)"
)
