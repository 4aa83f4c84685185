"""The access file: the root user, users, roles, their access keys and their policies.

Invariant: a file is accepted whole or not at all, and no error or `repr` contains a secret.
"""

import base64
import hashlib
import re
import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from access.callers import ROOT, Principal
from access.documents import invalid_file, read_document
from access.policy import InvalidPolicy, Kind, Policy, parse_policy
from dynamo.arns import own_account
from topology.settings.yaml_lines import Document, Path, Problem, render_path

SESSION_S_MIN: Final = 900
SESSION_S_DEFAULT: Final = 3600
SESSION_S_MAX: Final = 12 * 3600
# The access key ids of `trizone policy record` start with this.
RECORDING_PREFIX: Final = "TZREC"

_SESSION_SECRET_LENGTH_MIN: Final = 32
_SECRET_LENGTH_MIN: Final = 16
_PROBLEMS_MAX: Final = 20
_NAME: Final = re.compile(r"[A-Za-z0-9_+=,.@-]{1,64}")
_KEY_ID: Final = re.compile(r"[A-Za-z0-9_-]{3,128}")
_SECRET: Final = re.compile(r"[!-~]+")
_NO_TAGS: Final[Mapping[str, str]] = {}


@dataclass(frozen=True, slots=True)
class AccessKey:
    id: str
    secret: str = field(repr=False)
    principal: Principal


@dataclass(frozen=True, slots=True, eq=False)
class Role:
    """A role that callers assume through STS, and that functions run as."""

    name: str
    trust_policy: Policy
    policies: tuple[Policy, ...]
    tags: Mapping[str, str]
    max_session_s: int

    @property
    def arn(self) -> str:
        return f"arn:aws:iam::{own_account()}:role/{self.name}"

    def session(self, name: str, session_policy: Policy | None = None, tags: Mapping[str, str] = _NO_TAGS) -> Principal:
        """Return the principal of a session. A session tag overrides the role's tag of that name, ignoring case."""
        replaced = {key.lower() for key in tags}
        return Principal(
            arn=f"arn:aws:sts::{own_account()}:assumed-role/{self.name}/{name}",
            user_id=f"{_unique_id('AROA', self.name)}:{name}",
            role_arn=self.arn,
            tags={key: value for key, value in self.tags.items() if key.lower() not in replaced} | dict(tags),
            policies=self.policies,
            session_policy=session_policy,
        )


@dataclass(frozen=True, slots=True, eq=False)
class Accounts:
    """The content of one version of the access file."""

    # By access key id.
    keys: Mapping[str, AccessKey]
    # The first key of the root user.
    root_key: AccessKey | None
    users: Mapping[str, Principal]
    roles: Mapping[str, Role]
    session_secret: str = field(repr=False)
    policies: tuple[Policy, ...]


def user_principal(name: str, policies: tuple[Policy, ...], tags: Mapping[str, str]) -> Principal:
    arn = f"arn:aws:iam::{own_account()}:user/{name}"
    return Principal(arn, _unique_id("AIDA", name), user_name=name, tags=tags, policies=policies)


def load_accounts(data: bytes, source: str) -> Accounts:
    """Parse the content of an access file. Raises InvalidFile with the line and cause of each problem."""
    reader = _Reader(read_document(data, source))
    accounts = reader.read()
    if reader.problems:
        raise invalid_file(source, reader.problems[:_PROBLEMS_MAX])
    return accounts


