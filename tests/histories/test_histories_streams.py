"""The stream checkers detect lost, duplicated, reordered and invented records, also in saved files."""

import gzip
import itertools
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from cli.history import history
from testbed.histories.records import Outcome
from testbed.histories.stream_records import VIEWS, Change, change_of, item_text
from testbed.histories.streams import Write, check_chains, check_ends, check_writes

pytestmark = pytest.mark.unit

Json = dict[str, Any]
KEY = {"k": {"S": '[red]{"\x1b:smile:'}}
VERSIONS = (None, "a", "b", "c", None, "d", "e")
POSITIONS = range(len(VERSIONS) - 1)


def item(value: str) -> Json:
    return {**KEY, "v": {"S": value}}


def text(value: str | None) -> str | None:
    return value and item_text(item(value))


def records(versions: tuple[str | None, ...] = VERSIONS, view: str = VIEWS[0]) -> list[Json]:
    result = []
    # Start at 8, so that comparing sequence numbers as strings would give the wrong order.
    for number, (old, new) in enumerate(itertools.pairwise(versions), 8):
        body: Json = {"Keys": KEY, "SequenceNumber": str(number), "StreamViewType": view}
        body |= {"OldImage": item(old)} if old and "OLD" in view else {}
        body |= {"NewImage": item(new)} if new and "NEW" in view else {}
        result.append({"eventName": "MODIFY" if old and new else "INSERT" if new else "REMOVE", "dynamodb": body})
    return result


def changes(versions: tuple[str | None, ...] = VERSIONS, view: str = VIEWS[0]) -> list[Change]:
    return [change_of(record) for record in records(versions, view)]


def write(value: str | None, at: float, outcome: Outcome = Outcome.OK, replaced: str | None = None) -> Write:
    call = Write(key=item_text(KEY), image=text(value), invoked_at=at, outcome=outcome, replaced=text(replaced))
    if outcome is Outcome.OK:
        call.returned_at = at + 0.5
    return call


WRITES = [write(new, at, replaced=old) for at, (old, new) in enumerate(itertools.pairwise(VERSIONS))]


@pytest.mark.parametrize("view", VIEWS)
def test_checker_detects_a_lost_record_in_every_stream_view_type(view: str) -> None:
    intact = changes(view=view)
    assert not check_chains(intact, began_empty=True) + check_writes(intact, WRITES)
    assert not check_ends(intact, {item_text(KEY): text("e"), "another": None})
    for position in POSITIONS:
        assert check_writes(intact[:position] + intact[position + 1 :], WRITES)


def test_checker_detects_a_lost_record_by_comparing_old_and_new_images() -> None:
    intact = changes()
    for position in POSITIONS[1:-1]:
        [problem] = check_chains(intact[:position] + intact[position + 1 :])
        assert "the chain is broken" in problem
    assert not check_chains(intact[1:-1])
    assert check_chains(intact[1:], began_empty=True)
    for position in POSITIONS:
        assert check_ends(intact[:position], {item_text(KEY): text("e")})


def test_duplicated_and_reordered_records_are_detected() -> None:
    for first, second in itertools.combinations(POSITIONS, 2):
        stream = changes()
        assert "is a duplicate" in check_chains([*stream[:second], stream[first], *stream[second:]])[0]
        stream[first], stream[second] = stream[second], stream[first]
        assert "out of order" in check_chains(stream)[0]


def test_checker_reports_no_op_stream_records_and_wrong_event_names() -> None:
    assert "changes nothing" in check_chains(changes(("a", "a")))[0]
    assert "changes nothing" in check_chains(changes((None, "a", "a"), "NEW_IMAGE"))[0]
    assert "must have no OldImage" in check_chains([change_of(records()[1] | {"eventName": "INSERT"})])[0]
    assert "must have its OldImage" in check_chains([change_of(records()[0] | {"eventName": "MODIFY"})])[0]


