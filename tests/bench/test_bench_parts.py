"""The pure parts of the benchmarks (requests, percentiles, wrk's output), and the example program's data set."""

import csv
import json
from datetime import datetime
from pathlib import Path

import pytest
from refusals import refusal

from benchmarks.commands.throughput import heading, parse, row, transaction_lines
from benchmarks.harness.cluster import endpoint_target
from benchmarks.load.connections import content_length
from benchmarks.load.generators import Load, Measurement, read_wrk, wrk_file
from benchmarks.load.requests import (
    DIALECTS,
    ITEMS_PER_QUERY,
    OPERATIONS,
    QUERY_FILL,
    VALUE_CHARACTERS,
    bodies,
    headers,
    key_name,
    local_pairs,
    pairs,
    query_items,
    wire_requests,
)
from benchmarks.load.runs import percentile
from chaos.clients.placement import partition_of_key
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.values import canonical_item, item_size

pytestmark = pytest.mark.unit

DATA = Path(__file__).parents[2] / "examples" / "time_zones.csv"


@pytest.mark.parametrize(
    ("ordered", "fraction", "expected"),
    [
        ([], 0.99, 0.0),
        ([7.0], 0.5, 7.0),
        ([1.0, 2.0], 0.5, 1.0),
        ([float(number) for number in range(1, 101)], 0.99, 99.0),
        ([float(number) for number in range(1, 102)], 0.99, 100.0),
        ([1.0, 2.0, 3.0], 1.0, 3.0),
    ],
    ids=["no values", "one value", "lower of two", "99 of 100", "rounds up", "the largest"],
)
def test_percentile_is_the_nearest_rank(ordered: list[float], fraction: float, expected: float) -> None:
    assert percentile(ordered, fraction) == expected


@pytest.mark.parametrize(
    "head",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 42\r\nServer: x",
        b"HTTP/1.1 200 OK\r\nServer: x\r\nContent-Length:42",
        b"HTTP/1.1 200 OK\r\ncontent-length: 42\r\nX: y",
    ],
    ids=["in the middle", "last, no space", "lower case"],
)
def test_content_length_is_parsed_from_response_headers(head: bytes) -> None:
    assert content_length(head) == 42


