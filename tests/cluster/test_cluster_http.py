"""The HTTP protocol as a client library sees it: headers, checksums, oversized bodies and malformed input."""

import json
import os
import random
import re
import secrets
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from zlib import crc32

import boto3
import psutil
import pytest

from server.features import OPERATIONS
from testbed.harness.cluster import LocalCluster
from testbed.harness.http import ConnectionLost, HttpConnection, request_bytes

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

BODY_BYTES_MAX = 16 * 1024 * 1024
KEY = {"pk": {"S": "a"}}
FUZZED = {"DeleteItem", "DescribeTable", "GetItem", "ListTables", "PutItem", "UpdateItem"}


@pytest.fixture
def http(shared_cluster: LocalCluster) -> Iterator[HttpConnection]:
    with shared_cluster.http() as connection:
        yield connection


@pytest.fixture(scope="module")
def table(new_table: Callable[..., str]) -> str:
    return new_table()


def test_every_response_has_a_unique_request_id_and_a_checksum(http: HttpConnection, table: str) -> None:
    responses = [
        http.call("PutItem", {"TableName": table, "Item": KEY}),
        http.call("GetItem", {"TableName": table, "Key": KEY, "ConsistentRead": True}),
        http.call("GetItem", {"TableName": "no-such-table", "Key": KEY}),
        http.call("Nonsense", {}),
        http.call("PutItem", b"not json"),
    ]
    for response in responses:
        assert int(response.headers["x-amz-crc32"]) == crc32(response.body), response
        assert re.fullmatch(r"[A-Z0-9]{52}", response.headers["x-amzn-requestid"])
        assert response.headers["content-type"] == "application/x-amz-json-1.0"
    assert len({response.headers["x-amzn-requestid"] for response in responses}) == len(responses)


def test_traced_request_reports_the_node_that_served_it(
    shared_cluster: LocalCluster, http: HttpConnection, table: str
) -> None:
    zones = {node.id: node.az for node in shared_cluster.settings.nodes}
    item = {"TableName": table, "Key": KEY}
    query = {
        "TableName": table,
        "KeyConditionExpression": "pk = :pk",
        "ExpressionAttributeValues": {":pk": {"S": "a"}},
    }
    leaders = {}
    for operation, request in {
        "PutItem": {"TableName": table, "Item": KEY},
        "UpdateItem": item,
        "GetItem": item | {"ConsistentRead": True},
        "Query": query | {"ConsistentRead": True},
        "DeleteItem": item,
    }.items():
        served_by = http.call(operation, request, headers="X-Trizone-Trace: 1\r\n").headers["x-trizone-served-by"]
        node, az = served_by.split(";")
        assert zones[node] == az
        leaders[operation] = node
    assert len(set(leaders.values())) == 1, "all operations on a key go to the same leader"
    # An eventual read is served in the router's own AZ.
    assert http.call("GetItem", item, headers="x-trizone-trace: 1\r\n").headers["x-trizone-served-by"] == "n1;az-a"
    condition = item | {"ConditionExpression": "attribute_exists(nothing)"}
    failed = http.call("DeleteItem", condition, headers="x-trizone-trace: 1\r\n")
    leader = leaders["GetItem"]
    assert (failed.status, failed.headers["x-trizone-served-by"]) == (400, f"{leader};{zones[leader]}")
    assert int(failed.headers["x-amz-crc32"]) == crc32(failed.body)
    for untraced in (
        http.call("GetItem", item),
        http.call("GetItem", item, headers="x-trizone-trace: 0\r\n"),
        http.call("ListTables", {}, headers="x-trizone-trace: 1\r\n"),
        http.call("GetItem", b"not json", headers="x-trizone-trace: 1\r\n"),
    ):
        assert "x-trizone-served-by" not in untraced.headers


def test_error_type_includes_its_namespace(http: HttpConnection) -> None:
    missing = http.call("GetItem", {"TableName": "no-such-table", "Key": KEY})
    assert missing.json["__type"] == "com.amazonaws.dynamodb.v20120810#ResourceNotFoundException"
    unreadable = http.call("PutItem", b"not json")
    assert (unreadable.status, unreadable.error[0]) == (400, "SerializationException")


def test_every_dynamodb_operation_known_to_boto3_has_a_handler() -> None:
    client = boto3.client("dynamodb", region_name="us-east-1", aws_access_key_id="local", aws_secret_access_key="local")
    assert set(client.meta.service_model.operation_names) <= OPERATIONS.runs.keys()


@pytest.mark.parametrize("target", ["DynamoDB_20120810.Nonsense", "Other_20120810.GetItem", "x.", "x" * 4000 + "."])
def test_invalid_target_header_is_an_unknown_operation(http: HttpConnection, target: str) -> None:
    response = http.call(target, {})
    assert (response.status, response.error[0]) == (400, "UnknownOperationException")