def test_item_comparison_ignores_order_except_in_lists() -> None:
    assert item_text({**KEY, "s": {"L": [{"SS": ["a", "b"]}]}}) == item_text({"s": {"L": [{"SS": ["b", "a"]}]}, **KEY})
    assert item_text({"l": {"L": [{"S": "a"}, {"S": "b"}]}}) != item_text({"l": {"L": [{"S": "b"}, {"S": "a"}]}})


@pytest.mark.parametrize(
    ("versions", "first", "problem"),
    [
        ("b", Outcome.UNKNOWN, ""),
        ("ab", Outcome.UNKNOWN, ""),
        ("ba", Outcome.UNKNOWN, ""),
        ("aba", Outcome.UNKNOWN, "is a duplicate"),
        ("ba", Outcome.OK, "out of order"),
        ("b", Outcome.OK, "lost"),
        ("ab", Outcome.FAILED, "was rejected"),
        ("abx", Outcome.OK, "was never written"),
    ],
)
def test_stream_records_that_contradict_the_write_outcomes_are_reported(
    versions: str, first: Outcome, problem: str
) -> None:
    problems = check_writes(changes((None, *versions)), [write("a", 0, first), write("b", 1)])
    assert problem in problems[0] if problem else not problems


def lines(documents: list[Any], indent: int | None = None) -> str:
    return "".join(json.dumps(document, indent=indent) + "\n" for document in documents)


def check(tmp_path: Path, content: str | bytes, *options: str) -> Any:
    path = tmp_path / "saved"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return CliRunner().invoke(history, ["check", str(path), *options])


FORMATS: dict[str, Callable[[list[Json]], str | bytes]] = {
    "lines": lines,
    "responses": lambda stream: lines([{"Records": part, "NextShardIterator": "x"} for part in ([], stream)], indent=4),
    "events without line ends": lambda stream: "".join(json.dumps({"Records": [record]}) for record in stream),
    "list": lambda stream: json.dumps(stream, indent=2),
    "PowerShell": lambda stream: lines(stream).replace("\n", "\r\n").encode("utf-16"),
    "gzip": lambda stream: gzip.compress(lines(stream).encode()),
}


@pytest.mark.parametrize("file_format", FORMATS)
def test_check_command_reads_stream_records_in_every_format(tmp_path: Path, file_format: str) -> None:
    stream = records()
    good = check(tmp_path, FORMATS[file_format](stream), "--json")
    assert (good.exit_code, json.loads(good.stdout)["records"]) == (0, len(stream))
    del stream[1]
    bad = check(tmp_path, FORMATS[file_format](stream))
    assert bad.exit_code == 1
    assert f"{item_text(KEY)}: the chain is broken" in bad.stdout


def test_events_of_two_streams_are_checked_separately(tmp_path: Path) -> None:
    events = [record | {"eventSourceARN": arn} for record in records() for arn in "ab"]
    assert check(tmp_path, lines(events)).exit_code == 0


@pytest.mark.parametrize("stream", [[], records(view="NEW_IMAGE")])
def test_stream_checker_is_inconclusive_without_records_or_old_images(tmp_path: Path, stream: list[Json]) -> None:
    result = check(tmp_path, lines([{"Records": stream}]), "--json")
    assert (result.exit_code, json.loads(result.stdout)["verdict"]) == (2, "undecided")


DAMAGE = {
    "the JSON is truncated": '{"Records": [',
    "not JSON": "Ctrl-C\n",
    "Records must be a list": '{"Records": 1}',
    "not a stream record": "{}",
    "SequenceNumber must be a string": '{"dynamodb": {"SequenceNumber": 1e23}}',
    "Keys must be an object": '{"dynamodb": {"Keys": []}}',
    "eventName must be one of": json.dumps(records()[0] | {"eventName": []}),
    "the JSON is nested too deeply": "[" * 100_000,
}


@pytest.mark.parametrize("reason", DAMAGE)
def test_damaged_stream_file_is_refused_with_its_line_number(tmp_path: Path, reason: str) -> None:
    assert f"line 7: {reason}" in str(check(tmp_path, lines(records()) + DAMAGE[reason]).exception)
