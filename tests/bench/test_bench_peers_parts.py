"""The pure parts of the `peers` benchmark: medians and ratios, invalid results, goals and pinned packages."""

import json
import re
from pathlib import Path

import pytest
from refusals import refusal

from benchmarks.commands.peers import OTHERS, parse
from benchmarks.harness.cluster import Target
from benchmarks.harness.steady_state import overwrite
from benchmarks.load.etcd_messages import message
from benchmarks.load.generators import CpuMeter, Load, Measurement, read_wrk
from benchmarks.load.h2load import read_h2load
from benchmarks.load.requests import OPERATIONS
from benchmarks.peers.goals import GOALS, GROUPS, against_etcd, report, unmeasured, verdict
from benchmarks.peers.install import MOTO_REQUIREMENTS, PACKAGE, PACKAGE_LOCK, Cache
from benchmarks.peers.peer import Peer
from benchmarks.peers.results import Sample, find, line, lines, ratio, ratios, summary, table
from local.base.errors import CommandError
from local.base.signals import StopRequests

pytestmark = pytest.mark.unit


def sample(peer: str, operation: str, rate: float, *, number: int = 1, errors: int = 0, p50_ms: float = 1.0) -> Sample:
    cpu = {"a": 30.0, "b": 40.0, "c": None, "load": 9.0, "others": 5.0}
    measured = Measurement(
        operation, 64, int(rate * 2), 2.0, p50_ms, 2 * p50_ms, 9.0, errors, "why" if errors else "", cpu
    )
    return Sample(peer, number, measured, 1_000_000 * number)


def test_result_row_has_the_medians_of_all_rounds_and_the_total_cpu_usage() -> None:
    found = line([sample("etcd", "put", rate, number=n, p50_ms=n) for n, rate in ((1, 300), (2, 100), (3, 200))])
    assert (found.operations_per_s, found.slowest_per_s, found.fastest_per_s) == (200, 100, 300)
    assert (found.p50_ms, found.p99_ms, found.rounds) == (2.0, 4.0, 3)
    assert (found.cpu_percent, found.others_percent, found.memory_bytes) == (70.0, 5.0, 2_000_000)


def test_databases_are_compared_by_median_throughput_per_operation() -> None:
    samples = [sample("trizone", "put", rate) for rate in (900, 1000, 5000)]
    samples += [sample("etcd", "put", rate) for rate in (400, 100, 9000)] + [sample("etcd", "strong", 10)]
    found = lines(samples)
    assert ratio(found, "put", "etcd") == 2.5
    assert ratio(found, "strong", "etcd") is None
    assert ratios(found) == {"etcd": {"put": 2.5, "strong": None}}
    assert [(result.operation, result.peer) for result in found] == [
        ("put", "trizone"),
        ("put", "etcd"),
        ("strong", "etcd"),
    ]


@pytest.mark.parametrize(("errors", "expected"), [(0, 0.5), (5, 0.5), (2000, None)])
def test_throughput_ratio_is_omitted_if_either_database_had_too_many_errors(
    errors: int, expected: float | None
) -> None:
    found = lines([sample("trizone", "put", 1000), sample("moto", "put", 2000, errors=errors)])
    assert ratio(found, "put", "moto") == expected
    ours_fail = lines([sample("trizone", "put", 1000, errors=errors), sample("moto", "put", 2000)])
    assert ratio(ours_fail, "put", "moto") == (expected if errors < 2000 else None)


def test_speed_ratio_is_omitted_for_a_database_that_never_responded() -> None:
    found = lines([sample("trizone", "put", 1000), sample("moto", "put", 0)])
    assert ratio(found, "put", "moto") is None


def test_results_table_lists_each_database_or_why_it_was_not_measured() -> None:
    found = lines([sample("trizone", "put", 12345), sample("etcd", "put", 5000, errors=9000)])
    text = table(found, {"trizone": "Trizone", "etcd": "etcd", "moto": "moto"}, {"moto": "could not be installed: no"})
    assert len({len(row) for row in text[:3]}) == 1
    assert text[1].split() == ["PutItem", "Trizone", "12,345", "12,345", "12,345", "1.00", "2.00", "70", "1", "5", "0"]
    assert text[2].split()[-2:] == ["9000", "-"]
    assert text[3] == "moto: could not be installed: no"


def test_the_columns_line_up_for_every_operation() -> None:
    text = table(lines([sample("trizone", name, 10) for name in OPERATIONS]), {"trizone": "Trizone"}, {})
    assert len({row.index(" Trizone") for row in text[1:]}) == 1


def test_error_responses_of_etcd_are_excluded_from_its_throughput() -> None:
    output = (
        '{"requests": 500, "duration_us": 1000000, "p50_us": 900, "p99_us": 1900, "max_us": 2000,'
        ' "status_errors": 500, "broken": 0}'
    )
    measured = read_wrk(output, Load("h", 1, OPERATIONS["put"], 64, 10, 1.0, dialect="etcd"), {})
    found = lines([sample("trizone", "put", 10), Sample("etcd", 1, measured, 0)])
    assert (measured.operations, ratio(found, "put", "etcd")) == (0, None)


