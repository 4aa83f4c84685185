"""The verify mode: each way in which a database can lose or invent something is found, and nothing else is."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from testbed.load.ledger import ABSENT, UNKNOWN, WRITTEN, Ledger
from testbed.load.transfers import OPENING_BALANCE
from testbed.load.values import Values
from testbed.load.verify import ExpectedItem, VerificationCounts, expected_items

pytestmark = pytest.mark.unit

VALUES = Values(40, seed=5)
FIELDS = ("field0", "field1")


def item(number: int, revision: int) -> dict[str, Any]:
    fields = {name: {"S": VALUES.make(number)} for name in FIELDS}
    return {"pk": {"S": f"user{number}"}, "rev": {"N": str(revision)}} | fields


def judged(expected: ExpectedItem, found: dict[str, Any] | None) -> VerificationCounts:
    findings = VerificationCounts()
    findings.check_item(expected, found, VALUES, FIELDS)
    return findings


@pytest.mark.parametrize(
    ("expected", "found", "problem"),
    [
        (ExpectedItem(7, True, 3, 0), item(7, 3), ""),
        (ExpectedItem(7, True, 3, 2), item(7, 5), ""),
        (ExpectedItem(7, False, 0, 0), None, ""),
        (ExpectedItem(7, False, 0, 0), item(7, 0), ""),
        (ExpectedItem(7, True, 3, 0), None, "missing_items"),
        (ExpectedItem(7, True, 3, 2), item(7, 2), "missing_updates"),
        (ExpectedItem(7, True, 3, 2), item(7, 6), "wrong"),
        (ExpectedItem(7, True, 3, 0), item(8, 3), "wrong"),
        (ExpectedItem(7, True, 3, 0), item(7, 3) | {"field1": {"S": VALUES.make(7)[:-1] + "!"}}, "wrong"),
        # Lost before any update was acknowledged, and made anew by one.
        (ExpectedItem(7, True, 1, 0), {name: value for name, value in item(7, 1).items() if name != "field0"}, "wrong"),
    ],
)
def test_an_item_is_compared_with_what_was_acknowledged(
    expected: ExpectedItem, found: dict[str, Any] | None, problem: str
) -> None:
    findings = judged(expected, found)
    counts = {name: getattr(findings, name) for name in ("missing_items", "missing_updates", "wrong", "unread")}
    assert {name for name, count in counts.items() if count} == ({problem} if problem else set())
    assert bool(findings.examples) == bool(problem)


@pytest.mark.parametrize(("second", "problems"), [(OPENING_BALANCE + 5, 0), (OPENING_BALANCE + 6, 1)])
def test_transfers_neither_make_nor_lose_money(second: int, problems: int) -> None:
    findings = VerificationCounts()
    for number, balance in ((0, OPENING_BALANCE - 5), (1, second)):
        findings.check_item(
            ExpectedItem(number, True, 1, 0), item(number, 1) | {"balance": {"N": str(balance)}}, VALUES, FIELDS
        )
    findings.check_total()
    assert (findings.wrong, len(findings.examples)) == (problems, problems)


def test_ledgers_of_several_workers_add_up_and_survive_their_files(tmp_path: Path) -> None:
    ledgers = []
    for worker in (0, 1):
        ledger = Ledger(4, worker, 2)
        ledger.update(2, is_known=True)
        ledger.update(worker, is_known=False)
        # Numbers of this worker: 4 and 6, or 5 and 7.
        ledger.insert(6 + worker, WRITTEN)
        ledger.insert(4 + worker, UNKNOWN if worker else ABSENT)
        ledger.update(6 + worker, is_known=True)
        ledger.save(tmp_path / str(worker))
        ledgers.append(Ledger.load(tmp_path / str(worker)))
    assert list(expected_items(ledgers)) == [
        ExpectedItem(0, True, 0, 1),
        ExpectedItem(1, True, 0, 1),
        ExpectedItem(2, True, 2, 0),
        ExpectedItem(3, True, 0, 0),
        ExpectedItem(6, True, 1, 0),
        ExpectedItem(5, False, 0, 0),
        ExpectedItem(7, True, 1, 0),
    ]
    (tmp_path / "0").write_bytes((tmp_path / "0").read_bytes()[:-1])
    with pytest.raises(EOFError):
        Ledger.load(tmp_path / "0")
