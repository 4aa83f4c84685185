"""Parsing of policies, and their evaluation for a required permission (`Need`)."""

import json
from dataclasses import replace
from typing import Any

import pytest

from access.accounts import Role, user_principal
from access.callers import NOBODY, ROOT, Need, Principal
from access.evaluation import Decision, denial_message, evaluate, evaluate_trust
from access.policy import UNREADABLE, InvalidPolicy, Kind, Policy, load_policy, parse_policy
from dynamo.arns import DEFAULT_ACCOUNT, table_arn

pytestmark = pytest.mark.unit

ORDERS = table_arn("us-east-1", "orders")
GET = Need("dynamodb:GetItem", ORDERS)
ALICE = user_principal("alice", (), {"Team": "a*"})
SESSION = Role("app", UNREADABLE, (), {}, 3600).session("one")


def statement(effect: str = "Allow", **elements: Any) -> dict[str, Any]:
    defaults = {name: "*" for name in ("Action", "Resource") if f"Not{name}" not in elements}
    return {name: value for name, value in {"Effect": effect, **defaults, **elements}.items() if value is not None}


def policy(*statements: dict[str, Any], kind: Kind = "identity", version: str = "2012-10-17") -> Policy:
    return parse_policy({"Version": version, "Statement": list(statements)}, kind, "p")


def with_statements(principal: Principal, *statements: dict[str, Any]) -> Principal:
    return replace(principal, policies=(policy(*statements),))


def attached(effect: str = "Allow", **elements: Any) -> Policy:
    return policy(statement(effect, **elements), kind="resource")


def applies(effect: str, need: Need = GET, **elements: Any) -> bool:
    decision = evaluate(with_statements(ALICE, statement(effect, **elements)), need, {})
    return decision.is_allowed if effect == "Allow" else decision.is_explicit


@pytest.mark.parametrize(
    ("operator", "wanted", "given", "holds"),
    [
        ("StringEquals", ["a", "b"], ["b"], True),
        ("StringEquals", "a*", ["ab"], False),
        ("StringEquals", "a", [], False),
        ("StringEqualsIfExists", "a", [], True),
        ("StringEqualsIgnoreCase", "${aws:username}", ["ALICE"], True),
        ("StringNotEquals", ["a", "b"], ["b"], False),
        ("StringNotEquals", "a", [], True),
        ("StringEquals", "${aws:SourceArn}", [""], False),
        ("StringNotEquals", "${aws:SourceArn}", ["a"], True),
        ("StringEquals", "${aws:SourceArn, 'x'}", ["x"], True),
        ("StringNotEqualsIgnoreCase", "a${*}", ["A*"], False),
        ("StringLike", "a?c*", ["abc\nd"], True),
        ("StringLike", "a*ab", ["ab"], False),
        ("StringLike", "[a].*", ["ab"], False),
        ("StringLike", "${aws:PrincipalTag/team}#*", ["a*#1"], True),
        ("StringLike", "${aws:PrincipalTag/team}#*", ["ab#1"], False),
        ("StringLike", "${?}${$}{", ["?${"], True),
        pytest.param("StringLike", "*a" * 200 + "*b", ["a" * 2000], False, id="many wildcards do not backtrack"),
        ("NumericEquals", 10, ["10.0"], True),
        ("NumericLessThan", "10", ["9"], True),
        ("NumericGreaterThan", 1.5, ["NaN"], False),
        ("DateEquals", "2030-01-01T01:00:00+01:00", ["1893456000"], True),
        ("DateLessThan", "2030-01-01", ["2030-01-01T00:00:00Z"], False),
        ("Bool", True, ["true"], True),
        ("Bool", "false", [], False),
        ("BinaryEquals", "YQ==", ["YQ=="], True),
        ("BinaryEquals", "YQ==", ["é"], False),
        ("IpAddress", "10.0.0.7/8", ["::ffff:10.1.2.3"], True),
        ("IpAddress", "2001:db8::/32", ["2001:DB8::1"], True),
        ("NotIpAddress", "10.0.0.0/8", ["2001:db8::1"], True),
        ("ArnEquals", "${aws:PrincipalArn}", [ALICE.arn], True),
        ("ArnLike", "arn:aws:iam::*:user/x", ["arn:aws:iam::1:role/y:user/x"], False),
        ("Null", True, [], True),
        ("Null", "false", [], False),
        ("Null", "false", [""], True),
        ("ForAllValues:StringEquals", ["a", "b"], ["a", "c"], False),
        ("ForAllValues:StringEquals", "a", [], True),
        ("ForAllValues:StringNotEquals", "a", ["b", "a"], False),
        ("ForAnyValue:StringEquals", "a", ["c", "a"], True),
        ("ForAnyValue:StringNotEquals", "a", [], False),
    ],
)
def test_condition_operators_compare_policy_values_with_the_request_context(
    operator: str, wanted: object, given: list[str], holds: bool
) -> None:
    need = replace(GET, context={"test:key": tuple(given)} if given else {})
    for effect in ("Allow", "Deny"):
        assert applies(effect, need, Condition={operator: {"Test:Key": wanted}}) is holds


