"""The built-in generator's schedule, in closed loops and at a fixed rate, and the requests that it sends."""

import base64
import json

import pytest

from benchmarks.load.requests import DIALECTS, OPERATIONS, WireRequests, etcd_body, key_name, values
from benchmarks.load.runs import IDLE, RateRun, Run

pytestmark = pytest.mark.unit

REQUESTS = [b"a", b"b", b"c"]


class Clock:
    """A clock that the test advances."""

    def __init__(self) -> None:
        self.now_s = 100.0

    def __call__(self) -> float:
        return self.now_s


class Connection:
    """Records when each request's latency starts. A lost connection takes no requests."""

    def __init__(self, run: Run) -> None:
        self.run = run
        self.start_times: list[float] = []
        self.is_finished = False
        self.lost = False

    def send_next(self) -> None:
        if self.lost:
            return
        request = self.run.next_request(self)
        if request is None:
            self.is_finished = True
            self.run.connection_finished()
        elif request is not IDLE:
            self.start_times.append(self.run.latency_start())


def started(rate: float, seconds: float, connections: int) -> tuple[Clock, RateRun, list[Connection]]:
    clock = Clock()
    run = RateRun(REQUESTS, seconds, rate, clock)
    clients = [Connection(run) for _ in range(connections)]
    run.open = connections
    run.begin()
    for client in clients:
        client.send_next()
    return clock, run, clients


def test_load_generator_cycles_through_its_requests_in_sequential_mode() -> None:
    run = Run(REQUESTS, seconds=10.0, limit=0, now=Clock(), in_order=True)
    run.begin()
    assert [run.next_request(Connection(run)) for _ in range(5)] == [b"a", b"b", b"c", b"a", b"b"]


def test_fixed_rate_run_keeps_its_rate_and_ends() -> None:
    clock, run, clients = started(rate=1000, seconds=10, connections=1)
    while run.send_due():
        clock.now_s += 0.01
        # Every response arrives at once.
        while clients[0].start_times and run._waiting:
            clients[0].send_next()
    assert 9_500 < len(clients[0].start_times) < 10_500
    assert clients[0].start_times == sorted(clients[0].start_times)


def test_latency_during_a_stall_counts_from_when_each_request_was_due() -> None:
    clock, run, (client,) = started(rate=100, seconds=1, connections=1)
    run.send_due()
    assert client.start_times == []
    # The server stalls for the whole run, so every request waits from the time at which it was due.
    clock.now_s += 2.0
    assert run.send_due()
    while not client.is_finished:
        run.record_response(run.now() - client.start_times[-1], ok=True, response=b"")
        client.send_next()
        run.send_due()
    assert 70 < len(client.start_times) < 130
    assert all(100.0 < start < 101.0 for start in client.start_times)
    assert min(run.latencies_s) > 1.0
    assert run.errors == 0


def test_requests_never_sent_because_the_connection_was_lost_count_as_errors() -> None:
    clock, run, (client,) = started(rate=100, seconds=1, connections=1)
    client.lost = True
    clock.now_s += 5.0
    assert run.send_due()
    waiting = len(run._waiting)
    assert waiting > 50
    run.finish()
    assert run.errors == waiting


def test_load_generator_with_a_request_limit_sends_each_request_once() -> None:
    run = Run(REQUESTS, seconds=float("inf"), limit=len(REQUESTS), now=Clock())
    client = Connection(run)
    assert [run.next_request(client) for _ in range(4)] == [b"c", b"b", b"a", None]


@pytest.mark.parametrize(
    ("name", "path", "other_members"),
    [
        ("put", "/v3/kv/put", {"value"}),
        ("strong", "/v3/kv/range", set()),
        ("eventual", "/v3/kv/range", {"serializable"}),
    ],
)
def test_etcd_is_benchmarked_with_the_same_keys_and_values_as_other_databases(
    name: str, path: str, other_members: set[str]
) -> None:
    requests = DIALECTS["etcd"](OPERATIONS[name], 30)
    assert (requests.path, len(requests.bodies)) == (path, 30)
    for number, text in enumerate(requests.bodies):
        body = json.loads(text)
        assert body.keys() == {"key"} | other_members
        assert base64.b64decode(body["key"]).decode() == key_name(number)
        assert body.get("serializable", True) is True
    written = [base64.b64decode(json.loads(text).get("value", "")).decode() for text in requests.bodies]
    assert written == (values(30) if name == "put" else [""] * 30)
    request = WireRequests(requests, "here")[7]
    head, _, body_bytes = request.partition(b"\r\n\r\n")
    assert head.startswith(f"POST {path} HTTP/1.1\r\nHost: here\r\n".encode())
    assert f"Content-Length: {len(body_bytes)}".encode() in head.split(b"\r\n")


def test_building_an_etcd_request_fails_for_an_unsupported_operation() -> None:
    with pytest.raises(ValueError, match="update"):
        etcd_body("update", "key")


def test_batch_workload_writes_each_item_once_and_update_workload_changes_it() -> None:
    batches = [json.loads(text) for text in DIALECTS["dynamodb"](OPERATIONS["batch"], 60).bodies]
    puts = [put["PutRequest"]["Item"]["pk"]["S"] for batch in batches for put in batch["RequestItems"]["bench"]]
    assert puts == [key_name(number) for number in range(60)]
    assert [len(batch["RequestItems"]["bench"]) for batch in batches] == [25, 25, 10]
    for number, text in enumerate(DIALECTS["dynamodb"](OPERATIONS["update"], 60).bodies):
        update = json.loads(text)
        assert update["ConditionExpression"] == "attribute_exists(pk)"
        assert update["ExpressionAttributeValues"][":value"]["S"] != values(60)[number]


def test_query20_workload_requests_a_range_of_twenty_items() -> None:
    for text in DIALECTS["dynamodb"](OPERATIONS["query20"], 10_000).bodies:
        attribute_values = json.loads(text)["ExpressionAttributeValues"]
        first, last = int(attribute_values[":first"]["N"]), int(attribute_values[":last"]["N"])
        assert (last - first, first >= 0, last < 100) == (19, True, True)


def test_generated_item_values_repeat_after_ten_thousand_items() -> None:
    assert values(10_003)[10_000:] == values(3)
