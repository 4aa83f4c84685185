"""The benchmarks' requests, as bytes on the wire. etcd gets the same keys and values as DynamoDB. Pure.

Invariants: the same arguments give the same bytes, so that two runs send the same load. All bodies are built before the
clock starts.
"""

import json
import random
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from access.signing import Credentials, sign
from dynamo.keys import KeyAttribute, KeySchema

TABLE = "bench"
# The table for Query and Scan. It has a sort key, and items of about 100 bytes.
QUERY_TABLE = "bench_query"
ITEMS_PER_QUERY = 100
QUERY_VALUE_CHARACTERS = 70
# The number of items that `query20` reads.
ITEMS_PER_SHORT_QUERY = 20
# The limit of BatchWriteItem.
ITEMS_PER_BATCH = 25
# The number of distinct values. Larger tables repeat them, too far apart for one storage block to hold a value twice.
DISTINCT_VALUES_MAX = 10_000
REGION = "us-east-1"
VALUE_CHARACTERS = 100
_ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
# Servers take the region from it without checking the signature. dynalite rejects a request without a date.
AUTHORIZATION = (
    f"AWS4-HMAC-SHA256 Credential=bench/20250101/{REGION}/dynamodb/aws4_request, "
    "SignedHeaders=content-type;host;x-amz-date;x-amz-target, "
    "Signature=0000000000000000000000000000000000000000000000000000000000000000"
)


@dataclass(frozen=True, slots=True)
class Access:
    """How to reach a secure cluster: the key to sign with, and the authority to trust if it uses TLS."""

    credentials: Credentials | None = None
    ca_file: str = ""


OPEN = Access()


@dataclass(frozen=True, slots=True)
class Operation:
    """A kind of request, which has its own row in the results."""

    name: str  # on the command line
    title: str  # in the table
    target: str  # the API's action
    table: str = TABLE
    items: int = 1  # per request
    # Send the requests in order, not at random, because concurrent transactions on one item would conflict.
    in_order: bool = False


OPERATIONS = {
    operation.name: operation
    for operation in (
        Operation("put", "PutItem", "PutItem"),
        Operation("strong", "strong GetItem", "GetItem"),
        Operation("eventual", "eventual GetItem", "GetItem"),
        Operation("query", "Query 100 items", "Query", QUERY_TABLE, ITEMS_PER_QUERY),
        Operation("scan", "Scan segment", "Scan", QUERY_TABLE),
        Operation("update", "UpdateItem if", "UpdateItem"),
        Operation("batch", "BatchWriteItem 25", "BatchWriteItem", items=ITEMS_PER_BATCH),
        Operation("query20", "Query 20 items", "Query", QUERY_TABLE, ITEMS_PER_SHORT_QUERY),
        Operation("transact", "TransactWrite 2", "TransactWriteItems", items=2, in_order=True),
        Operation("transact-local", "TransactWrite 2 local", "TransactWriteItems", items=2, in_order=True),
        Operation("transact-get", "TransactGet 2", "TransactGetItems", items=2),
    )
}
TITLE_WIDTH = max(len(operation.title) for operation in OPERATIONS.values()) + 1
# The default operations of the `throughput` subcommand.
DEFAULT_OPERATIONS = ("put", "strong", "eventual", "query", "scan", "transact", "transact-get")
# Maps each transaction to the equivalent operation on a single item.
TRANSACTIONS = {"transact": "put", "transact-get": "strong"}
# Fills QUERY_TABLE, and is not measured.
QUERY_FILL = Operation("query-fill", "PutItem", "PutItem", QUERY_TABLE)
# The CHANGE operations put one of this many values, so nearly every put changes its item.
VALUES_PER_ITEM = 50
CHANGE_PLAIN = Operation("change-plain", "PutItem", "PutItem", "bench_plain")
CHANGE_STREAMED = Operation("change-streamed", "PutItem", "PutItem", "bench_streamed")
ALL_OPERATIONS = OPERATIONS | {operation.name: operation for operation in (QUERY_FILL, CHANGE_PLAIN, CHANGE_STREAMED)}


def key_name(number: int) -> str:
    """The partition key of item `number`."""
    return f"key-{number:08d}"


def values(count: int, characters: int = VALUE_CHARACTERS) -> list[str]:
    """One value for each item. They are random text, because compressible data would favour the store."""
    source = random.Random(1)
    texts = ["".join(source.choices(_ALPHABET, k=characters)) for _ in range(min(count, DISTINCT_VALUES_MAX))]
    return [texts[number % DISTINCT_VALUES_MAX] for number in range(count)]