@pytest.mark.parametrize(
    "elements",
    [
        {"Condition": {"StringEquals": {"aws:TagKeys": "mine"}}},
        {"Condition": {"StringNotEquals": {"dynamodb:LeadingKeys": "mine"}}},
        {"Condition": {"ForAnyValue:StringEqualsIfExists": {"aws:SourceArn": "a"}}},
        {"NotResource": table_arn("*", "${aws:SourceArn}")},
    ],
)
def test_ambiguous_policy_statement_can_deny_but_cannot_allow(elements: dict[str, Any]) -> None:
    need = replace(GET, context=dict.fromkeys(("dynamodb:leadingkeys", "aws:tagkeys"), ("mine", "yours")))
    assert not applies("Allow", need, **elements)
    assert applies("Deny", need, **elements)


@pytest.mark.parametrize("key", ["dynamodb:LeadingKeys", "dynamodb:SecondPartitionKeyValues", "dynamodb:Attributes"])
@pytest.mark.parametrize(
    ("operator", "wanted", "given", "allows", "denies"),
    [
        ("StringEquals", "mine", ("mine",), False, False),
        ("StringLike", "*", ("mine",), False, False),
        ("StringEqualsIfExists", "mine", ("mine",), False, False),
        ("StringEqualsIfExists", "mine", (), True, True),
        ("StringNotEquals", "mine", ("yours",), False, True),
        ("StringNotEquals", "mine", ("mine",), False, False),
        ("Null", "false", ("mine",), True, True),
        ("ForAnyValue:StringEquals", "mine", ("mine", "yours"), True, True),
        ("ForAllValues:StringNotEquals", "mine", ("mine", "yours"), False, False),
    ],
)
def test_multivalued_key_matches_only_with_a_set_operator(
    key: str, operator: str, wanted: str, given: tuple[str, ...], allows: bool, denies: bool
) -> None:
    need, condition = replace(GET, context={key.lower(): given} if given else {}), {operator: {key: wanted}}
    assert [applies(effect, need, Condition=condition) for effect in ("Allow", "Deny")] == [allows, denies]


UNMATCHED = "needs ForAllValues: or ForAnyValue: to match these condition keys: dynamodb:LeadingKeys"
MIXED = (
    "lets one permitted partition key carry any others through a batch; use ForAllValues: in an Allow and"
    " ForAnyValue: in a Deny for these condition keys: dynamodb:LeadingKeys"
)
NOT_IN_DAX = "has dax: actions, for which these condition keys are always absent: "


