"""Seeded random policies get the same decision from the evaluator and from an independent IAM simulator.

The simulator is npm's @cloud-copilot/iam-simulate, which `make test-slow` installs. It runs as a separate program.
The generator avoids the cases in which the two are known to differ. test_access_evaluation.py pins each of them.
"""

import json
import random
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from access.accounts import Role, user_principal
from access.callers import ROOT, Need
from access.evaluation import evaluate, evaluate_trust, principal_key
from access.policy import UNREADABLE, parse_policy
from dynamo.arns import DEFAULT_ACCOUNT

# It starts a process, and its packages are installed only for the slow tier.
pytestmark = [pytest.mark.cluster, pytest.mark.rotating("access", "tests/access/simulator")]

Json = dict[str, Any]

SOURCE = Path(__file__).parent / "simulator"
SEED = 1
CASES = 3000

IAM = f"arn:aws:iam::{DEFAULT_ACCOUNT}"
USER, ROLE, TARGET_ROLE = f"{IAM}:user/alice", f"{IAM}:role/app", f"{IAM}:role/target"
SESSION = f"arn:aws:sts::{DEFAULT_ACCOUNT}:assumed-role/app/one"
PRINCIPALS = ["*", USER, ROLE, SESSION, ROOT.arn, DEFAULT_ACCOUNT, f"{IAM}:user/bob", "111111111111"]
TABLE = f"arn:aws:dynamodb:us-east-1:{DEFAULT_ACCOUNT}:table"
RESOURCES = [f"{TABLE}/{name}" for name in ("orders", "Orders", "alice", "red", "orders/index/by-day", "a.b", "a-b")]
RESOURCE_PATTERNS = [
    *("*", "*", "*", "arn:aws:dynamodb:*:*:*", "arn:aws:dynamodb:eu-*:*:table/*", "arn:*:dynamodb:us-*-1:*:table/o*s"),
    *(f"{TABLE}/{name}" for name in ("*", "orders", "orders*", "orders/index/*", "?rders", "*r*r*", "a.b")),
    *(f"{TABLE}/${{{variable}}}" for variable in ("aws:username", "aws:PrincipalTag/team, 'orders'", "*")),
]
ACTIONS = ["dynamodb:Query", "dynamodb:Scan", "dynamodb:PartiQLSelect"]
ACTION_PATTERNS = [*ACTIONS, "*", "dynamodb:*", "DynamoDB:query", "dynamodb:*S*", "dynamodb:Sca?", "sts:*"]

WORDS = ["alice", "Alice", "red", "alice#1", "a*"]
WORD_PATTERNS = [*WORDS, "*", "?lice", "*e*", "a${*}", "${aws:username}", "${aws:username}#*", "${aws:referer, 'red'}"]
STRINGS = [f"String{no}{test}" for no in ("", "Not") for test in ("Equals", "EqualsIgnoreCase", "Like")]
ORDERS = ["Equals", "NotEquals", "LessThan", "LessThanEquals", "GreaterThan", "GreaterThanEquals"]
NUMBERS = ["0", "9", "10", "10.5", "-3"]
DATES = ["2030-01-01T00:00:00Z", "2030-01-01T01:00:00+01:00", "2029-12-31T23:59:59Z", "2031-06-01T00:00:00Z"]
ARN_PATTERNS = [USER, "arn:aws:iam::*:role/*", "arn:aws:*:*:*:user/a*", "arn:aws:iam::1*:*", "arn:*:iam::*:????/*"]
# Known difference: in the simulator, NotIpAddress is false for an address of the other IP version.
ADDRESSES = ["10.0.0.1", "10.1.2.3", "192.168.0.1"]
# Key -> its operators, values for policies, and values for requests (none if the key describes the principal).
KEYS: dict[str, tuple[list[str], list[str], list[str]]] = {
    "dynamodb:LeadingKeys": (STRINGS, WORD_PATTERNS, WORDS),
    "aws:ResourceTag/owner": (STRINGS, WORD_PATTERNS, WORDS),
    "aws:PrincipalTag/team": (STRINGS, WORD_PATTERNS, []),
    "aws:PrincipalArn": (["ArnEquals", "ArnLike", "ArnNotEquals", "ArnNotLike"], ARN_PATTERNS, []),
    "aws:MultiFactorAuthAge": ([f"Numeric{order}" for order in ORDERS], NUMBERS, NUMBERS),
    "aws:CurrentTime": ([f"Date{order}" for order in ORDERS], DATES, DATES),
    "aws:SecureTransport": (["Bool"], ["true", "false"], ["true", "false"]),
    "aws:SourceIp": (["IpAddress", "NotIpAddress"], ["10.0.0.0/8", "10.0.0.1", "10.1.0.0/16"], ADDRESSES),
    "aws:UserAgent": (["BinaryEquals"], ["YQ==", "Yg=="], ["YQ==", "Yg=="]),
}
MULTIVALUED = "dynamodb:LeadingKeys"


