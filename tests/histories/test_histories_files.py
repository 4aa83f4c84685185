"""History files: saving and loading, errors for damaged files, and `trizone history check`."""

import gzip
import json
import random
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from refusals import refusal

from testbed.histories import files
from testbed.histories.files import Header, HistoryError, HistoryWriter, load, save
from testbed.histories.records import Action, Call
from testbed.histories.single_copy import COUNTER, Shape, mutations, single_copy

pytestmark = pytest.mark.unit

HEADER = Header(seed=7, scenario="kill-leader", command="trizone chaos run kill-leader --seed 7", totals={"b": 100})


def sample_calls() -> list[Call]:
    register = single_copy(random.Random(1), Shape(calls=200))
    return register + single_copy(random.Random(1), Shape(actions=COUNTER), "n")


@pytest.mark.parametrize("name", ["history.jsonl", "history.jsonl.gz"])
def test_history_round_trips_through_a_file(tmp_path: Path, name: str) -> None:
    calls = sample_calls()
    save(tmp_path / name, HEADER, calls)
    loaded = load(tmp_path / name)
    assert (loaded.header, loaded.calls, loaded.is_complete) == (HEADER, calls, True)
    assert ((tmp_path / name).read_bytes()[:2] == b"\x1f\x8b") == name.endswith(".gz")


def write_and_fail(path: Path, calls: list[Call]) -> None:
    with HistoryWriter(path, HEADER) as writer:
        for call in calls:
            writer.add(call)
        assert len(path.read_bytes().splitlines()) >= files.BUFFERED_CALLS_MAX
        raise RuntimeError("the run failed")


def test_history_file_of_a_failed_run_keeps_all_calls_and_is_marked_incomplete(tmp_path: Path) -> None:
    path, calls = tmp_path / "h.jsonl", [Call(key="k", action=Action.READ, invoked_at=0, returned_at=1)] * 1500
    with pytest.raises(RuntimeError, match="the run failed"):
        write_and_fail(path, calls)
    loaded = load(path)
    assert (len(loaded.calls), loaded.is_complete) == (1500, False)


DAMAGE = [
    pytest.param(2, b'{"key":"k","action":"read"}', "is missing invoked_at", id="a field is missing"),
    pytest.param(2, b'{"key":"k","action":"jump","invoked_at":1}', "invalid value .* for action", id="unknown action"),
    pytest.param(2, b'{"key":1,"action":"read","invoked_at":1}', "invalid value 1 for key", id="wrong field type"),
    pytest.param(
        2, b'{"key":"k","action":"read","invoked_at":1,"color":2}', "unknown call field 'color'", id="an unknown field"
    ),
    pytest.param(
        2, b'{"key":"k","action":"read","invoked_at":2,"returned_at":1}', "before it", id="a return too early"
    ),
    pytest.param(2, b'{"key":"k","action":"put","invoked_at":2}', "has no value", id="put without a value"),
    pytest.param(
        2, b'{"key":"k","action":"read","invoked_at":2,"observed":"x"}', "never returned", id="open call with a result"
    ),
    pytest.param(2, b'{"key":"k","action":"re', "unexpected control character", id="a torn line"),
    pytest.param(2, b'{"key":"caf\xe9"}', "not valid UTF-8: byte 0xe9", id="not UTF-8"),
    pytest.param(2, b"[]", "not a JSON object", id="not an object"),
    pytest.param(1, b'{"some":"json"}', "not a history", id="not a history"),
    pytest.param(1, b'{"trizone_history":2}', "format 2", id="another version"),
    pytest.param(1, b'{"trizone_history":1,"totals":[]}', "header is damaged", id="a damaged header"),
    pytest.param(4, b'{"calls":9}', "counts 9 calls, but the file has 2", id="lines were lost"),
    pytest.param(3, b'{"calls":1}', "after the end", id="an end in the middle"),
]