def new_access_file() -> str:
    """Return the text of a new access file, with fresh secrets and only the root user."""
    return f"""\
# Who may use this cluster. Routers reload this file when it changes. Keep it private: it contains secrets.
# The format is described in docs/aws/policies.md.

# Routers seal temporary credentials with this secret. Changing it ends all role sessions.
session_secret: "{secrets.token_hex(32)}"

# The root user needs no policy.
root:
  access_keys:
    - id: TZ{base64.b32encode(secrets.token_bytes(15)).decode()[:18]}
      secret: "{secrets.token_hex(20)}"

# policies:
#   read-orders:
#     Version: "2012-10-17"
#     Statement:
#       - Effect: Allow
#         Action: [dynamodb:GetItem, dynamodb:Query]
#         Resource: arn:aws:dynamodb:*:{own_account()}:table/orders

# users:
#   alice:
#     access_keys:
#       - id: ALICE
#         secret: ""  # at least {_SECRET_LENGTH_MIN} characters, for example from `openssl rand -hex 20`
#     policies: [read-orders]

# roles:
#   reporting:
#     trust_policy:
#       Version: "2012-10-17"
#       Statement:
#         - Effect: Allow
#           Principal:
#             AWS: arn:aws:iam::{own_account()}:user/alice
#           Action: sts:AssumeRole
#     policies: [read-orders]
"""


def _unique_id(prefix: str, name: str) -> str:
    """An id in IAM's format. It is derived from the name, so that all routers agree on it."""
    return prefix + base64.b32encode(hashlib.sha256(name.encode()).digest()).decode()[:17]