def test_get_on_the_root_path_reports_healthy(http: HttpConnection) -> None:
    http.send(b"GET / HTTP/1.1\r\nHost: trizone\r\n\r\n")
    response = http.read_answer()
    assert response.status == 200
    assert response.body.startswith(b"healthy: ")


def test_pipelined_requests_get_their_responses_in_order(http: HttpConnection, table: str) -> None:
    items = [{"pk": {"S": f"pipelined-{number}"}, "v": {"N": str(number)}} for number in range(40)]
    puts = [request_bytes("PutItem", json.dumps({"TableName": table, "Item": item}).encode()) for item in items]
    gets = [
        request_bytes(
            "GetItem",
            json.dumps({"TableName": table, "Key": {"pk": item["pk"]}, "ConsistentRead": True}).encode(),
        )
        for item in items
    ]
    http.send(b"".join(puts))
    assert [http.read_answer().status for _ in puts] == [200] * len(puts)
    http.send(b"".join(gets))
    assert [http.read_answer().json["Item"] for _ in gets] == items


# --- a body over the limit ------------------------------------------------------------------------------------------


def test_oversized_content_length_is_refused_before_the_body_is_sent(http: HttpConnection) -> None:
    head = request_bytes("PutItem", b"").replace(b"Content-Length: 0", b"Content-Length: %d" % (BODY_BYTES_MAX + 1))
    http.send(head + b"{")
    assert http.read_answer().status == 413