def test_comparison_summary_is_omitted_if_a_measurement_is_missing() -> None:
    ours = [sample("trizone", name, rate) for name, rate in (("put", 5000), ("strong", 12000), ("eventual", 15000))]
    theirs = [sample("etcd", name, rate) for name, rate in (("put", 4950), ("strong", 10900), ("eventual", 10000))]
    assert summary(lines(ours + theirs), "etcd") == [
        "PutItem, strong GetItem, eventual GetItem: 5,000, 12,000 and 15,000 a second",
        "the same, beside etcd: 1.0, 1.1 and 1.5 times as many",
    ]
    assert summary(lines(ours + theirs[:2]), "etcd") == []


H2LOAD = """\
finished in 2.00s, 500.00 req/s, 40.00KB/s
requests: 1000 total, 1064 started, 1000 done, 1000 succeeded, 0 failed, 0 errored, 0 timeout
status codes: 1000 2xx, 0 3xx, 0 4xx, 0 5xx
traffic: 150.00KB (150000) total, 20.00KB (20000) headers (space savings 90.00%), 126.95KB (130000) data
"""


def test_etcd_requests_are_encoded_as_grpc_messages() -> None:
    one_item, two_items = [(b"k", b"v")], [(b"k", b"v"), (b"l", b"v")]
    assert message("put", one_item) == b"\0\0\0\0\6\x0a\1k\x12\1v"
    assert message("put", [(b"k", b"v" * 300)]) == b"\0\0\0\1\x32\x0a\1k\x12\xac\2" + b"v" * 300
    assert message("strong", one_item) == b"\0\0\0\0\3\x0a\1k"
    assert message("eventual", one_item) == b"\0\0\0\0\5\x0a\1k\x38\1"
    put = b"\x12\x08\x12\6\x0a\1%b\x12\1v"
    assert message("transact", two_items) == b"\0\0\0\0\x14" + put % b"k" + put % b"l"
    read = b"\x12\5\x0a\3\x0a\1%b"
    assert message("transact-get", two_items) == b"\0\0\0\0\x0e" + read % b"k" + read % b"l"
    with pytest.raises(ValueError, match="update"):
        message("update", one_item)


def test_h2load_result_is_rejected_if_some_responses_are_empty() -> None:
    log = "".join(f"1700000000000000\t200\t{number * 1000}\n" for number in range(1, 101))
    load = Load("h", 1, OPERATIONS["strong"], 64, 10, 2.0)
    found = read_h2load(H2LOAD, log, load, {})
    assert (found.operations_per_s, found.p50_ms, found.p99_ms, found.errors) == (500, 51, 100, 0)
    # A gRPC error has the HTTP status 200, and no content.
    too_little_data = H2LOAD.replace("(130000) data", "(90000) data")
    assert "some were errors" in refusal(read_h2load, too_little_data, log, load, {}).message
    assert "gave no result" in refusal(read_h2load, "Could not connect", "", load, {}).message


@pytest.mark.parametrize(
    ("name", "figure", "expected"),
    [
        ("etcd-put", 2.0, True),
        ("etcd-put", 1.99, False),
        ("tail-put", 0.99, True),
        ("tail-put", 1.01, False),
        ("batch", 40_000.0, True),
        ("million-put", 1.2, False),
        ("idle-cpu", None, None),
    ],
)
def test_performance_goal_is_reached_only_if_the_measurement_meets_its_threshold(
    name: str, figure: float | None, expected: bool | None
) -> None:
    assert verdict(name, figure).reached is expected


def test_performance_goal_counts_as_not_measured_if_the_benchmark_had_errors() -> None:
    found = verdict("batch", 99_999.0, "fast", errors=3)
    assert (found.reached, found.status, found.detail) == (None, "not measured", "3 errors; fast")


def test_comparison_with_etcd_is_skipped_if_a_measurement_is_invalid() -> None:
    found = lines(
        [sample("trizone", name, 3000) for name in ("put", "strong", "eventual")]
        + [sample("etcd", "put", 1000), sample("etcd", "strong", 2500), sample("etcd", "eventual", 9000, errors=9000)]
    )
    assert [result.reached for result in against_etcd(found, "")] == [True, False, None, None, None]
    ours = lines([sample("trizone", "put", 3000)])
    missing = against_etcd(ours, "could not be installed")
    assert {(result.reached, result.detail) for result in missing} == {(None, "could not be installed")}


def test_report_lists_each_performance_goal_once() -> None:
    verdicts = [result for group in GROUPS for result in unmeasured(group, "the machine is gone")]
    assert [result.goal.name for result in verdicts] == list(GOALS)
    text = report([verdict("batch", 41_234.0, "x"), verdict("lone-put", 2.25), *verdicts])
    assert " ".join(text[0].split()) == "reached BatchWriteItem of 25 items at least 40,000 items/s 41,234 x"
    assert text[1].split()[-1] == "2.25"
    assert all(row.endswith("the machine is gone") for row in text[2:])
    assert json.dumps([result.to_json() for result in verdicts])


