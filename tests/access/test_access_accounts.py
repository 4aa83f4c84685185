"""Loading the access file."""

import json
import re

import pytest

from access.accounts import load_accounts, new_access_file
from access.callers import ROOT, Need
from access.documents import FILE_BYTES_MAX
from access.evaluation import evaluate, evaluate_trust
from dynamo.arns import table_arn
from topology.settings.yaml_lines import InvalidFile

pytestmark = pytest.mark.unit

SECRET = "Hunter2Hunter2Hunter2Hunter2Hunter2"
START = f"session_secret: {SECRET}\n"


def with_root_key(entry: str) -> str:
    return f"{START}root:\n  access_keys:\n    - {entry}\n"


def test_generated_access_file_has_random_secrets_that_are_hidden_from_repr() -> None:
    first, second = (load_accounts(new_access_file().encode(), "a") for _ in range(2))
    assert first.root_key is not None
    assert second.root_key is not None
    assert first.root_key.principal is ROOT
    assert first.root_key.secret != second.root_key.secret
    assert first.session_secret != second.session_secret
    assert first.root_key.secret not in repr(first)
    assert first.session_secret not in repr(first)


def test_examples_in_a_new_access_file_work_when_uncommented() -> None:
    head, start, rest = new_access_file().partition("# policies:")
    accounts = load_accounts((head + re.sub(r"(?m)^# ", "", start + rest).replace('""', SECRET)).encode(), "a")
    alice, role = accounts.keys["ALICE"].principal, accounts.roles["reporting"]
    need = Need("dynamodb:Query", table_arn("eu-west-1", "orders"))
    assert evaluate(alice, need, {}).is_allowed
    assert evaluate_trust(alice, Need("sts:AssumeRole", role.arn), {}, role.trust_policy).is_allowed
    assert evaluate(role.session("one"), need, {}).is_allowed


def test_unquoted_yaml_values_are_read_as_strings() -> None:
    text = f"""{START}
users:
  007:
    access_keys: [{{id: 0123, secret: 00000000000000000001}}]
    tags: {{country: no}}
    policies:
      - Version: 2012-10-17
        Statement:
          - Effect: Allow
            Action: "*"
            Resource: "*"
            Condition:
              StringEquals: {{aws:PrincipalTag/country: [no], aws:PrincipalAccount: 000000000000, a:b: 1.10}}
              Bool: {{aws:SecureTransport: True}}
"""
    found = load_accounts(text.encode(), "a").keys["0123"]
    assert (found.secret, found.principal.user_name) == ("00000000000000000001", "007")
    context = {"a:b": ("1.10",), "aws:securetransport": ("true",)}
    assert evaluate(found.principal, Need("dynamodb:ListTables", "*"), context).is_allowed


def test_access_file_can_be_json() -> None:
    trust = {"Statement": {"Effect": "Allow", "Principal": "*", "Action": "sts:AssumeRole"}}
    document = {"session_secret": SECRET, "roles": {"app": {"trust_policy": trust, "max_session_s": 7200}}}
    accounts = load_accounts(json.dumps(document).encode(), "a")
    assert (accounts.root_key, accounts.roles["app"].max_session_s) == (None, 7200)


ALIAS_BOMB = "a0: &a0 [x, x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 9}]\n" for n in range(8))
INVALID_FILES = [
    ("", "a:1: the file is empty"),
    ("# nothing\n", "a:1: the file is empty"),
    (SECRET, "a:1: the file must be a mapping"),
    ("session_secret: Hunter2\n", "a:1: session_secret: must be at least 32"),
    (f"session_secret:{SECRET}: x\n", "a:1: unknown field"),
    (f'session_secret: "{SECRET}', "a:1: not valid YAML: found unexpected end of stream"),
    (f"session_secret: *{SECRET}\n", "a:1: not valid YAML: found undefined alias (not shown)"),
    (f"session_secret: !{SECRET}\n", "a:1: session_secret: a value that starts with ! must be in quotes"),
    (f"session_secret: !{SECRET}!x y\n", "a:1: not valid YAML"),
    (f"session_secret: !!{SECRET} y\n", "a:1: session_secret: "),
    (f"session_secret: [{SECRET}]\n", "a:1: session_secret: must be"),
    (START + START, "a:2: session_secret: duplicate key, first defined on line 1"),
    (with_root_key(f"{{id: ABC, secret:{SECRET}}}"), "a:4: root.access_keys[0]: unknown field"),
    (with_root_key(f"{{secret:{SECRET}, secret:{SECRET}}}"), "a:4: root.access_keys[0].secret...: duplicate key"),
    (with_root_key(f"{{ABC, {SECRET}}}"), "a:4: root.access_keys[0]: unknown field"),
    (with_root_key(f"{{id: {SECRET}/, secret: ABC}}"), "a:4: root.access_keys[0].id: must be"),
    (with_root_key(f"{{id: TZRECA, secret: {SECRET}}}"), "are reserved"),
    (
        with_root_key(f"{{id: ABC, secret: {SECRET}}}\n    - {{id: ABC, secret: {SECRET}}}"),
        "key on line 4 has the same id",
    ),
    (with_root_key("id: ABC"), "a:4: root.access_keys[0].secret: must be at least 16"),
    (f"{START}users:\n  a:\n    policies: [{SECRET}]\n", "a:4: users.a.policies[0]: the `policies` section has no"),
    (f"{START}users:\n  a/b: {{}}\n", "a:3: users: a name must be"),
    (f"{START}users:\n  a:\n    tags: {{t: x, T: y}}\n", "only in case"),
    (f"{START}roles:\n  a: {{}}\n", "a:3: roles.a.trust_policy: is required"),
    (f"{START}roles:\n  a: {{max_session_s: 1h}}\n", "from 900 to 43200"),
    (
        f"{START}policies:\n  p:\n    Statement:\n      Effect: Allow\n      Action: s:a\n      Resource: '*'\n"
        "      Condition:\n",
        "a:8: policies.p.Statement.Condition: must be a mapping",
    ),
    (f"{START}policies:\n  p:\n    Statement:\n      Action: *\n", "a:5: not valid YAML: put a value that starts with"),
    ('{"users": ["a", // note\n "b"]}', "a:1: users[1]: comments start with #"),
    (f"session_secret: @{SECRET}\n", "a:1: not valid YAML: put a value that starts with `, @ or % in quotes"),
    (ALIAS_BOMB, "nested too deeply or too large"),
    (START + "#" * FILE_BYTES_MAX, "the file is larger than"),
]


@pytest.mark.parametrize(("text", "message"), INVALID_FILES, ids=[message for _, message in INVALID_FILES])
def test_error_for_an_invalid_file_gives_line_and_cause_but_no_secrets(text: str, message: str) -> None:
    with pytest.raises(InvalidFile) as caught:
        load_accounts(text.encode(), "a")
    assert message in str(caught.value)
    assert "Hunter2" not in str(caught.value) + repr(caught.value.problems)
