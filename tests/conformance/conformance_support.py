"""Helpers of the conformance tests: a client, AttributeValues from Python values, temporary tables, paging and polling.

They do not use Trizone's code to build requests or to read responses, so a bug in it cannot hide itself.
"""

import json
import os
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from decimal import Decimal
from typing import Any

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from botocore.httpsession import URLLib3Session
from table_builder import GlobalIndex, LocalIndex, table_definition, wait_active

VALIDATION = "ValidationException"
INVALID = "One or more parameter values were invalid: "
ONE_ERROR = "1 validation error detected: "
NOT_FOUND = ("ResourceNotFoundException", "Requested resource not found")
CONDITION_FAILED = ("ConditionalCheckFailedException", "The conditional request failed")
EVENTUAL_TIMEOUT_S = 20.0
POLL_INTERVAL_S = 0.05
BATCH_WRITES_MAX = 25


def _credentials() -> Credentials:
    """The credentials in the environment, or placeholders for a cluster that does not check signatures."""
    names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
    return Credentials(*(os.environ.get(name, "local") for name in names), os.environ.get("AWS_SESSION_TOKEN"))


def post(endpoint: str, operation: str, body: bytes) -> tuple[int, dict[str, Any]]:
    """Send a signed request with exactly this body, and return the HTTP status and the JSON response."""
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"DynamoDB_20120810.{operation}"}
    request = AWSRequest("POST", endpoint, headers, body)
    SigV4Auth(_credentials(), "dynamodb", "us-east-1").add_auth(request)
    with closing(URLLib3Session(verify=os.environ.get("AWS_CA_BUNDLE", True), timeout=30)) as session:
        response = session.send(request.prepare())
        return response.status_code, json.loads(response.content)


def client_for(endpoint: str, *, region: str = "us-east-1") -> Any:
    """A boto3 client that neither validates parameters nor retries."""
    credentials = _credentials()
    return boto3.client(
        "dynamodb",
        endpoint_url=endpoint,
        region_name=region,
        aws_access_key_id=credentials.access_key,
        aws_secret_access_key=credentials.secret_key,
        aws_session_token=credentials.token,
        config=Config(
            parameter_validation=False,
            retries={"total_max_attempts": 1, "mode": "standard"},
            connect_timeout=5,
            read_timeout=60,
            max_pool_connections=32,
        ),
    )


# --- values -----------------------------------------------------------------------------------------------------------


def value(native: object) -> dict[str, Any]:
    """Convert a Python value to an AttributeValue. Fractions are Decimals, and a set becomes SS, NS or BS."""
    match native:
        case bool():
            return {"BOOL": native}
        case None:
            return {"NULL": True}
        case str():
            return {"S": native}
        case int() | Decimal():
            return {"N": str(native)}
        case bytes():
            return {"B": native}
        case list() | tuple():
            return {"L": [value(element) for element in native]}
        case dict():
            return {"M": item(**native)}
        case set() | frozenset():
            return _set_value(native)
    raise TypeError(f"no AttributeValue for {native!r}")


def _set_value(native: set[Any] | frozenset[Any]) -> dict[str, Any]:
    kinds = {next(iter(value(element))) for element in native}
    assert len(kinds) == 1, "a set has elements of one type"
    kind = kinds.pop()
    return {kind + "S": sorted(value(element)[kind] for element in native)}


def item(**attributes: object) -> dict[str, Any]:
    """An item, or a map, from Python values: item(pk="a", sk=1)."""
    return {name: value(content) for name, content in attributes.items()}


def values(**placeholders: object) -> dict[str, Any]:
    """ExpressionAttributeValues: values(p="a") is {":p": {"S": "a"}}."""
    return {f":{name}": value(content) for name, content in placeholders.items()}


def unwrap(row: Mapping[str, Mapping[str, Any]], *names: str) -> Any:
    """The values of these attributes without their type tags: a tuple, or a single value for a single name."""
    bare = tuple(next(iter(row[name].values())) if name in row else None for name in names)
    return bare[0] if len(names) == 1 else bare


