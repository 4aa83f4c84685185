"""Fuzzes every operation with thousands of almost valid bodies. The response is always JSON, and never a 5xx.

Set TRIZONE_FUZZ_SEED to generate different bodies.
"""

import json
import os
from collections import Counter
from collections.abc import Iterator
from random import Random
from urllib.parse import urlsplit

import pytest
from conformance_support import Tables, item
from fuzz_requests import RequestMaker, operations
from table_builder import GlobalIndex, LocalIndex

from testbed.harness.http import HttpConnection

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.rotating("dynamo", "router", "tests/conformance/fuzz_requests.py"),
]

BODIES_PER_OPERATION = 250
# Fewer for operations that create or change tables: they are slow, and an account has a limited number of tables.
BODIES_PER_TABLE_OPERATION = 80
TABLE_OPERATIONS = ("CreateTable", "UpdateTable")
# API reference: "an HTTP 200 response with an empty HTTP body".
EMPTY_RESPONSE_OPERATIONS = ("TagResource", "UntagResource")
# DeleteTable would delete the tables that the other operations need.
EXCLUDED_OPERATIONS = ("DeleteTable",)


@pytest.fixture
def connection(endpoint: str) -> Iterator[HttpConnection]:
    address = urlsplit(endpoint)
    if address.scheme != "http":
        pytest.skip("the raw client does not support HTTPS")
    with HttpConnection(address.hostname or "", address.port or 80, timeout_s=60) as opened:
        yield opened


@pytest.fixture
def existing_tables(tables: Tables) -> list[str]:
    """Two tables with items and indexes."""
    return [
        tables.create(
            "pk, sk N",
            *(item(pk="a", sk=n, g="x", l=n) for n in range(5)),
            indexes=[LocalIndex("lsi", "pk, l N", "KEYS_ONLY"), GlobalIndex("gsi", "g")],
        ),
        tables.create("pk", item(pk="a", a=1)),
    ]


def test_fuzzed_requests_never_cause_a_server_error(
    connection: HttpConnection, existing_tables: list[str], tables: Tables
) -> None:
    seed = os.environ.get("TRIZONE_FUZZ_SEED") or "1"
    print(f"TRIZONE_FUZZ_SEED={seed}")
    arns = [tables.client.describe_table(TableName=name)["Table"]["TableArn"] for name in existing_tables]
    statuses: Counter[int] = Counter()
    for name, shape in sorted(operations().items()):
        if name in EXCLUDED_OPERATIONS:
            continue
        # Each operation has its own generator, so a change to one operation does not affect the others' bodies.
        maker = RequestMaker(Random(f"{seed} {name}"), existing_tables, arns)
        for number in range(BODIES_PER_TABLE_OPERATION if name in TABLE_OPERATIONS else BODIES_PER_OPERATION):
            body = maker.body(shape)
            response = connection.call(name, body)
            case = f"seed {seed}, {name} number {number}: {body[:2000]!r} -> {response.status} {response.body[:500]!r}"
            assert response.status < 500, case
            if response.status != 200 or name not in EMPTY_RESPONSE_OPERATIONS:
                assert response.body.startswith(b"{"), case
            if response.status == 200 and name == "CreateTable":
                tables.adopt(json.loads(response.body)["TableDescription"]["TableName"])
            if response.status != 200:
                assert "#" in json.loads(response.body)["__type"], case
            statuses[response.status] += 1
    # The test would prove little if nearly all requests were refused, or nearly all accepted.
    assert min(statuses[200], statuses[400]) > 100