@pytest.mark.parametrize(
    ("effect", "action", "operator", "key", "warning"),
    [
        ("Deny", "*", "StringEquals", "dynamodb:leadingkeys", UNMATCHED),
        ("Deny", "*", "ForAnyValue:StringEquals", "dynamodb:LeadingKeys", ""),
        ("Allow", "*", "ForAllValues:StringEquals", "dynamodb:LeadingKeys", ""),
        ("Allow", "dynamodb:BatchGetItem", "ForAnyValue:StringEquals", "dynamodb:LeadingKeys", MIXED),
        ("Deny", "dynamodb:*Write*", "ForAllValues:StringNotEquals", "dynamodb:LeadingKeys", MIXED),
        ("Allow", "dynamodb:PartiQL*", "ForAnyValue:StringEquals", "dynamodb:LeadingKeys", ""),
        ("Deny", "DAX:RebootNode", "StringEquals", "aws:ResourceTag/env", f"{NOT_IN_DAX}aws:resourcetag/env"),
        ("Deny", "dax:TagResource", "StringEquals", "aws:RequestTag/env", f"{NOT_IN_DAX}aws:requesttag/env"),
        ("Deny", "dax:*", "ForAnyValue:StringEquals", "aws:TagKeys", f"{NOT_IN_DAX}aws:TagKeys"),
        ("Deny", "dax:Query", "ForAnyValue:StringEquals", "dynamodb:LeadingKeys", f"{NOT_IN_DAX}dynamodb:LeadingKeys"),
        ("Deny", "dax:*", "StringEquals", "dax:EnclosingOperation", ""),
        ("Deny", "*", "StringEquals", "aws:ResourceTag/env", ""),
    ],
)
def test_policy_condition_that_would_not_work_as_intended_gets_a_warning(
    effect: str, action: str, operator: str, key: str, warning: str
) -> None:
    statement = {"Effect": effect, "Action": action, "Resource": "*", "Condition": {operator: {key: "secret"}}}
    assert parse_policy({"Statement": statement}, "identity", "own").warning() == (warning and f"policy own {warning}")


@pytest.mark.parametrize(
    ("pattern", "resource", "matches"),
    [
        (ORDERS, ORDERS + "/index/i", False),
        (ORDERS, ORDERS.replace("orders", "Orders"), False),
        (ORDERS + "/stream/*", ORDERS + "/stream/2030-01-01T00:00:00.000", True),
        ("arn:aws:dynamodb:*", ORDERS, True),
        ("arn:aws:dynamodb:*", "*", False),
        ("arn:aws:dynamodb:*:*:table/mine", ORDERS + "/stream/x:table/mine", False),
        (ORDERS, table_arn("us-east-1", "*"), False),
        ("arn:aws:dynamodb:*:${aws:PrincipalAccount}:table/${aws:username}", table_arn("r", "alice"), True),
    ],
)
def test_resource_and_not_resource_match_arn_patterns(pattern: str, resource: str, matches: bool) -> None:
    assert applies("Allow", Need(GET.action, resource), Resource=pattern) is matches
    assert applies("Allow", Need(GET.action, resource), NotResource=pattern) is not matches


def test_policy_version_2008_treats_variables_as_plain_text() -> None:
    old = replace(
        ALICE, policies=(policy(statement(Resource=table_arn("*", "${aws:username}")), version="2008-10-17"),)
    )
    assert not evaluate(old, Need(GET.action, table_arn("r", "alice")), {}).is_allowed
    assert not old.policies[0].keys


def test_request_context_cannot_override_principal_condition_keys() -> None:
    session = with_statements(SESSION, statement(Condition={"StringEquals": {"aws:username": "alice"}}))
    claimed = {"aws:username": ("alice",)}
    assert not evaluate(session, replace(GET, context=claimed), claimed).is_allowed


