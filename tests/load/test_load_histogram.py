"""HDR histograms (precision, merging, encoding and limits), and the per-second totals built from them."""

import base64
import json
import struct
import zlib
from random import Random

import pytest

from load.histogram import LATENCY_US_MAX, Latencies
from load.recorder import Recorder
from load.result import ALL
from load.totals import Totals
from testbed.histories.percentiles import percentile

pytestmark = pytest.mark.unit


def test_merged_histograms_match_the_exact_percentiles() -> None:
    random = Random(1)
    values = [random.lognormvariate(-5, 1.2) for _ in range(20_000)]
    parts = [Latencies() for _ in range(4)]
    for number, value in enumerate(values):
        parts[number % 4].record(value)
    merged = Latencies()
    for part in parts:
        merged.add(Latencies.decode(part.encode()))
    assert merged.count == len(values)
    ordered = sorted(values)
    shares = (0.5, 0.9, 0.99, 0.999)
    for share, found_ms in zip(shares, merged.percentiles_ms(shares), strict=True):
        assert found_ms == pytest.approx(percentile(ordered, share) * 1000, rel=0.002, abs=0.001)
    assert merged.max_ms == pytest.approx(ordered[-1] * 1000, rel=0.002)
    assert merged.mean_ms == pytest.approx(sum(values) / len(values) * 1000, rel=0.002)


@pytest.mark.parametrize(("count", "share"), [(60, 0.99), (600, 0.999), (6, 0.9)])
def test_percentile_of_few_operations_does_not_hide_the_slowest(count: int, share: float) -> None:
    latencies = Latencies()
    for seconds in [0.001] * (count - 1) + [1.0]:
        latencies.record(seconds)
    assert latencies.percentiles_ms([share]) == [pytest.approx(1000, rel=0.001)]


def test_out_of_range_latencies_are_clamped() -> None:
    latencies = Latencies()
    latencies.record(0.0)
    latencies.record(1e9)
    assert latencies.count == 2
    assert latencies.max_ms == pytest.approx(LATENCY_US_MAX / 1000, rel=0.002)
    assert Latencies().percentiles_ms((0.5, 0.99)) == [0.0, 0.0]


# Pairs of (latency in microseconds, count), and their encoding by hdrhistogram 0.10.8 with three significant digits.
REFERENCE_COUNTS = ((1, 1), (3, 2), (2047, 1), (2048, 70), (5001, 9000), (1_234_567, 3), (3_600_000_000, 1))
REFERENCE_TEXT = "HISTFAAAADV4nJNpmSzMwMAgygABzFCaEURcm7yEwf4DVICJkeWrPFMP40HhCz2Mi+vZfm9nZAIA844LVQ=="


def test_encoding_is_compatible_with_the_hdrhistogram_package() -> None:
    ours = Latencies()
    for value_us, count in REFERENCE_COUNTS:
        for _ in range(count):
            ours.record(value_us / 1e6 + 1e-9)
    for latencies in (ours, Latencies.decode(REFERENCE_TEXT)):
        assert latencies.count == 9078
        assert latencies.percentiles_ms((0.01, 0.5, 0.999, 1.0)) == [5.003, 5.003, 5.003, 3_600_809.983]
        assert (latencies.max_ms, latencies.mean_ms) == (3_600_809.983, 401919.82683410443 / 1000)
        payloads = [zlib.decompress(base64.b64decode(text)[8:]) for text in (latencies.encode(), REFERENCE_TEXT)]
        assert payloads[0] == payloads[1], "only the compression may differ"


def test_histogram_encoded_with_a_non_default_precision_is_decoded() -> None:
    # Its lowest value is one millisecond, and it has two significant digits.
    decoded = Latencies.decode("HISTFAAAACl4nJNpmSzMwMDAwQABTBCK+QWItJ51isH+A0SEkWkvI8t0GSYAisMGhA==")
    assert (decoded.count, decoded.max_ms) == (4, 998_768.639)
    assert decoded.percentiles_ms((0.5,)) == [49.695]


def _text_of(counters: bytes, announced: int | None = None) -> str:
    size = len(counters) if announced is None else announced
    payload = zlib.compress(struct.pack(">IIIIQQd", 0x1C849313, size, 0, 3, 1, 3_600_000_000, 1.0) + counters)
    return base64.b64encode(struct.pack(">II", 0x1C849314, len(payload)) + payload).decode()


@pytest.mark.parametrize(
    "text",
    [
        "",
        "HIST",
        "no base64!",
        "HISTFAAAABx4nJNpmSzMgADMUJoRRFyb",
        _text_of(b"\x02", announced=2),
        _text_of(b"\x80"),
        _text_of(b"\xff" * 9 + b"\x02"),
        _text_of(bytes(5 * 1024 * 1024)),
    ],
    ids=["empty", "short", "not base64", "truncated", "wrong size", "partial counter", "out of range", "too large"],
)
def test_malformed_histogram_text_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="not an HDR histogram"):
        Latencies.decode(text)


def test_operations_are_counted_in_the_second_in_which_they_complete() -> None:
    recorder = Recorder(measured_from_s=100.0)
    recorder.done("read", 99.0, 99.5)
    recorder.done("read", 99.9, 100.4)
    recorder.done("read", 100.1, 101.2)
    recorder.failed("write", 101.5, "ThrottlingException")
    recorder.done("read", 102.0, 102.1)
    totals = Totals()
    first = recorder.take(102.0)
    for event in first + recorder.take(float("inf")):
        totals.add(json.loads(json.dumps(event)))
    assert [event["second"] for event in first] == [-1, 0, 1]
    assert recorder.take(float("inf")) == []
    assert [(row.second, row.kind, row.done, row.failed) for row in totals.series() if row.kind != ALL] == [
        (-1, "read", 1, 0),
        (0, "read", 1, 0),
        (1, "read", 1, 0),
        (1, "write", 0, 1),
        (2, "read", 1, 0),
    ]
    read, write, together = totals.summary(2.0)
    assert (read.done, read.per_s) == (3, 1.0), "a response after the end counts in the total, but not in the rate"
    assert write.errors == {"ThrottlingException": 1}
    assert (together.kind, together.done, together.failed) == (ALL, 3, 1)


def test_late_sample_is_counted_after_its_histogram_was_discarded() -> None:
    totals = Totals()
    for second in [*range(40), 3]:
        recorder = Recorder(0.0)
        for position in range(4):
            recorder.done("read", second + 0.1, second + 0.2 + position / 10)
        for event in recorder.take(float("inf")):
            totals.add(event)
    assert totals.during(range(100))["read"].latencies.count < 100
    assert "read" not in totals.during(range(49, 51)), "old seconds must not be shown as the current rate"
    rows = {row.second: row.done for row in totals.series() if row.kind == "read"}
    assert rows == dict.fromkeys(range(40), 4) | {3: 8}
    assert totals.summary(40.0)[0].done == 164
    assert totals.summary(40.0)[0].per_s == 4.1