def test_response_without_content_length_is_rejected() -> None:
    with pytest.raises(ValueError, match="without Content-Length"):
        content_length(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked")


@pytest.mark.parametrize("name", OPERATIONS)
def test_generated_http_requests_are_distinct_and_well_formed(name: str) -> None:
    operation = OPERATIONS[name]
    requests = wire_requests(operation, 2000, "example")
    expected = {"query": 20, "query20": 20, "scan": 20, "batch": 80}.get(name, 2000)
    if name.startswith("transact"):
        expected = len(pairs(2000))
        assert expected > 400
    assert len(set(requests)) == len(requests) == expected
    for request in requests:
        head, _, body = request.partition(b"\r\n\r\n")
        assert content_length(head) == len(body)
        assert f"DynamoDB_20120810.{operation.target}".encode() in head
        parsed = json.loads(body)
        assert parsed.get("ConsistentRead") == (True if name == "strong" else None)
        tables = set(parsed["RequestItems"]) if name == "batch" else {parsed.get("TableName")}
        if name.startswith("transact"):
            tables = {part["TableName"] for action in parsed["TransactItems"] for part in action.values()}
            assert len(parsed["TransactItems"]) == operation.items
        assert tables == {operation.table}
        if name == "put":
            assert len(parsed["Item"]["value"]["S"]) == VALUE_CHARACTERS


def test_each_generated_transaction_uses_distinct_keys_in_two_partitions() -> None:
    found = pairs(2000)
    assert len({number for pair in found for number in pair}) == 2 * len(found)
    for partitions in (2, 3, 6, 24, 7):
        places = [[partition_of_key(key_name(number), partitions) for number in pair] for pair in found]
        assert all(first != second for first, second in places)
    assert pairs(1) == [(0, 1)]


def test_keys_for_single_partition_transactions_almost_always_share_a_partition() -> None:
    found = local_pairs(2000)
    assert len({number for pair in found for number in pair}) == 2 * len(found) > 800
    assert sum(len({partition_of_key(key_name(number), 6) for number in pair}) > 1 for pair in found) <= 3


def measured(operation: str, connections: int, rate: int) -> Measurement:
    return Measurement(operation, connections, rate, 1.0, 3.25, 9.0, 9.0, 0, "", {})


def test_report_shows_transaction_throughput_relative_to_put_item() -> None:
    runs = [measured("put", 64, 8000), measured("transact", 1, 300), measured("transact", 64, 3000)]
    assert transaction_lines(runs) == [
        "TransactWrite 2: of the rate of PutItem 0.38 at 64 connections",
        "TransactWrite 2: p50 with a single client 3.25 ms",
    ]
    assert transaction_lines(runs[:1]) == []


@pytest.mark.parametrize(
    ("items", "keys"), [(1, 1), (199, 1), (10_000, 100)], ids=["at least one", "rounded down", "the default"]
)
def test_query_benchmark_reads_100_items_of_about_100_bytes_per_request(items: int, keys: int) -> None:
    found = query_items(items)
    queries, segments = (bodies(OPERATIONS[name], items) for name in ("query", "scan"))
    for number, query in enumerate(queries):
        items_of_key = found[number * ITEMS_PER_QUERY : (number + 1) * ITEMS_PER_QUERY]
        assert {item["pk"]["S"] for item in items_of_key} == {query["ExpressionAttributeValues"][":pk"]["S"]}
        assert [item["sk"]["N"] for item in items_of_key] == [str(position) for position in range(ITEMS_PER_QUERY)]
    assert [(segment["Segment"], segment["TotalSegments"]) for segment in segments] == [
        (number, keys) for number in range(keys)
    ]
    assert (len(queries), len(found)) == (keys, keys * ITEMS_PER_QUERY)
    assert {90 <= item_size(item) <= 110 for item in found} == {True}
    assert [body["Item"] for body in bodies(QUERY_FILL, items)] == found


def test_wrk_sends_the_same_requests_as_the_built_in_generator() -> None:
    operation = OPERATIONS["put"]
    head, _, bodies = wrk_file(DIALECTS["dynamodb"](operation, 5)).partition("\n\n")
    path, *lines = head.splitlines()
    assert path == "/"
    assert dict(line.split(": ", 1) for line in lines) == headers("PutItem")
    sent = [request.partition(b"\r\n\r\n")[2] for request in wire_requests(operation, 5, "example")]
    assert [line.encode() for line in bodies.splitlines()] == sent


LOAD = Load("127.0.0.1", 8000, OPERATIONS["strong"], connections=16, keys=100, seconds=2.0)


def test_wrk_errors_are_counted_and_excluded_from_throughput() -> None:
    output = (
        "Running 2s test\n  ...\n\n"
        '{"requests": 1000, "duration_us": 2000000, "p50_us": 1500, "p99_us": 9000, "max_us": 20000,'
        ' "status_errors": 100, "broken": 3}\n'
    )
    measured = read_wrk(output, LOAD, {"load": 5.0})
    assert (measured.operations, measured.operations_per_s, measured.errors) == (900, 450.0, 103)
    assert (measured.p50_ms, measured.p99_ms, measured.max_ms) == (1.5, 9.0, 20.0)


def test_unparsable_wrk_output_is_quoted_in_the_error_message() -> None:
    output = "unable to connect to 127.0.0.1:1 Connection refused\n"
    assert output in refusal(read_wrk, output, LOAD, {}).message


def test_result_row_aligns_with_the_heading_and_shows_unknown_cpu_as_a_dash() -> None:
    measured = Measurement("put", 256, 123456, 10.0, 1.0, 2.0, 3.0, 7, "why", {"n1": 99.6, "load": None})
    names = ["n1", "load"]
    assert len(row(measured, names)) == len(heading(names))
    assert row(measured, names).split() == ["PutItem", "256", "12,346", "1.00", "2.00", "7", "100", "-"]


@pytest.mark.parametrize("text", ["https://127.0.0.1:8000", "127.0.0.1:8000", "http://h", "http://h:x", "http://h:1/a"])
def test_invalid_endpoint_url_is_a_usage_error(text: str) -> None:
    assert "is no endpoint" in refusal(endpoint_target, text).usage_message


@pytest.mark.parametrize(
    "arguments",
    [["--connections", "0"], ["--connections", "1,,2"], ["--operations", "get"], ["--seconds", "0"]],
    ids=" ".join,
)
def test_wrong_arguments_are_refused(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as stopped:
        parse(arguments)
    assert stopped.value.code == 2
    error = capsys.readouterr().err.splitlines()[-1]
    option, value = arguments
    assert (option if option == "--seconds" else value) in error


def test_example_data_set_has_valid_items_with_unique_keys() -> None:
    schema = KeySchema(KeyAttribute("zone", "S"), KeyAttribute("from", "S"))
    with DATA.open(newline="", encoding="utf-8") as file:
        rows = list(csv.DictReader(file))
    keys = set()
    for entry in rows:
        datetime.strptime(entry["from"], "%Y-%m-%dT%H:%M:%SZ")
        assert abs(int(entry["utc_offset_s"])) <= 14 * 3600
        assert entry["daylight_saving"] in ("yes", "no")
        item = canonical_item(
            {
                "zone": {"S": entry["zone"]},
                "from": {"S": entry["from"]},
                "countries": {"SS": entry["countries"].split(" ")},
            }
        )
        keys.add(schema.item_key_of_item(item))
    assert (len(rows), len(keys)) == (4044, 4044)
    assert len({entry["zone"] for entry in rows}) == 312
