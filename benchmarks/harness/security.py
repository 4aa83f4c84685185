"""Starts an open cluster and a secured one, for measuring the cost of access control."""

import secrets
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import yaml

from access.accounts import new_access_file
from access.signing import Credentials
from benchmarks.harness.cluster import Target
from benchmarks.harness.up import TRIZONE_COMMAND, running_up
from benchmarks.load.requests import OPERATIONS, REGION, TABLE, Access
from local.base.signals import StopRequests

# `signatures` also enforces policies. `all` is `trizone up --secure`.
LEVELS = ("signatures", "all")


def access_file(user: Credentials) -> str:
    """An access file with one user, whose policy is as specific as an application's."""
    actions = {"CreateTable", "DescribeTable", *(operation.target for operation in OPERATIONS.values())}
    tables = f"arn:aws:dynamodb:{REGION}:*:table/{TABLE}*"
    statements = [
        {"Effect": "Allow", "Action": [f"dynamodb:{action}" for action in sorted(actions)], "Resource": tables},
        {"Effect": "Deny", "Action": "dynamodb:DeleteTable", "Resource": "*"},
    ]
    bench = {
        "access_keys": [{"id": user.access_key, "secret": user.secret}],
        "policies": [{"Version": "2012-10-17", "Statement": statements}],
    }
    return yaml.safe_dump(yaml.safe_load(new_access_file()) | {"users": {"bench": bench}})


@contextmanager
def open_and_secured(level: str, config: Path, parent: Path, stops: StopRequests) -> Iterator[list[Target]]:
    """Run both clusters. Requests to the open one are signed too, so that the generator does the same work."""
    user = Credentials("BENCHMARKUSER0000001", secrets.token_urlsafe(30))
    with tempfile.TemporaryDirectory(prefix="trizone-bench-") as name:
        folder = Path(name).resolve()
        (folder / "access.yaml").write_text(access_file(user), encoding="utf-8")
        security = {"access_file": str(folder / "access.yaml"), "root_key_file": str(folder / "root.key")}
        flags, ca_file = [], ""
        if level == "all":
            security["certificates"] = str(folder / "certificates")
            flags, ca_file = ["--secure"], str(folder / "certificates" / "ca.pem")
        copy = folder / config.name
        copy.write_text(yaml.safe_dump(yaml.safe_load(config.read_bytes()) | {"security": security}), encoding="utf-8")
        with (
            running_up(TRIZONE_COMMAND, config, parent, stops) as plain,
            running_up(TRIZONE_COMMAND, copy, parent, stops, flags) as secured,
        ):
            yield [replace(plain, access=Access(user)), replace(secured, access=Access(user, ca_file))]
