"""`trizone policy test`, which needs only files."""

import json
from pathlib import Path

import pytest
import yaml
from refusals import refusal
from typer.testing import CliRunner, Result

from cli.policy.commands import app
from local.settings.config_file import SHIPPED_CONFIG

pytestmark = pytest.mark.unit

SHIPPED_SETTINGS = yaml.safe_load(SHIPPED_CONFIG.read_text())
OWN_ITEMS = {
    "Version": "2012-10-17",
    "Statement": {
        "Sid": "OwnItems",
        "Effect": "Allow",
        "Action": "dynamodb:*Item",
        "Resource": "arn:aws:dynamodb:*:*:table/orders",
        "Condition": {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "${aws:username}"}},
    },
}
TENANT_ITEMS = json.loads(json.dumps(OWN_ITEMS).replace("aws:username", "aws:PrincipalTag/tenant"))
TRUST = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "arn:aws:iam::000000000000:user/alice"}}
ANYONE = {"Effect": "Allow", "Principal": "*", "Action": "dynamodb:GetItem", "Resource": "*"}
FILES = {
    "own.json": OWN_ITEMS,
    "reads.json": {"Statement": ANYONE | {"Condition": {"StringEquals": {"aws:SourceVpce": "office"}}}},
    "access.yaml": {
        "session_secret": "s" * 32,
        "policies": {"own": OWN_ITEMS},
        "users": {"alice": {"policies": ["own"]}, "bob": {}},
        "roles": {
            "app": {"trust_policy": {"Statement": TRUST}},
            "tenant": {"trust_policy": {"Statement": TRUST}, "policies": [TENANT_ITEMS]},
        },
    },
}


@pytest.fixture(autouse=True)
def _cluster_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, content in FILES.items():
        Path(name).write_text(json.dumps(content))
    settings = dict(SHIPPED_SETTINGS)
    settings["security"] = {"access_file": str(tmp_path / "access.yaml"), "certificates": str(tmp_path)}
    link = {"name": "office", "host": "127.0.0.1", "http_port": 18443, "client_ca_file": str(tmp_path / "ca.pem")}
    settings["private_links"] = [link | {"policy_file": str(tmp_path / "reads.json")}]
    Path("data").mkdir()
    Path("data/cluster.yaml").write_text(yaml.safe_dump(settings))


def run(arguments: str) -> Result:
    return CliRunner().invoke(app, ["test", *arguments.split(), "--json"], catch_exceptions=False)


KEY = "--context dynamodb:LeadingKeys"
ASSUME = "sts:AssumeRole arn:aws:iam::000000000000:role/app"


@pytest.mark.parametrize(
    ("arguments", "exit_code", "explanation"),
    [
        (f"GetItem orders --user alice {KEY}=alice", 0, "allowed by statement 1 (OwnItems) of policy own"),
        (f"GetItem orders --user alice {KEY}=alice {KEY}=bob", 1, "dynamodb:leadingkeys is ['alice', 'bob']"),
        (f"GetItem orders --policy own.json --context aws:username=eve {KEY}=eve", 0, "of policy own.json"),
        ("GetItem orders/index/i --user alice --access-file access.yaml --data none", 1, "does not cover"),
        ("GetItem orders --role app --resource-policy reads.json", 1, "aws:sourcevpce is absent"),
        ("GetItem orders --role app --resource-policy reads.json --link office", 0, "of policy reads.json"),
        ("PutItem orders --root --link office", 1, "no VPC endpoint policy allows"),
        (f"{ASSUME} --user alice", 0, "of policy roles.app.trust_policy"),
        (f"{ASSUME} --user bob", 1, "no role trust policy allows"),
        (f"{ASSUME.replace('AssumeRole', 'TagSession')} --user alice", 1, "no role trust policy allows"),
        (f"GetItem orders --role tenant --context aws:PrincipalTag/Tenant=acme {KEY}=acme", 0, "OwnItems"),
        (f"GetItem orders --role tenant {KEY}=acme", 1, "aws:principaltag/tenant is absent"),
    ],
)
def test_policy_test_command_explains_its_decision(arguments: str, exit_code: int, explanation: str) -> None:
    result = run(arguments)
    found = json.loads(result.stdout)
    assert (result.exit_code, found["allowed"]) == (exit_code, exit_code == 0)
    assert explanation in found["explanation"]


def test_condition_key_missing_from_the_context_is_reported() -> None:
    assert json.loads(run("GetItem orders --user alice").stdout)["absent_keys"] == ["dynamodb:leadingkeys"]


@pytest.mark.parametrize(
    ("name", "arguments"), [("access.yaml", f"{ASSUME} --user bob"), ("own.json", "GetItem orders --policy own.json")]
)
def test_policy_with_a_condition_key_that_trizone_never_sets_gets_one_warning(name: str, arguments: str) -> None:
    Path(name).write_text(Path(name).read_text().replace("aws:username", "aws:SourceIdentity"))
    (warning,) = run(arguments).stderr.splitlines()
    assert (warning.split()[0], warning.split()[-1]) == ("warning:", "aws:SourceIdentity")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("GetItem orders", "exactly one principal"),
        ("GetItem orders --user alic", "did you mean"),
        ("GetItem orders --root --link home", "private link 'home' not found"),
        ("GetItem orders --user bob --context aws:username=alice", "comes from the principal"),
        ("GetItem orders --root --context alice", "is not KEY=VALUE"),
        ("GetItem orders --policy none.json", "cannot read none.json"),
        ("GetItem orders --policy reads.json", "reads.json:1: Statement.Principal: not allowed here"),
        ("Get* orders --root", "is not an action"),
    ],
)
def test_invalid_arguments_are_a_usage_error_and_not_an_access_denial(arguments: str, message: str) -> None:
    assert message in refusal(run, arguments).usage_message