def one_or_two(rng: random.Random, choices: Sequence[str]) -> list[str]:
    return rng.sample(choices, rng.randint(1, 2))


def random_condition(rng: random.Random, is_deny: bool) -> Json:
    condition: Json = {}
    for key in rng.sample(list(KEYS), rng.randint(1, 2)):
        operators, values, _ = KEYS[key]
        operator = rng.choice(operators) + rng.choice(["", "", "IfExists"])
        if key == MULTIVALUED:
            operator = rng.choice(["ForAllValues:", "ForAnyValue:"]) + operator
        if is_deny and operator.startswith("ForAnyValue:"):
            # Known difference: the simulator ignores this IfExists.
            operator = operator.removesuffix("IfExists")
        if "Not" in operator:
            # Known difference: in the simulator, a negated operator is false if its variable has no value.
            values = [value for value in values if "${aws:username}" not in value]
        if "Equals" in operator:
            # Known difference: the simulator does not always replace ${*} here.
            values = [value for value in values if "${*}" not in value]
        if rng.random() < 0.1:
            operator, values = "Null", ["true", "false"]
        condition.setdefault(operator, {})[rng.choice([key, key.lower()])] = one_or_two(rng, values)
    return condition


def random_policy(rng: random.Random, kind: str) -> Json:
    statements = []
    for _ in range(rng.randint(1, 3)):
        statement: Json = {"Effect": "Deny" if rng.random() < 0.2 else "Allow"}
        statement["NotAction" if rng.random() < 0.2 else "Action"] = one_or_two(rng, ACTION_PATTERNS)
        if kind != "trust" and rng.random() < 0.2:
            # Known difference: a variable without a value in NotResource.
            usable = [pattern for pattern in RESOURCE_PATTERNS if "username" not in pattern]
            statement["NotResource"] = one_or_two(rng, usable)
        elif kind != "trust":
            statement["Resource"] = one_or_two(rng, RESOURCE_PATTERNS)
        if kind == "endpoint":
            statement["Principal"] = "*"
        elif kind in ("resource", "trust") and rng.random() < 0.15:
            # Known difference: in the simulator, listing the account exempts all of its users.
            named = [principal for principal in PRINCIPALS if principal not in (ROOT.arn, DEFAULT_ACCOUNT)]
            statement["NotPrincipal"] = {"AWS": one_or_two(rng, named)}
        elif kind in ("resource", "trust"):
            statement["Principal"] = {"AWS": one_or_two(rng, PRINCIPALS)}
        if rng.random() < 0.6:
            statement["Condition"] = random_condition(rng, is_deny=statement["Effect"] == "Deny")
        statements.append(statement)
    return {"Version": "2012-10-17", "Statement": statements}


