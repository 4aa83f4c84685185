"""dynamodb-admin, a popular web interface for DynamoDB emulators, works with Trizone unchanged.

The test requests its pages to list tables and to write, find, open and delete an item. Its form for new tables is
left out: it sends numbers as strings, which both DynamoDB and Trizone reject.
"""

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
from table_builder import table_definition, wait_active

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


class HttpFailure(Exception):
    """dynamodb-admin responded with an error status."""


class Admin:
    """An HTTP client that sends the same requests as the pages of dynamodb-admin."""

    def __init__(self, url: str) -> None:
        self.url = url

    def fetch(self, path: str, method: str = "GET", body: Any = None) -> str:
        """Return the response body. Raises HttpFailure for an error status."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            self.url + path, method=method, data=data, headers={"Content-Type": "application/json"}
        )
        try:
            with urllib.request.urlopen(request, timeout=30) as response:
                return response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                raise HttpFailure(f"{method} {path}: {error.code} {error.read().decode()}") from error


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


def test_dynamodb_admin_lists_tables_and_edits_items(admin: Admin, endpoint: str, table: str) -> None:
    dynamodb = client_of(endpoint)
    dynamodb.create_table(**table_definition(table, "artist, song"))
    assert f"/tables/{table}" in admin.fetch("/")
    wait_active(dynamodb, table)
    assert "ACTIVE" in admin.fetch(f"/tables/{table}/meta")
    item = {"artist": "Nina Simone", "song": "Sinnerman", "seconds": 622, "live": True}
    # dynamodb-admin reads the item back with an eventually consistent read, and responds with 404 if that misses it.
    with suppress(HttpFailure):
        admin.fetch(f"/tables/{table}/add-item", "PUT", item)

    def items(**query: str) -> list[dict[str, Any]]:
        return json.loads(admin.fetch(f"/tables/{table}/items?{urllib.parse.urlencode(query)}"))["Items"]

    wait_until(items, timeout_s=10, what="the item is listed")
    assert item.items() <= items()[0].items()
    filters = '{"artist":{"type":"S","value":"Nina Simone","operator":"="}}'
    assert len(items(operationType="query", filters=filters)) == 1
    key = urllib.parse.quote("Nina Simone,Sinnerman", safe="")
    assert "622" in admin.fetch(f"/tables/{table}/items/{key}")
    admin.fetch(f"/tables/{table}/items/{key}", "DELETE")
    wait_until(lambda: not items(), timeout_s=10, what="the item is gone")
    admin.fetch(f"/tables/{table}", "DELETE")
    wait_until(lambda: f"/tables/{table}" not in admin.fetch("/"), timeout_s=20, what="the table is gone")
