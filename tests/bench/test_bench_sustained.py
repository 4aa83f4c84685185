"""The `sustained` benchmark runs, and its generator sends the right requests to Trizone and to a gRPC server."""

import json
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from benchmarks.commands.sustained import LOAD, PHASES, SMALL_READS, Phase, main, result_lines
from benchmarks.load.generators import CpuMeter, Load, OwnGenerator
from benchmarks.load.large_requests import LargeRequests, value_of
from benchmarks.load.requests import ETCD_GRPC, OPERATIONS
from benchmarks.load.runs import Run
from local.base.signals import StopRequests


@pytest.mark.unit
def test_generated_batch_writes_contain_every_item_once():
    requests = LargeRequests(OPERATIONS["batch"], 60, 1000, "host", "dynamodb")
    puts = [
        put for request in requests for put in json.loads(request.partition(b"\r\n\r\n")[2])["RequestItems"]["bench"]
    ]
    items = {put["PutRequest"]["Item"]["pk"]["S"]: put["PutRequest"]["Item"]["value"]["S"] for put in puts}
    assert len(puts) == len(set(items.values())) == 60
    assert items["key-00000059"] == value_of(59, 1000).decode()
    assert {len(value) for value in items.values()} == {1000}


@pytest.mark.unit
def test_minimum_throughput_is_measured_over_complete_seconds():
    now = 0.0
    run = Run([b"request"], seconds=10.0, limit=0, now=lambda: now)
    run.begin()
    assert run.worst_second() is None
    for now in (0.1, 0.2, 1.1, 1.2, 1.3, 2.1):  # noqa: B007 - the clock reads it
        run.record_response(latency_s=0.01, ok=True, response=b"")
    assert run.worst_second() == 2
    now = 4.5
    assert run.worst_second() == 0


@pytest.mark.unit
def test_report_shows_throughput_relative_to_etcd_and_to_a_small_table():
    titles = [LOAD, *(title for title, _, _ in PHASES)]
    ours = dict.fromkeys(titles, Phase(3000, 7.0, 2500, 400_000_000, 2_000_000_000))
    etcd = dict.fromkeys([*titles, SMALL_READS], Phase(2000, 9.0, None, 0, 0))
    lines = result_lines({"trizone": ours | {SMALL_READS: Phase(4000, 1.0, 1, 0, 0)}, "etcd": etcd})
    assert lines[2] == "| Batch load | trizone | 3,000 | 2,500 | 7.0 | 400 | 2,000 | 1.50 |"
    assert lines[-2] == "trizone: uniform reads run at 0.75 of the 4,000/s of the small table"


@pytest.mark.integration
def test_load_generator_sends_valid_grpc_requests_and_counts_failed_ones():
    received = []

    def transact(request, context):
        received.append(request)
        if b"key-00000000" in request:
            context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "full")
        return b"done"

    methods = {"Txn": grpc.unary_unary_rpc_method_handler(transact)}
    with ThreadPoolExecutor(2) as pool, StopRequests() as stops:
        server = grpc.server(pool, [grpc.method_handlers_generic_handler("etcdserverpb.KV", methods)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        load = Load("127.0.0.1", port, OPERATIONS["batch"], 2, 500, 30, dialect=ETCD_GRPC, value_bytes=1000)
        try:
            run = OwnGenerator().fill(load, CpuMeter({}), stops)
        finally:
            server.stop(None).wait()
    assert (run.operations, run.errors) == (19, 1)
    assert sorted(received) == sorted(
        request[5:] for request in LargeRequests(load.operation, 500, 1000, "", ETCD_GRPC)
    )


@pytest.mark.rotating("benchmarks")
@pytest.mark.cluster
def test_short_sustained_benchmark_reports_every_phase(tmp_path, data_directory, capsys):
    folders = ["--folder", str(data_directory), "--cache", str(tmp_path / "cache")]
    assert main(["--systems", "trizone", "--items", "1010", "--seconds", "0.2", *folders]) == 0
    assert capsys.readouterr().out.count("| trizone |") == 1 + len(PHASES)