def random_case(rng: random.Random) -> tuple[Json, str]:
    """The simulator's input, and the evaluator's decision for it."""
    is_session, is_assuming = rng.random() < 0.4, rng.random() < 0.15
    identity = [random_policy(rng, "identity") for _ in range(rng.randint(0, 2))]
    attached = random_policy(rng, "trust" if is_assuming else "resource") if is_assuming or rng.random() < 0.4 else None
    # Known difference: the simulator applies the session policy even if the resource policy names the session.
    has_session_policy = is_session and (is_assuming or SESSION not in str(attached)) and rng.random() < 0.4
    session = random_policy(rng, "session") if has_session_policy else None
    endpoint = random_policy(rng, "endpoint") if rng.random() < 0.2 else None
    need = Need("sts:AssumeRole", TARGET_ROLE) if is_assuming else Need(rng.choice(ACTIONS), rng.choice(RESOURCES))
    variables: Json = {}
    for key, (_, _, values) in KEYS.items():
        if values and rng.random() < 0.8:
            variables[key] = one_or_two(rng, values) if key == MULTIVALUED else rng.choice(values)
    if need.action in ("dynamodb:Scan", "sts:AssumeRole"):
        # The simulator drops keys that the action does not have.
        variables.pop(MULTIVALUED, None)
    context = {key.lower(): tuple(value) if key == MULTIVALUED else (value,) for key, value in variables.items()}

    policies = tuple(parse_policy(document, "identity", "identity") for document in identity)
    tags = {"team": rng.choice(WORDS)} if rng.random() < 0.7 else {}
    principal = user_principal("alice", policies, tags)
    if is_session:
        role = Role("app", UNREADABLE, policies, tags, 3600)
        principal = role.session("one", parse_policy(session, "session", "session") if session else None)
    link = parse_policy(endpoint, "endpoint", "endpoint") if endpoint else None
    if is_assuming:
        trust = parse_policy(attached, "trust", "trust")
        decision = evaluate_trust(principal, need, context, trust, endpoint_policy=link)
    else:
        resource = parse_policy(attached, "resource", "resource") if attached else None
        decision = evaluate(principal, need, context, resource_policy=resource, endpoint_policy=link)

    for key in ("aws:username", "aws:PrincipalArn", "aws:PrincipalTag/team"):
        for value in principal_key(principal, key.lower()) or ():
            variables[key] = value
    simulation = {
        "request": {
            "principal": principal.arn,
            "action": need.action,
            "resource": {"resource": need.resource, "accountId": DEFAULT_ACCOUNT},
            "contextVariables": variables,
        },
        "identityPolicies": [{"name": str(number), "policy": document} for number, document in enumerate(identity)],
        "serviceControlPolicies": [],
        "resourceControlPolicies": [],
        **({"resourcePolicy": attached} if attached else {}),
        **({"sessionPolicy": session} if session else {}),
        **({"vpcEndpointPolicies": [{"name": "link", "policy": endpoint}]} if endpoint else {}),
    }
    result = "Allowed" if decision.is_allowed else "ExplicitlyDenied" if decision.is_explicit else "ImplicitlyDenied"
    return simulation, result


def test_random_policies_get_the_same_decision_as_from_an_independent_iam_simulator(
    npm_packages: Callable[[Path], Path],
) -> None:
    # The script must be next to node_modules for its import to resolve.
    program = shutil.copy(SOURCE / "simulate.mjs", npm_packages(SOURCE))
    rng = random.Random(SEED)
    simulations, ours = zip(*(random_case(rng) for _ in range(CASES)), strict=True)

    node = subprocess.run(["node", program], input=json.dumps(simulations), capture_output=True, text=True, check=False)

    assert node.returncode == 0, node.stderr
    theirs = json.loads(node.stdout)
    differences = [case for case in zip(ours, theirs, simulations, strict=True) if case[0] != case[1]]
    shortest = json.dumps(min(differences, key=lambda case: len(str(case)), default=None))
    assert not differences, f"seed {SEED}: {len(differences)} decisions differ; ours, theirs, input: {shortest}"
    counts = Counter(ours)
    assert len(counts) == 3
    assert min(counts.values()) > CASES // 10, counts