@pytest.mark.parametrize(("line", "text", "reason"), DAMAGE)
def test_damaged_history_is_refused_with_line_and_reason(tmp_path: Path, line: int, text: bytes, reason: str) -> None:
    path = tmp_path / "h.jsonl"
    save(path, HEADER, [Call(key="k", action=Action.PUT, invoked_at=0, returned_at=1, value="a")] * 2)
    lines = path.read_bytes().splitlines()
    lines[line - 1] = text
    path.write_bytes(b"\n".join(lines) + b"\n")
    with pytest.raises(HistoryError, match=reason) as raised:
        load(path)
    expected = line + 1 if reason == "after the end" else line
    assert f"line {expected}:" in str(raised.value)


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda text: text.encode("utf-16"), id="UTF-16"),
        pytest.param(lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"), id="saved by Windows"),
        pytest.param(lambda text: text.rstrip("\n").encode(), id="no final newline"),
        pytest.param(lambda text: f"{text}\n".encode(), id="an empty line after the end"),
        pytest.param(lambda text: gzip.compress(text.encode()), id="compressed under another name"),
    ],
)
def test_history_loads_with_any_encoding_line_ending_or_compression(
    tmp_path: Path, change: Callable[[str], bytes]
) -> None:
    path, calls = tmp_path / "h.jsonl", [Call(key="é𝄞", action=Action.PUT, invoked_at=0, returned_at=1, value="a")]
    save(path, HEADER, calls)
    path.write_bytes(change(path.read_text(encoding="utf-8")))
    loaded = load(path)
    assert (loaded.header, loaded.calls, loaded.is_complete) == (HEADER, calls, True)
    unpacked = tmp_path / "unpacked.jsonl.gz"
    save(tmp_path / "plain.jsonl", HEADER, calls)
    (tmp_path / "plain.jsonl").rename(unpacked)
    assert load(unpacked) == loaded


def test_truncated_or_empty_history_file_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "h.jsonl"
    save(path, HEADER, sample_calls())
    path.write_bytes(path.read_bytes()[:-20])
    with pytest.raises(HistoryError, match=r"truncated|end marker counts"):
        load(path)
    packed = tmp_path / "h.jsonl.gz"
    save(packed, HEADER, sample_calls())
    packed.write_bytes(packed.read_bytes()[:-50])
    with pytest.raises(HistoryError, match="compressed data is damaged"):
        load(packed)
    packed.write_bytes(gzip.compress(b""))
    with pytest.raises(HistoryError, match="empty"):
        load(packed)


def test_check_command_reports_the_verdict_of_a_saved_history(tmp_path: Path) -> None:
    path = tmp_path / "h.jsonl.gz"
    calls = sample_calls()
    save(path, HEADER, calls)
    result = run_trizone("history", "check", path)
    assert (result.code, "holds  linearizability" in result.out, "seed 7" in result.out) == (0, True, True)
    save(path, HEADER, next(iter(mutations(random.Random(1), calls[:200]).values())))
    result = run_trizone("history", "check", path, "--json")
    document = json.loads(result.out)
    assert (result.code, document["verdict"], document["seed"]) == (1, "violated", 7)
    assert document["checkers"][0]["details"]
    save(path, HEADER, [])
    assert run_trizone("history", "check", path).code == 2


def test_check_command_refuses_an_invalid_or_missing_file(tmp_path: Path) -> None:
    (tmp_path / "x.jsonl").write_text("nonsense\n")
    for name in ("x.jsonl", "absent.jsonl"):
        assert name in refusal(run_trizone, "history", "check", tmp_path / name).usage_message


@pytest.mark.slow
def test_history_of_100_000_calls_can_be_saved_and_loaded(tmp_path: Path) -> None:
    calls = sample_calls()
    began = time.perf_counter()
    save(tmp_path / "h.jsonl", HEADER, calls * (100_000 // len(calls)))
    assert len(load(tmp_path / "h.jsonl").calls) > 99_000
    print(f"{time.perf_counter() - began:.2f} s")
