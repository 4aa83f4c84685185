"""Records that are lost, doubled, swapped or made up are found: alone, against writes, and in saved files."""

from __future__ import annotations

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
LIFE = (None, "a", "b", "c", None, "d", "e")
PLACES = range(len(LIFE) - 1)


def item(value: str) -> Json:
    return {**KEY, "v": {"S": value}}


def text(value: str | None) -> str | None:
    return value and item_text(item(value))


def records(life: tuple[str | None, ...] = LIFE, view: str = VIEWS[0]) -> list[Json]:
    made = []
    # From 8 on: as texts the numbers do not ascend.
    for number, (old, new) in enumerate(itertools.pairwise(life), 8):
        body: Json = {"Keys": KEY, "SequenceNumber": str(number), "StreamViewType": view}
        body |= {"OldImage": item(old)} if old and "OLD" in view else {}
        body |= {"NewImage": item(new)} if new and "NEW" in view else {}
        made.append({"eventName": "MODIFY" if old and new else "INSERT" if new else "REMOVE", "dynamodb": body})
    return made


def changes(life: tuple[str | None, ...] = LIFE, view: str = VIEWS[0]) -> list[Change]:
    return [change_of(record) for record in records(life, view)]


def write(value: str | None, at: float, outcome: Outcome = Outcome.OK, replaced: str | None = None) -> Write:
    made = Write(key=item_text(KEY), image=text(value), invoked_at=at, outcome=outcome, replaced=text(replaced))
    if outcome is Outcome.OK:
        made.returned_at = at + 0.5
    return made


WRITES = [write(new, at, replaced=old) for at, (old, new) in enumerate(itertools.pairwise(LIFE))]


@pytest.mark.parametrize("view", VIEWS)
def test_a_whole_stream_holds_and_known_writes_show_every_loss_in_every_view(view: str) -> None:
    whole = changes(view=view)
    assert not check_chains(whole, began_empty=True) + check_writes(whole, WRITES)
    assert not check_ends(whole, {item_text(KEY): text("e"), "another": None})
    for place in PLACES:
        assert check_writes(whole[:place] + whole[place + 1 :], WRITES)


def test_a_lost_record_breaks_the_chain_or_one_of_its_ends() -> None:
    whole = changes()
    for place in PLACES[1:-1]:
        [problem] = check_chains(whole[:place] + whole[place + 1 :])
        assert "the chain is broken" in problem
    assert not check_chains(whole[1:-1])
    assert check_chains(whole[1:], began_empty=True)
    for place in PLACES:
        assert check_ends(whole[:place], {item_text(KEY): text("e")})


def test_every_double_and_every_swap_is_found() -> None:
    for one, other in itertools.combinations(PLACES, 2):
        read = changes()
        assert "is a duplicate" in check_chains([*read[:other], read[one], *read[other:]])[0]
        read[one], read[other] = read[other], read[one]
        assert "out of order" in check_chains(read)[0]


def test_a_record_must_be_a_change_and_have_the_images_of_its_event() -> None:
    assert "changes nothing" in check_chains(changes(("a", "a")))[0]
    assert "changes nothing" in check_chains(changes((None, "a", "a"), "NEW_IMAGE"))[0]
    assert "must have no OldImage" in check_chains([change_of(records()[1] | {"eventName": "INSERT"})])[0]
    assert "must have its OldImage" in check_chains([change_of(records()[0] | {"eventName": "MODIFY"})])[0]


def test_order_counts_in_lists_only() -> None:
    assert item_text({**KEY, "s": {"L": [{"SS": ["a", "b"]}]}}) == item_text({"s": {"L": [{"SS": ["b", "a"]}]}, **KEY})
    assert item_text({"l": {"L": [{"S": "a"}, {"S": "b"}]}}) != item_text({"l": {"L": [{"S": "b"}, {"S": "a"}]}})


@pytest.mark.parametrize(
    ("life", "first", "found"),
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
def test_a_sound_chain_is_compared_with_what_clients_were_told(life: str, first: Outcome, found: str) -> None:
    problems = check_writes(changes((None, *life)), [write("a", 0, first), write("b", 1)])
    assert found in problems[0] if found else not problems


def lines(documents: list[Any], indent: int | None = None) -> str:
    return "".join(json.dumps(document, indent=indent) + "\n" for document in documents)


def check(tmp_path: Path, content: str | bytes, *options: str) -> Any:
    path = tmp_path / "saved"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return CliRunner().invoke(history, ["check", str(path), *options])


FORMS: dict[str, Callable[[list[Json]], str | bytes]] = {
    "lines": lines,
    "answers": lambda read: lines([{"Records": part, "NextShardIterator": "x"} for part in ([], read)], 4),
    "events without line ends": lambda read: "".join(json.dumps({"Records": [one]}) for one in read),
    "list": lambda read: json.dumps(read, indent=2),
    "PowerShell": lambda read: lines(read).replace("\n", "\r\n").encode("utf-16"),
    "gzip": lambda read: gzip.compress(lines(read).encode()),
}


@pytest.mark.parametrize("form", FORMS)
def test_the_command_judges_every_form_of_saved_records(tmp_path: Path, form: str) -> None:
    read = records()
    good = check(tmp_path, FORMS[form](read), "--json")
    assert (good.exit_code, json.loads(good.stdout)["records"]) == (0, len(read))
    del read[1]
    bad = check(tmp_path, FORMS[form](read))
    assert bad.exit_code == 1
    assert f"{item_text(KEY)}: the chain is broken" in bad.stdout


def test_events_of_two_streams_are_told_apart(tmp_path: Path) -> None:
    assert check(tmp_path, lines([one | {"eventSourceARN": arn} for one in records() for arn in "ab"])).exit_code == 0


@pytest.mark.parametrize("read", [[], records(view="NEW_IMAGE")])
def test_what_cannot_show_a_loss_is_undecided(tmp_path: Path, read: list[Json]) -> None:
    done = check(tmp_path, lines([{"Records": read}]), "--json")
    assert (done.exit_code, json.loads(done.stdout)["verdict"]) == (2, "undecided")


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
def test_damage_is_refused_with_its_line(tmp_path: Path, reason: str) -> None:
    assert f"line 7: {reason}" in str(check(tmp_path, lines(records()) + DAMAGE[reason]).exception)