def partition_keys(count: int) -> int:
    """The number of partition keys in QUERY_TABLE for about `count` items. It is at least one."""
    return max(1, count // ITEMS_PER_QUERY)


def query_items(count: int) -> list[dict[str, Any]]:
    """The items of QUERY_TABLE: ITEMS_PER_QUERY for each partition key."""
    texts = values(partition_keys(count) * ITEMS_PER_QUERY, QUERY_VALUE_CHARACTERS)
    return [
        {
            "pk": {"S": key_name(number // ITEMS_PER_QUERY)},
            "sk": {"N": str(number % ITEMS_PER_QUERY)},
            "value": {"S": text},
        }
        for number, text in enumerate(texts)
    ]


def _range_bodies(operation: Operation, count: int) -> list[dict[str, Any]]:
    """One Query for each partition key, or one Scan for each of the same number of segments."""
    keys = partition_keys(count)
    if operation.target == "Scan":
        return [{"TableName": QUERY_TABLE, "Segment": number, "TotalSegments": keys} for number in range(keys)]
    condition, placeholders = "pk = :pk", [{":pk": {"S": key_name(number)}} for number in range(keys)]
    if operation.items == ITEMS_PER_SHORT_QUERY:
        condition += " AND sk BETWEEN :first AND :last"
        for number, attribute_values in enumerate(placeholders):
            first = number * 7 % (ITEMS_PER_QUERY - ITEMS_PER_SHORT_QUERY)
            attribute_values |= {":first": {"N": str(first)}, ":last": {"N": str(first + ITEMS_PER_SHORT_QUERY - 1)}}
    return [
        {"TableName": QUERY_TABLE, "KeyConditionExpression": condition, "ExpressionAttributeValues": attribute_values}
        for attribute_values in placeholders
    ]


def _update_bodies(count: int) -> list[dict[str, Any]]:
    """Conditional updates that give each item the next item's value, so that they change the loaded data."""
    texts = values(count)
    return [
        {
            "TableName": TABLE,
            "Key": {"pk": {"S": key_name(number)}},
            "UpdateExpression": "SET #value = :value",
            "ConditionExpression": "attribute_exists(pk)",
            "ExpressionAttributeNames": {"#value": "value"},
            "ExpressionAttributeValues": {":value": {"S": texts[(number + 1) % count]}},
        }
        for number in range(count)
    ]


def _changing_bodies(table: str, count: int) -> list[dict[str, Any]]:
    """VALUES_PER_ITEM different puts for each item. Consecutive puts go to different items."""
    texts = values(count + VALUES_PER_ITEM)
    return [
        {"TableName": table, "Item": {"pk": {"S": key_name(number)}, "value": {"S": texts[number + turn]}}}
        for turn in range(VALUES_PER_ITEM)
        for number in range(count)
    ]


def pairs(count: int) -> list[tuple[int, int]]:
    """Disjoint pairs of item numbers. A pair's items are in different partitions, for any number of partitions."""
    quarters: dict[int, list[int]] = {quarter: [] for quarter in range(4)}
    for number in range(count):
        # The ring is cut into equal slices, so there is a boundary between its first quarter and its third.
        quarters[_item_key(number)[0] >> 6].append(number)
    # With very few items, one of these quarters may be empty.
    return list(zip(quarters[0], quarters[2], strict=False)) or [(0, 1)]


def local_pairs(count: int) -> list[tuple[int, int]]:
    """The items of `pairs`, paired with their neighbours on the ring. Only a pair at a boundary spans partitions."""
    ordered = sorted((number for pair in pairs(count) for number in pair), key=_item_key)
    # Sorting by number spreads consecutive requests over the partitions.
    return sorted(zip(ordered[::2], ordered[1::2], strict=True))


def _item_key(number: int) -> bytes:
    return KeySchema(KeyAttribute("pk", "S")).item_key_of_key({"pk": {"S": key_name(number)}})


def _transaction_bodies(operation: Operation, count: int) -> list[dict[str, Any]]:
    """Two puts or two reads. They are in two partitions, except for `transact-local`."""
    if operation.target == "TransactGetItems":
        keys = [
            {"Get": {"TableName": TABLE, "Key": {"pk": {"S": key_name(number)}}}} for number in range(max(2, count))
        ]
        return [{"TransactItems": [keys[first], keys[second]]} for first, second in pairs(count)]
    texts = values(max(2, count))

    def put(number: int) -> dict[str, Any]:
        return {"Put": {"TableName": TABLE, "Item": {"pk": {"S": key_name(number)}, "value": {"S": texts[number]}}}}

    chosen = local_pairs(count) if operation.name == "transact-local" else pairs(count)
    return [{"TransactItems": [put(first), put(second)]} for first, second in chosen]


def bodies(operation: Operation, count: int) -> list[dict[str, Any]]:
    """The request bodies for `count` items: one per item, per batch, per pair or per partition key."""
    if operation.target in ("Query", "Scan"):
        return _range_bodies(operation, count)
    if operation.target == "UpdateItem":
        return _update_bodies(count)
    if operation in (CHANGE_PLAIN, CHANGE_STREAMED):
        return _changing_bodies(operation.table, count)
    if operation.target.startswith("Transact"):
        return _transaction_bodies(operation, count)
    items = (
        query_items(count)
        if operation.table == QUERY_TABLE
        else [{"pk": {"S": key_name(number)}, "value": {"S": text}} for number, text in enumerate(values(count))]
    )
    if operation.target == "PutItem":
        return [{"TableName": operation.table, "Item": item} for item in items]
    if operation.target == "BatchWriteItem":
        puts = [{"PutRequest": {"Item": item}} for item in items]
        starts = range(0, count, ITEMS_PER_BATCH)
        return [{"RequestItems": {TABLE: puts[start : start + ITEMS_PER_BATCH]}} for start in starts]
    strong = {"ConsistentRead": True} if operation.name == "strong" else {}
    return [{"TableName": TABLE, "Key": {"pk": {"S": key_name(number)}}} | strong for number in range(count)]


def headers(target: str) -> dict[str, str]:
    """The headers that an AWS SDK sends, except for those with its version."""
    return {
        "Content-Type": "application/x-amz-json-1.0",
        "X-Amz-Date": "20250101T000000Z",
        "X-Amz-Target": f"DynamoDB_20120810.{target}",
        "Authorization": AUTHORIZATION,
        "Accept-Encoding": "identity",
    }


ETCD_HEADERS = {"Content-Type": "application/json", "Accept-Encoding": "identity"}


def etcd_text(text: str) -> str:
    """Encode a key or value for etcd's JSON gateway."""
    return b64encode(text.encode()).decode("ascii")


def etcd_body(operation: str, key: str, value: str = "") -> tuple[str, dict[str, Any]]:
    """Path and body of `put`, `strong` (linearizable) or `eventual` (serializable) in etcd's JSON gateway."""
    if operation == "put":
        return "/v3/kv/put", {"key": etcd_text(key), "value": etcd_text(value)}
    if operation == "strong":
        return "/v3/kv/range", {"key": etcd_text(key)}
    if operation == "eventual":
        return "/v3/kv/range", {"key": etcd_text(key), "serializable": True}
    raise ValueError(f"etcd has no {operation!r}")


@dataclass(frozen=True, slots=True)
class RequestSet:
    """The requests of a run. Each is a POST of one of `bodies` to `path`."""

    path: str
    headers: Mapping[str, str]
    bodies: Sequence[str]
    # The Authorization header for each body. If this is empty, all use the one in `headers`.
    authorizations: Sequence[str] = ()


def signed(requests: RequestSet, credentials: Credentials, host: str, now_ms: int) -> RequestSet:
    """The same requests with real signatures, which stay valid for 15 minutes. Signing is thus never measured."""
    covered = {name: requests.headers[name] for name in ("Content-Type", "X-Amz-Target")} | {"Host": host}
    authorizations, added = [], {}
    for body in requests.bodies:
        added = sign(
            credentials, "POST", requests.path, covered, body.encode(), region=REGION, service="dynamodb", now_ms=now_ms
        )
        authorizations.append(added.pop("Authorization"))
    common = {name: value for name, value in requests.headers.items() if name != "Authorization"}
    return replace(requests, headers=common | added, authorizations=authorizations)


def _dynamodb_requests(operation: Operation, count: int) -> RequestSet:
    encoded = [json.dumps(body, separators=(",", ":")) for body in bodies(operation, count)]
    return RequestSet("/", headers(operation.target), encoded)


def _etcd_requests(operation: Operation, count: int) -> RequestSet:
    path, encoded = "", []
    for number, text in enumerate(values(count)):
        path, body = etcd_body(operation.name, key_name(number), text)
        encoded.append(json.dumps(body, separators=(",", ":")))
    return RequestSet(path, ETCD_HEADERS, encoded)


# etcd's native protocol. large_requests.py builds its requests.
ETCD_GRPC = "etcd-grpc"
# The request builder for each HTTP protocol. All use the same keys and values.
DIALECTS: dict[str, Callable[[Operation, int], RequestSet]] = {
    "dynamodb": _dynamodb_requests,
    "etcd": _etcd_requests,
}


class WireRequests(Sequence[bytes]):
    """A request set as complete HTTP requests. Each is assembled on access, to save memory with a million items."""

    def __init__(self, requests: RequestSet, host: str) -> None:
        self._bodies = [body.encode() for body in requests.bodies]
        lines = "".join(f"{name}: {value}\r\n" for name, value in requests.headers.items())
        start = f"POST {requests.path} HTTP/1.1\r\nHost: {host}\r\n{lines}Content-Length: "
        self._heads = {size: f"{start}{size}\r\n\r\n".encode("ascii") for size in set(map(len, self._bodies))}

    def __len__(self) -> int:
        return len(self._bodies)

    def __getitem__(self, number: Any) -> Any:
        body = self._bodies[number]
        return self._heads[len(body)] + body


def signed_wire_requests(requests: RequestSet) -> list[bytes]:
    """The result of `signed` as complete HTTP requests."""
    lines = "".join(f"{name}: {value}\r\n" for name, value in requests.headers.items())
    start = f"POST {requests.path} HTTP/1.1\r\n{lines}Authorization: "
    pairs = zip(requests.authorizations, requests.bodies, strict=True)
    return [f"{start}{header}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode("ascii") for header, body in pairs]


def wire_requests(operation: Operation, count: int, host: str, dialect: str = "dynamodb") -> WireRequests:
    """The requests for `count` items as complete HTTP requests."""
    return WireRequests(DIALECTS[dialect](operation, count), host)
