"""The `paired` benchmark: its ratios, its signed requests, its settings and an invalid base."""

import pytest

from access.signing import Credentials, sign
from benchmarks.commands.paired import changed_config, main, summary, throttled_at
from benchmarks.harness.cluster import CONFIG
from benchmarks.load.generators import Measurement
from benchmarks.load.requests import DIALECTS, OPERATIONS, signed, signed_wire_requests
from local.settings.config_file import read_settings

pytestmark = pytest.mark.integration


def run(rate: int) -> Measurement:
    return Measurement("put", 64, rate, 1.0, 1000 / rate, 0.0, 0.0, 0, "", {"n1": 50.0, "load": 9.0, "others": 9.0})


def test_speedup_is_computed_per_pair_of_runs_and_not_from_overall_medians() -> None:
    assert summary([run(100), run(1000), run(200)], [run(200), run(2000), run(200)]) == [
        "put x64: rate 2.00 (quartiles 1.50 to 2.00), p50 0.50, CPU 0.50",
        "    base      200/s  p50 5.00 ms  CPU us: n1 2500 (generator 450)",
        "     new      200/s  p50 5.00 ms  CPU us: n1 2500 (generator 450)",
    ]


def test_each_prepared_request_has_the_signature_of_its_own_body() -> None:
    key, now_ms = Credentials("KEY", "secret"), 1_800_000_000_000
    for request in signed_wire_requests(signed(DIALECTS["dynamodb"](OPERATIONS["put"], 3), key, "host", now_ms)):
        head, _, body = request.partition(b"\r\n\r\n")
        sent = dict(line.split(": ") for line in head.decode().split("\r\n")[1:])
        covered = {name: sent[name] for name in ("Host", "Content-Type", "X-Amz-Target")}
        expected = sign(key, "POST", "/", covered, body, region="us-east-1", service="dynamodb", now_ms=now_ms)
        assert expected.items() <= sent.items()


def test_throttling_benchmark_changes_only_the_capacity_settings() -> None:
    plain = read_settings(CONFIG)
    with changed_config(CONFIG, "capacity", throttled_at(50_000)) as config:
        throttled = read_settings(config)
    assert (throttled.capacity.throttling, throttled.capacity.on_demand_write_units) == (True, 50_000)
    assert throttled.model_copy(update={"capacity": plain.capacity}) == plain


def test_unknown_base_commit_is_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["no-such-commit"]) == 2
    assert "neither a commit nor a clone" in capsys.readouterr().err