class _Reader:
    """Reads the document and collects its problems. The result is valid only if `problems` is empty."""

    def __init__(self, document: Document) -> None:
        self.problems: list[Problem] = []
        self._document = document
        self._keys: dict[str, AccessKey] = {}
        self._key_lines: dict[str, int] = {}
        # A policy that is invalid maps to None.
        self._policies: dict[str, Policy | None] = {}
        self._parsed: list[Policy] = []

    def read(self) -> Accounts:
        fields = self._fields(self._document.value, (), ("session_secret", "root", "policies", "users", "roles"))
        session_secret = self._secret(fields.get("session_secret"), ("session_secret",), _SESSION_SECRET_LENGTH_MIN)
        root = self._fields(fields.get("root"), ("root",), ("access_keys",))
        self._add_keys(root.get("access_keys"), ("root", "access_keys"), ROOT)
        root_key = next(iter(self._keys.values()), None)
        for name, value in self._named(fields, "policies").items():
            self._policies[name] = self._policy(value, ("policies", name), "identity", name)
        users = {name: self._user(name, value) for name, value in self._named(fields, "users").items()}
        roles = [self._role(name, value) for name, value in self._named(fields, "roles").items()]
        by_name = {role.name: role for role in roles if role}
        return Accounts(self._keys, root_key, users, by_name, session_secret, tuple(self._parsed))

    def _user(self, name: str, value: object) -> Principal:
        path = ("users", name)
        fields = self._fields(value, path, ("access_keys", "policies", "tags"))
        principal = user_principal(name, self._attached(fields, path), self._tags(fields, path))
        self._add_keys(fields.get("access_keys"), (*path, "access_keys"), principal)
        return principal

    def _role(self, name: str, value: object) -> Role | None:
        path = ("roles", name)
        fields = self._fields(value, path, ("trust_policy", "policies", "tags", "max_session_s"))
        policies, tags = self._attached(fields, path), self._tags(fields, path)
        seconds = str(fields.get("max_session_s", SESSION_S_DEFAULT))
        if not (re.fullmatch(r"[0-9]{1,5}", seconds) and SESSION_S_MIN <= int(seconds) <= SESSION_S_MAX):
            self._report((*path, "max_session_s"), f"must be a whole number from {SESSION_S_MIN} to {SESSION_S_MAX}")
            return None
        here = (*path, "trust_policy")
        if "trust_policy" not in fields:
            self._report(here, "is required: it says who may assume the role")
            return None
        trust_policy = self._policy(fields["trust_policy"], here, "trust", render_path(here))
        return None if trust_policy is None else Role(name, trust_policy, policies, tags, int(seconds))

    def _add_keys(self, value: object, path: Path, principal: Principal) -> None:
        for number, entry in enumerate(self._list(value, path)):
            fields = self._fields(entry, (*path, number), ("id", "secret"))
            secret = self._secret(fields.get("secret"), (*path, number, "secret"), _SECRET_LENGTH_MIN)
            key_id, here = fields.get("id"), (*path, number, "id")
            if not isinstance(key_id, str) or not _KEY_ID.fullmatch(key_id):
                self._report(here, "must be 3 to 128 letters, digits, hyphens or underscores")
            elif key_id.startswith(RECORDING_PREFIX):
                self._report(here, f"ids that start with {RECORDING_PREFIX} are reserved for `trizone policy record`")
            elif key_id in self._keys:
                self._report(here, f"the access key on line {self._key_lines[key_id]} has the same id")
            else:
                self._keys[key_id] = AccessKey(key_id, secret, principal)
                self._key_lines[key_id] = self._document.line_of(here)

    def _secret(self, value: object, path: Path, length_min: int) -> str:
        if isinstance(value, str) and len(value) >= length_min and _SECRET.fullmatch(value):
            return value
        self._report(path, f"must be at least {length_min} ASCII characters, without spaces")
        return ""

    def _attached(self, fields: Mapping[str, Any], owner: Path) -> tuple[Policy, ...]:
        policies = []
        for number, entry in enumerate(self._list(fields.get("policies"), (*owner, "policies"))):
            here = (*owner, "policies", number)
            if not isinstance(entry, str):
                policies.append(self._policy(entry, here, "identity", render_path(here)))
            elif entry in self._policies:
                policies.append(self._policies[entry])
            else:
                self._report(here, "the `policies` section has no policy with this name")
        return tuple(policy for policy in policies if policy is not None)

    def _policy(self, value: object, path: Path, kind: Kind, name: str) -> Policy | None:
        try:
            policy = parse_policy(value, kind, name)
        except InvalidPolicy as error:
            self._report((*path, *error.path), error.reason)
            return None
        self._parsed.append(policy)
        return policy

    def _tags(self, fields: Mapping[str, Any], owner: Path) -> Mapping[str, str]:
        tags = self._mapping(fields.get("tags"), (*owner, "tags"))
        seen = set()
        for key, value in tags.items():
            if not isinstance(value, str):
                self._report((*owner, "tags", key), "must be a string")
            if key.lower() in seen:
                self._report((*owner, "tags", key), "differs from another tag only in case")
            seen.add(key.lower())
        return tags

    def _named(self, fields: Mapping[str, Any], section: str) -> Mapping[str, Any]:
        valid = {}
        for name, value in self._mapping(fields.get(section), (section,)).items():
            if _NAME.fullmatch(name):
                valid[name] = value
            else:
                self._report_key((section,), name, "a name must be 1 to 64 letters, digits or any of _+=,.@-")
        return valid

    def _fields(self, value: object, path: Path, known: tuple[str, ...]) -> Mapping[str, Any]:
        fields = self._mapping(value, path)
        for key in fields:
            if key not in known:
                self._report_key(path, key, f"unknown field; the fields are {', '.join(known)}")
        return fields

    def _mapping(self, value: object, path: Path) -> Mapping[str, Any]:
        if isinstance(value, Mapping):
            return value
        if value is not None:
            self._report(path, "must be a mapping" if path else "the file must be a mapping")
        return {}

    def _list(self, value: object, path: Path) -> tuple[object, ...]:
        if isinstance(value, tuple):
            return value
        if value is not None:
            self._report(path, "must be a list")
        return ()

    def _report(self, path: Path, reason: str) -> None:
        self.problems.append(Problem(self._document.line_of(path), path, reason))

    def _report_key(self, path: Path, key: str, reason: str) -> None:
        """Report a problem at the line of `key`. The key's text is left out, because it could be a misplaced secret."""
        self.problems.append(Problem(self._document.line_of((*path, key)), path, reason))