def projected(row: Mapping[str, Any], *names: str) -> dict[str, Any]:
    return {name: content for name, content in row.items() if name in names}


def attribute_size(attribute: Mapping[str, Any]) -> int:
    """The size in bytes of a string, binary, boolean or null value (developer guide: item sizes)."""
    [(kind, content)] = attribute.items()
    return {"S": lambda: len(content.encode()), "B": lambda: len(content), "BOOL": lambda: 1, "NULL": lambda: 1}[kind]()


def item_size(row: Mapping[str, Mapping[str, Any]]) -> int:
    """The size in bytes of an item's names and values, for the types that `attribute_size` supports."""
    return sum(len(name.encode()) + attribute_size(content) for name, content in row.items())


# --- tables -----------------------------------------------------------------------------------------------------------


def table_request(key: str, *, indexes: Sequence[GlobalIndex | LocalIndex] = (), **members: Any) -> dict[str, Any]:
    """A CreateTable request with a random name that matches the pattern in recorded_policy.json."""
    return table_definition(f"conformance-{uuid.uuid4().hex[:16]}", key, *indexes, **members)


def multi_attribute_index(name: str, *, partition_key: str, sort_key: str = "") -> GlobalIndex:
    """A global index whose partition key and sort key may each have several attributes."""
    index = GlobalIndex(name, f"{partition_key},{sort_key}")
    for element in index.definition["KeySchema"][: len(partition_key.split(","))]:
        element["KeyType"] = "HASH"
    return index


class Tables:
    """Creates tables for tests, and deletes them afterwards."""

    def __init__(self, client: Any) -> None:
        self.client = client
        self._names: list[str] = []

    def create(self, key: str, *items: Mapping[str, Any], **options: Any) -> str:
        """Create an ACTIVE table with these items, and return its name. `options` are those of `table_request`."""
        request = table_request(key, **options)
        name: str = request["TableName"]
        self.client.create_table(**request)
        self.adopt(name)
        wait_active(self.client, name)
        put_all(self.client, name, items)
        return name

    def adopt(self, name: str) -> None:
        """Have `delete_all` delete this table too."""
        self._names.append(name)

    def delete_all(self) -> None:
        for name in self._names:
            assert_eventually(lambda name=name: _try_delete(self.client, name), True)


def _try_delete(client: Any, name: str) -> bool:
    try:
        client.delete_table(TableName=name)
    except ClientError as error:
        code = error.response["Error"]["Code"]
        if code == "ValidationException":
            client.update_table(TableName=name, DeletionProtectionEnabled=False)
        # Other errors are temporary, for example while the table is being updated.
        return bool(code == "ResourceNotFoundException")
    return True


def put_all(client: Any, table: str, items: Iterable[Mapping[str, Any]]) -> None:
    """Write items in batches, and retry the unprocessed ones."""
    pending = [{"PutRequest": {"Item": row}} for row in items]
    while pending:
        response = client.batch_write_item(RequestItems={table: pending[:BATCH_WRITES_MAX]})
        pending = response["UnprocessedItems"].get(table, []) + pending[BATCH_WRITES_MAX:]


# --- reading ----------------------------------------------------------------------------------------------------------


def assert_eventually(poll: Callable[[], Any], expected: Any, *, timeout_s: float = EVENTUAL_TIMEOUT_S) -> None:
    """Poll until the result equals `expected`. Global indexes and table settings are eventually consistent."""
    deadline = time.monotonic() + timeout_s
    while (actual := poll()) != expected and time.monotonic() < deadline:
        time.sleep(POLL_INTERVAL_S)
    assert actual == expected


def pages(call: Callable[..., Any], /, **request: Any) -> Iterator[Any]:
    """Yield all pages of a Query or Scan."""
    for _ in range(10_000):
        page = call(**request)
        yield page
        if "LastEvaluatedKey" not in page:
            return
        request["ExclusiveStartKey"] = page["LastEvaluatedKey"]
    raise AssertionError("the pagination does not end")


def all_items(call: Callable[..., Any], /, **request: Any) -> list[Any]:
    """The items of all pages."""
    return [row for page in pages(call, **request) for row in page["Items"]]