LIMITED = replace(SESSION, session_policy=policy(statement(Action="dynamodb:Query"), kind="session"))
ADMIN = with_statements(ALICE, statement())
NO_IDENTITY = "because no identity-based policy allows the dynamodb:GetItem action"
NO_SESSION = "because no session policy allows the dynamodb:GetItem action"
IDENTITY_DENIES = "with an explicit deny in an identity-based policy"
RESOURCE_DENIES = "with an explicit deny in a resource-based policy"


def denial_reason(principal: Principal, decision: Decision) -> str:
    prefix = f"User: {principal.arn} is not authorized to perform: dynamodb:GetItem on resource: {ORDERS} "
    return "" if decision.is_allowed else denial_message(principal, GET, decision).removeprefix(prefix)


@pytest.mark.parametrize(
    ("principal", "resource_policy", "expected"),
    [
        (ALICE, None, NO_IDENTITY),
        (ROOT, None, ""),
        (with_statements(ALICE, statement(Action="DYNAMODB:get*")), None, ""),
        (with_statements(ALICE, statement(NotAction="dynamodb:Get*")), None, NO_IDENTITY),
        (with_statements(ALICE, statement(), statement("Deny")), None, IDENTITY_DENIES),
        (ALICE, attached(Principal={"AWS": ALICE.arn}), ""),
        (ALICE, attached(Principal={"AWS": DEFAULT_ACCOUNT}), NO_IDENTITY),
        (ALICE, attached(Principal={"Service": "lambda.amazonaws.com"}), NO_IDENTITY),
        (ADMIN, attached("Deny", Principal={"AWS": ROOT.arn}), RESOURCE_DENIES),
        (ADMIN, attached("Deny", NotPrincipal={"AWS": ALICE.arn}), ""),
        (ADMIN, attached("Deny", NotPrincipal={"AWS": ROOT.arn}), RESOURCE_DENIES),
        (ROOT, UNREADABLE, RESOURCE_DENIES),
        (SESSION, attached(Principal={"AWS": SESSION.role_arn}), ""),
        (with_statements(LIMITED, statement()), None, NO_SESSION),
        (LIMITED, attached(Principal={"AWS": SESSION.role_arn}), NO_SESSION),
        (LIMITED, attached(Principal="*"), NO_SESSION),
        (LIMITED, attached(Principal={"AWS": SESSION.arn}), ""),
        (NOBODY.principal, attached(Principal="*"), NO_IDENTITY),
        (NOBODY.principal, attached(NotPrincipal={"AWS": ALICE.arn}), NO_IDENTITY),
    ],
)
def test_identity_resource_and_session_policies_combine_into_one_decision(
    principal: Principal, resource_policy: Policy | None, expected: str
) -> None:
    assert denial_reason(principal, evaluate(principal, GET, {}, resource_policy=resource_policy)) == expected


def test_endpoint_policy_restricts_but_never_grants_access() -> None:
    everything, queries = attached(Principal="*"), attached(Principal="*", Action="dynamodb:Query")
    assert evaluate(ADMIN, GET, {}, endpoint_policy=everything).is_allowed
    assert denial_reason(ALICE, evaluate(ALICE, GET, {}, endpoint_policy=everything)) == NO_IDENTITY
    denied = evaluate(ROOT, GET, {}, endpoint_policy=queries)
    assert denial_reason(ROOT, denied).startswith("because no VPC endpoint policy")


def test_only_the_root_user_can_delete_a_resource_policy_that_locks_everyone_out() -> None:
    need = Need("dynamodb:DeleteResourcePolicy", ORDERS)
    assert evaluate(ROOT, need, {}, resource_policy=UNREADABLE).is_allowed
    assert not evaluate(ADMIN, need, {}, resource_policy=UNREADABLE).is_allowed