def test_oversized_chunked_body_is_refused_while_it_is_read(shared_cluster: LocalCluster) -> None:
    head = request_bytes("PutItem", b"").replace(b"Content-Length: 0", b"Transfer-Encoding: chunked")
    chunk = b"100000\r\n" + b"x" * 0x100000 + b"\r\n"
    router = psutil.Process(shared_cluster.pid("r1"))
    before = router.memory_info().rss
    with shared_cluster.http() as http:
        http.send(head)
        # The last chunk never comes, so only a server that counts while it reads can respond.
        for _ in range(BODY_BYTES_MAX // 0x100000 + 1):
            http.send(chunk)
        response = http.read_answer()
    assert response.status == 413
    assert router.memory_info().rss - before < 4 * BODY_BYTES_MAX


def test_body_at_the_size_limit_is_read_and_validated(http: HttpConnection) -> None:
    response = http.call("PutItem", b"{" + b" " * (BODY_BYTES_MAX - 2) + b"}")
    assert (response.status, response.error[0]) == (400, "ValidationException")


def test_truncated_requests_do_not_affect_other_connections(shared_cluster: LocalCluster, table: str) -> None:
    complete = request_bytes("PutItem", json.dumps({"TableName": table, "Item": KEY}).encode())
    for end in range(1, len(complete), 7):
        with shared_cluster.http() as truncated:
            truncated.send(complete[:end])
    with shared_cluster.http() as http:
        assert http.call("GetItem", {"TableName": table, "Key": KEY}).status == 200


# --- random input ---------------------------------------------------------------------------------------------------


class Fuzz:
    """Generates requests with arbitrary names, keys, values and bytes."""

    def __init__(self, seed: int, table: str) -> None:
        self._random = random.Random(seed)
        self._table = table

    def text(self) -> str:
        alphabet = self._random.choice(
            ["abc", "\x00\x01\x1f\x7f", "é𝄞\u2028\ufeff\U0010ffff", '{}[]",:#.()= ', "0123456789.eE+-", "\ud800\udfff"]
        )
        length = self._random.choice(
            [0, 1, 2, 3, 30, 255, 256, 1025, 2049, 70_000 if self._random.random() < 0.05 else 5]
        )
        return "".join(self._random.choice(alphabet) for _ in range(length))

    def value(self, depth: int = 0) -> Any:
        kinds: list[Callable[[], Any]] = [
            lambda: {"S": self.text()},
            lambda: {"N": self.text()},
            lambda: {"N": str(self._random.randint(-(10**40), 10**40))},
            lambda: {"B": self.text()},
            lambda: {"B": secrets.token_hex(8)},
            lambda: {self._random.choice(["SS", "NS", "BS"]): [self.text() for _ in range(self._random.randrange(4))]},
            lambda: {"BOOL": self._random.choice([True, False, None, "true", 1])},
            lambda: {"NULL": self._random.choice([True, False, None])},
            lambda: self.junk(),
        ]
        if depth < 40:
            kinds += [
                lambda: {"L": [self.value(depth + 1) for _ in range(self._random.randrange(3))]},
                lambda: {"M": {self.text(): self.value(depth + 1) for _ in range(self._random.randrange(3))}},
            ] * 2
        return self._random.choice(kinds)()

    def junk(self) -> Any:
        return self._random.choice([None, True, 0, -1, 1e300, 2**70, "", self.text(), [], {}, [[]], {"S": None}])

    def attributes(self) -> Any:
        item = {self.text(): self.value() for _ in range(self._random.randrange(4))}
        if self._random.random() < 0.7:
            item["pk"] = {"S": self.text()} if self._random.random() < 0.8 else self.value()
        return item

    def expression(self) -> str:
        words = [
            *("SET", "REMOVE", "ADD", "DELETE", "AND", "OR", "NOT", "BETWEEN", "IN"),
            *("(", ")", ",", "=", "<>", "+", "-"),
            *("a", "b[0]", "#n", ":v", ".", "[", "]", "size(a)", "if_not_exists(a, :v)", "list_append(a, :v)"),
            *("attribute_exists(a)", "pk", self.text()),
        ]
        return " ".join(self._random.choice(words) for _ in range(self._random.randrange(12)))

    def request(self) -> tuple[str, bytes]:
        name = self._random.choice(sorted(FUZZED) + ["PutItem", "UpdateItem"] * 2)
        table = self._table if self._random.random() < 0.8 else self._random.choice([self.text(), self.junk()])
        request: dict[str, Any] = {"TableName": table}
        if name == "ListTables":
            request |= {"Limit": self.junk(), "ExclusiveStartTableName": self.text()}
        else:
            request["Item" if name == "PutItem" else "Key"] = (
                self.attributes() if self._random.random() < 0.95 else self.junk()
            )
        if self._random.random() < 0.4 and name != "ListTables":
            parameter = {"UpdateItem": "UpdateExpression", "GetItem": "ProjectionExpression"}.get(
                name, "ConditionExpression"
            )
            request[parameter] = self.expression()
            request["ExpressionAttributeNames"] = {"#n": self.text()}
            request["ExpressionAttributeValues"] = {":v": self.value()}
        if self._random.random() < 0.1:
            request[self.text() or "x"] = self.junk()
        encoded = json.dumps(request, ensure_ascii=self._random.random() < 0.5).encode("utf-8", "surrogatepass")
        if self._random.random() < 0.1:
            position = self._random.randrange(len(encoded))
            encoded = encoded[:position] + self._random.randbytes(3) + encoded[position + 1 :]
        return name, encoded


@pytest.mark.slow
def test_fuzzed_requests_never_cause_a_server_error(shared_cluster: LocalCluster, table: str) -> None:
    seed = int(os.environ.get("TRIZONE_SEED") or 1)
    print(f"TRIZONE_SEED={seed}")
    pids = [shared_cluster.pid(name) for name in ("n1", "n2", "n3", "r1", "r2")]

    statuses: Counter[int] = Counter()

    def send_requests(number: int) -> list[str]:
        fuzz, unexpected = Fuzz(seed + number, table), []
        with shared_cluster.http(router=number % 2) as http:
            for _ in range(400):
                name, body = fuzz.request()
                try:
                    response = http.call(name, body)
                except ConnectionLost as lost:
                    unexpected.append(f"{name} {body[:500]!r}: {lost}")
                    continue
                statuses[response.status] += 1
                if not (response.status == 200 or 400 <= response.status < 500):
                    unexpected.append(f"{name} {body[:500]!r}: {response}")
        return unexpected

    with ThreadPoolExecutor(4) as pool:
        unexpected = [line for lines in pool.map(send_requests, range(4)) for line in lines]
    assert not unexpected, f"TRIZONE_SEED={seed}\n" + "\n".join(unexpected[:10])
    # A mix of accepted and refused requests shows that the generated ones are close to valid.
    assert min(statuses[200], statuses[400]) > 100, statuses
    assert pids == [shared_cluster.pid(name) for name in ("n1", "n2", "n3", "r1", "r2")]
    for name in ("r1", "r2"):
        assert '"operation_failed"' not in shared_cluster.log_text(name)
    assert shared_cluster.wait_whole().healthy


def test_router_keeps_serving_after_malformed_http(shared_cluster: LocalCluster, table: str) -> None:
    seed = int(os.environ.get("TRIZONE_SEED") or 1)
    print(f"TRIZONE_SEED={seed}")
    rng = random.Random(seed)
    complete = request_bytes("PutItem", json.dumps({"TableName": table, "Item": KEY}).encode())
    for _ in range(150):
        data = bytearray(rng.choice([complete, rng.randbytes(300)]))
        for _ in range(rng.randrange(1, 20)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        with shared_cluster.http() as http:
            # The server may rightly wait for the rest of the request, so no response is read.
            http.send(bytes(data) + b"\r\n\r\n")
    with shared_cluster.http() as http:
        assert http.call("GetItem", {"TableName": table, "Key": KEY}).status == 200
    assert '"http_callback_failed"' not in shared_cluster.log_text("r1")