@pytest.mark.parametrize(
    "arguments",
    [
        ["--peers", "redis"],
        ["--goals", "fast"],
        ["--rounds", "0"],
        ["--seconds", "0"],
        ["--connections", "x"],
        ["--overwrites", "-1"],
    ],
    ids=" ".join,
)
def test_invalid_arguments_of_the_peers_benchmark_are_refused(arguments: list[str]) -> None:
    with pytest.raises(SystemExit) as stopped:
        parse(arguments)
    assert stopped.value.code == 2


def test_all_benchmarks_run_on_all_databases_by_default() -> None:
    assert (parse([]).peers, parse([]).goals) == (OTHERS, list(GROUPS))
    options = parse(["--peers", "none", "--goals", "lone,idle"])
    assert (options.peers, options.goals) == ([], ["lone", "idle"])


def test_peer_packages_are_pinned() -> None:
    wanted = json.loads(PACKAGE.read_text())
    lock = json.loads(PACKAGE_LOCK.read_text())["packages"]
    assert lock[""]["dependencies"] == wanted["dependencies"]
    assert all(re.fullmatch(r"[\d.]+", version) for version in wanted["dependencies"].values())
    packages = {name: package for name, package in lock.items() if name}
    assert all(package["integrity"].startswith("sha512-") for package in packages.values())
    # The lock file must not name a registry, so that the machine's own is used.
    assert not any("resolved" in package for package in packages.values())
    pins = [text for text in MOTO_REQUIREMENTS.read_text().splitlines() if not text.startswith("#")]
    assert all(re.fullmatch(r"[\w.-]+==[\w.]+", pin) for pin in pins)
    assert sum(pin.startswith("moto==") for pin in pins) == 1


class MemoryPeer(Peer):
    """A peer in memory that may lose writes, or whose first eventually consistent reads may be stale."""

    name, title, durability = "memory", "memory", "nothing"

    def __init__(self, stops: StopRequests, *, loses_writes: bool = False, stale_reads: int = 0) -> None:
        super().__init__(stops, lambda _: None)
        self.loses_writes = loses_writes
        self.stale_reads = stale_reads
        self.stored: dict[str, str] = {}

    def install(self, cache: Cache) -> None: ...

    def start(self, folder: Path) -> None: ...

    def stop(self) -> None: ...

    def target(self) -> None: ...  # type: ignore[override]

    def load(self, count: int) -> None: ...

    def put_one(self, key: str, value: str) -> None:
        if not self.loses_writes:
            self.stored[key] = value

    def read_one(self, key: str, *, strong: bool) -> str | None:
        if not strong and self.stale_reads:
            self.stale_reads -= 1
            return None
        return self.stored.get(key)


def test_benchmark_detects_a_database_that_loses_an_acknowledged_write() -> None:
    with StopRequests() as stops:
        MemoryPeer(stops).verify()
        MemoryPeer(stops, stale_reads=2).verify()
        with pytest.raises(CommandError, match=r"acknowledged .* a strong read gave None"):
            MemoryPeer(stops, loses_writes=True).verify()


class ScriptedGenerator:
    """Acknowledges the same number of operations in each run."""

    name = "scripted"

    def __init__(self, *, operations: int, errors: int = 0) -> None:
        self.measured = Measurement("put", 64, operations, 1.0, 1.0, 1.0, 1.0, errors, "refused" if errors else "", {})
        self.operations_sent: list[str] = []

    def run(self, load: Load, meter: CpuMeter, stops: StopRequests) -> Measurement:
        self.operations_sent.append(load.operation.name)
        return self.measured


@pytest.mark.parametrize(("puts", "runs"), [(0, 0), (400, 1), (1000, 3)])
def test_benchmark_overwrites_items_until_the_target_put_count_is_reached(puts: int, runs: int) -> None:
    generator = ScriptedGenerator(operations=400)
    with StopRequests() as stops:
        overwrite(Target("unused", 0, {}, {}), generator, stops, puts=puts, items=10)
    assert generator.operations_sent == ["put"] * runs


@pytest.mark.parametrize(("operations", "errors", "reason"), [(0, 0, "no response"), (400, 1, "refused")])
def test_overwrite_benchmark_fails_when_puts_fail_or_stall(operations: int, errors: int, reason: str) -> None:
    generator = ScriptedGenerator(operations=operations, errors=errors)
    with StopRequests() as stops, pytest.raises(CommandError, match=f"0 of 1,000 puts: {reason}"):
        overwrite(Target("unused", 0, {}, {}), generator, stops, puts=1000, items=10)


def test_result_lookup_returns_none_for_an_unmeasured_operation() -> None:
    assert find([], "put", "etcd") is None