@pytest.mark.parametrize(
    ("principal", "trusted", "is_allowed"),
    [
        (ALICE, ALICE.arn, True),
        (ALICE, ROOT.arn, False),
        (ADMIN, ROOT.arn, True),
        (ADMIN, SESSION.role_arn, False),
        (ROOT, ALICE.arn, False),
        (LIMITED, SESSION.arn, False),
        (NOBODY.principal, "*", False),
    ],
)
def test_trust_policy_controls_assume_role(principal: Principal, trusted: str, is_allowed: bool) -> None:
    trust = policy(statement(Principal={"AWS": trusted}, Resource=None), kind="trust")
    assert evaluate_trust(principal, Need("sts:AssumeRole", SESSION.role_arn), {}, trust).is_allowed is is_allowed


ON_TLS = {"Bool": {"aws:SecureTransport": "true"}}


@pytest.mark.parametrize(
    ("other", "is_conditional"),
    [
        (statement("Deny", Condition=ON_TLS), True),
        (statement("Deny", Resource=table_arn("*", "${aws:SourceVpce}")), True),
        (statement("Deny", Action="dynamodb:PutItem", Condition=ON_TLS), False),
        (statement("Deny", Resource=ORDERS + "2", Condition=ON_TLS), False),
    ],
)
def test_allow_is_marked_conditional_if_a_conditional_deny_could_apply(
    other: dict[str, Any], is_conditional: bool
) -> None:
    decision = evaluate(with_statements(ALICE, statement(), other), GET, {})
    assert (decision.is_allowed, decision.is_conditional) == (True, is_conditional)


def test_decision_explanation_names_the_allowing_statement_or_the_failed_condition() -> None:
    user = with_statements(ALICE, statement(Resource=ORDERS + "2"), statement(Sid="Tls", Condition=ON_TLS))
    allowed, denied = evaluate(user, GET, {"aws:securetransport": ("true",)}), evaluate(user, GET, {})
    assert allowed.explanation == "allowed by statement 2 (Tls) of policy p"
    assert denied.is_conditional
    assert denied.explanation.splitlines()[1:] == [
        "statement 2 (Tls) of policy p requires Bool aws:SecureTransport ['true'] (aws:securetransport is absent)",
        "statement 1 of policy p does not cover this resource",
    ]


def test_parsed_policy_lists_the_condition_keys_and_variables_it_uses() -> None:
    condition = {"StringLike": {"dynamodb:LeadingKeys": "${aws:UserId}${*}"}}
    found = policy(statement(Resource=table_arn("*", "${aws:username}"), Condition=condition)).keys
    assert found == {"dynamodb:leadingkeys", "aws:userid", "aws:username"}


