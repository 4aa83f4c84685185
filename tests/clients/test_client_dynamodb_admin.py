"""dynamodb-admin, the web interface that people know from other emulators, runs against our endpoint unchanged.

Its own pages and the calls that they make: tables are listed, an item is written, found, opened and deleted. Its form
for new tables sends numbers as texts, which DynamoDB refuses, and so do we.
"""

from __future__ import annotations

import json
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from testbed.harness.clients import client_of
from testbed.harness.settings import free_http_port
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(400),
    pytest.mark.rotating("router/http", "tests/clients/conftest.py", "tests/clients/dynamodb_admin"),
]

SOURCE = Path(__file__).parent / "dynamodb_admin"
HOST = "127.0.0.1"
START_TIMEOUT_S = 60


class Refused(Exception):
    """An error status, with what the program said."""


class Admin:
    """The running program, asked as its pages do."""

    def __init__(self, url: str) -> None:
        self.url = url

    def ask(self, path: str, method: str = "GET", body: Any = None) -> str:
        """An answer's text. Raises Refused for an error status."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            self.url + path, method=method, data=data, headers={"Content-Type": "application/json"}
        )
        try:
            with urllib.request.urlopen(request, timeout=30) as answer:
                text: str = answer.read().decode()
                return text
        except urllib.error.HTTPError as error:
            with error:
                raise Refused(f"{method} {path}: {error.code} {error.read().decode()}") from error


@pytest.fixture
def admin(
    npm_packages: Callable[[Path], Path], endpoint: str, client_environment: dict[str, str], tmp_path: Path
) -> Iterator[Admin]:
    port = free_http_port(tmp_path, 1)
    program = npm_packages(SOURCE) / "node_modules" / "dynamodb-admin" / "dist" / "dynamodb-admin.js"
    log = tmp_path / "dynamodb-admin.log"
    with log.open("wb") as output:
        process = subprocess.Popen(
            ["node", str(program), "--host", HOST, "--port", str(port), "--dynamo-endpoint", endpoint],
            env=client_environment,
            stdout=output,
            stderr=subprocess.STDOUT,
        )
    try:

        def listens() -> bool:
            assert process.poll() is None, log.read_text()
            return "listening on" in log.read_text()

        wait_until(listens, timeout_s=START_TIMEOUT_S, what="dynamodb-admin listens")
        yield Admin(f"http://{HOST}:{port}")
    finally:
        process.kill()
        process.wait()


def test_a_session_in_the_pages_of_dynamodb_admin(admin: Admin, endpoint: str, table: str) -> None:
    client_of(endpoint).create_table(
        TableName=table,
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("artist", "song")],
        KeySchema=[{"AttributeName": "artist", "KeyType": "HASH"}, {"AttributeName": "song", "KeyType": "RANGE"}],
        BillingMode="PAY_PER_REQUEST",
    )
    assert f"/tables/{table}" in admin.ask("/")
    client_of(endpoint).get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 1})
    assert "ACTIVE" in admin.ask(f"/tables/{table}/meta")
    item = {"artist": "Nina Simone", "song": "Sinnerman", "seconds": 622, "live": True}
    # It reads what it wrote, eventually consistent: a replica may not have it yet, and then it says 404.
    with suppress(Refused):
        admin.ask(f"/tables/{table}/add-item", "PUT", item)

    def items(**query: str) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = json.loads(admin.ask(f"/tables/{table}/items?{urllib.parse.urlencode(query)}"))[
            "Items"
        ]
        return found

    wait_until(items, timeout_s=10, what="the item is listed")
    assert item.items() <= items()[0].items()
    filters = '{"artist":{"type":"S","value":"Nina Simone","operator":"="}}'
    assert len(items(operationType="query", filters=filters)) == 1
    key = urllib.parse.quote("Nina Simone,Sinnerman", safe="")
    assert "622" in admin.ask(f"/tables/{table}/items/{key}")
    admin.ask(f"/tables/{table}/items/{key}", "DELETE")
    wait_until(lambda: not items(), timeout_s=10, what="the item is gone")
    admin.ask(f"/tables/{table}", "DELETE")
    wait_until(lambda: f"/tables/{table}" not in admin.ask("/"), timeout_s=20, what="the table is gone")