@pytest.mark.parametrize(
    ("kind", "elements", "message"),
    [
        ("identity", {"Effect": "allow"}, "Effect: must be Allow or Deny"),
        ("identity", {"Conditions": {}}, "Conditions: not allowed here"),
        ("identity", {"Principal": "*"}, "Principal: not allowed here"),
        ("identity", {"Action": "GetItem"}, "look like dynamodb:GetItem"),
        ("identity", {"Action": "*", "NotAction": "*"}, "exactly one of Action and NotAction"),
        ("identity", {"NotAction": []}, "non-empty list"),
        ("identity", {"Resource": None}, "exactly one of Resource and NotResource"),
        ("identity", {"Resource": "arn:aws:dynamodb:*:table/orders"}, "a resource must be"),
        ("identity", {"Resource": ORDERS + "${aws:username"}, "a variable must look like"),
        ("identity", {"Condition": {"StringEqual": {"a:b": "c"}}}, "unknown condition operator"),
        ("identity", {"Condition": {"ForAll:StringEquals": {"a:b": "c"}}}, "unknown condition operator"),
        ("identity", {"Condition": {"NullIfExists": {"a:b": "true"}}}, "unknown condition operator"),
        ("identity", {"Condition": {"StringEquals": {"a:b": None}}}, "must be a string"),
        ("identity", {"Condition": {"Bool": {"a:b": "yes"}}}, "must be true or false"),
        ("identity", {"Condition": {"NumericEquals": {"a:b": "1,5"}}}, "must be a number"),
        ("identity", {"Condition": {"DateEquals": {"a:b": "01/02/2030"}}}, "must be a date"),
        ("identity", {"Condition": {"IpAddress": {"a:b": "10.0.0.0/33"}}}, "must be an IP address"),
        ("identity", {"Condition": {"IpAddress": {"aws:SourceIps": "::1"}}}, "did you mean aws:SourceIp"),
        ("identity", {"Condition": {"Null": {"dynamodb:PartitionKey": "true"}}}, "unknown condition key"),
        ("identity", {"Condition": {"Null": {"dynamdb:LeadingKeys": "true"}}}, "did you mean dynamodb:LeadingKeys"),
        ("identity", {"Condition": {"Null": {"aws:ResourceTags/team": "true"}}}, "did you mean aws:ResourceTag/KEY"),
        ("identity", {"Condition": {"Null": {"kms:ViaServce": "true"}}}, "did you mean kms:ViaService"),
        ("identity", {"Condition": {"StringEquals": {"a:b": "${aws:usrname}"}}}, "did you mean aws:username"),
        ("identity", {"Resource": ORDERS + "${username}"}, "a variable must name a condition key"),
        ("identity", {"Resource": ORDERS.replace(":aws:", ":asw:")}, "the partition must be aws"),
        ("resource", {}, "exactly one of Principal and NotPrincipal"),
        ("resource", {"Principal": {"AWS": f"arn:aws:iam::{DEFAULT_ACCOUNT}:user/*"}}, "without wildcards"),
        ("trust", {"Principal": "*"}, "Resource: not allowed here"),
    ],
)
def test_invalid_statement_is_refused_with_its_path(kind: Kind, elements: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidPolicy, match=message) as caught:
        policy(statement(**elements), kind=kind)
    assert caught.value.path[:2] == ("Statement", 0)


@pytest.mark.parametrize("document", [None, [], {}, {"Statement": []}, {"Version": [], "Statement": statement()}])
def test_document_that_is_not_a_policy_is_refused(document: object) -> None:
    with pytest.raises(InvalidPolicy):
        parse_policy(document, "identity", "p")


@pytest.mark.parametrize("indent", [None, "\t"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_json_policy_loads_with_tabs_escapes_and_any_utf_encoding(indent: str | None, encoding: str) -> None:
    document = {"Statement": statement(Condition={"StringEquals": {"a:b": "😀/"}, "Bool": {"a:c": True}})}
    text = json.dumps(document, indent=indent, separators=(",", ":")).replace("/", "\\/")
    user = replace(ALICE, policies=(load_policy(text.encode(encoding), "identity", "p.json"),))
    assert evaluate(user, GET, {"a:b": ("😀/",), "a:c": ("true",)}).is_allowed


@pytest.mark.parametrize(
    "key", ["aws:PrincipalOrgID", "AWS:principaltag/A", "ec2:SourceVpc", "accounts.google.com:sub"]
)
def test_unsupported_aws_condition_key_is_treated_as_absent(key: str) -> None:
    assert applies("Deny", Condition={"Null": {key: "true"}})


@pytest.mark.parametrize("partition", ["aws-cn", "aws-us-gov", "aws-*"])
@pytest.mark.parametrize("name", ["orders", "ord*", "${aws:SourceArn, 'orders'}"])
def test_arns_match_regardless_of_their_aws_partition(partition: str, name: str) -> None:
    def in_partition(arn: str, to: str = partition) -> str:
        return arn.replace(":aws:", f":{to}:", 1)

    assert applies("Deny", Resource=in_partition(table_arn("us-east-1", name)))
    assert not applies("Allow", NotResource=in_partition(table_arn("us-east-1", name)))
    assert applies("Deny", Need(GET.action, in_partition(ORDERS, "aws-cn")), Resource=table_arn("*", name))
    assert applies("Deny", Condition={"ArnEquals": {"aws:PrincipalArn": in_partition(ALICE.arn)}})
