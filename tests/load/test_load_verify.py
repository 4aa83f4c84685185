"""`--verify` detects lost and corrupted writes, and reports no false positives."""

from pathlib import Path
from typing import Any

import pytest

from load.ledger import ABSENT, UNKNOWN, WRITTEN, Ledger
from load.transfers import OPENING_BALANCE
from load.values import Values
from load.verify import ExpectedItem, VerificationCounts, expected_items

pytestmark = pytest.mark.unit

VALUES = Values(40, seed=5)
FIELDS = ("field0", "field1")
CORRUPTED = {"S": VALUES.make(7)[:-1] + "!"}


def item(number: int, revision: int, fields: tuple[str, ...] = FIELDS) -> dict[str, Any]:
    values = {name: {"S": VALUES.make(number)} for name in fields}
    return {"pk": {"S": f"user{number}"}, "rev": {"N": str(revision)}} | values


@pytest.mark.parametrize(
    ("expected", "found", "problem"),
    [
        (ExpectedItem(7, must_exist=True, updates=3, unknown=0), item(7, 3), ""),
        (ExpectedItem(7, must_exist=True, updates=3, unknown=2), item(7, 5), ""),
        (ExpectedItem(7, must_exist=False, updates=0, unknown=0), None, ""),
        (ExpectedItem(7, must_exist=False, updates=0, unknown=0), item(7, 0), ""),
        (ExpectedItem(7, must_exist=True, updates=3, unknown=0), None, "missing_items"),
        (ExpectedItem(7, must_exist=True, updates=3, unknown=2), item(7, 2), "missing_updates"),
        (ExpectedItem(7, must_exist=True, updates=3, unknown=2), item(7, 6), "wrong"),
        (ExpectedItem(7, must_exist=True, updates=3, unknown=0), item(8, 3), "wrong"),
        (ExpectedItem(7, must_exist=True, updates=3, unknown=0), item(7, 3) | {"field1": CORRUPTED}, "wrong"),
        # The item was lost, and then recreated by its first update.
        (ExpectedItem(7, must_exist=True, updates=1, unknown=0), item(7, 1, fields=FIELDS[1:]), "wrong"),
    ],
)
def test_verification_detects_missing_items_lost_updates_and_corrupted_values(
    expected: ExpectedItem, found: dict[str, Any] | None, problem: str
) -> None:
    findings = VerificationCounts()
    findings.check_item(expected, found, VALUES, FIELDS)
    counts = {name: getattr(findings, name) for name in ("missing_items", "missing_updates", "wrong", "unread")}
    assert {name for name, count in counts.items() if count} == ({problem} if problem else set())
    assert bool(findings.examples) == bool(problem)


@pytest.mark.parametrize(("second", "problems"), [(OPENING_BALANCE + 5, 0), (OPENING_BALANCE + 6, 1)])
def test_verification_fails_if_the_total_account_balance_changed(second: int, problems: int) -> None:
    findings = VerificationCounts()
    for number, balance in ((0, OPENING_BALANCE - 5), (1, second)):
        account = item(number, 1) | {"balance": {"N": str(balance)}}
        findings.check_item(ExpectedItem(number, must_exist=True, updates=1, unknown=0), account, VALUES, FIELDS)
    findings.check_total()
    assert (findings.wrong, len(findings.examples)) == (problems, problems)


def test_expected_items_are_computed_from_the_saved_write_logs_of_all_workers(tmp_path: Path) -> None:
    ledgers = []
    for worker in (0, 1):
        ledger = Ledger(records=4, worker=worker, workers=2)
        ledger.update(2, is_known=True)
        ledger.update(worker, is_known=False)
        # Worker 0 inserts items 4 and 6, and worker 1 items 5 and 7.
        ledger.insert(6 + worker, WRITTEN)
        ledger.insert(4 + worker, UNKNOWN if worker else ABSENT)
        ledger.update(6 + worker, is_known=True)
        ledger.save(tmp_path / str(worker))
        ledgers.append(Ledger.load(tmp_path / str(worker)))
    assert list(expected_items(ledgers)) == [
        ExpectedItem(0, must_exist=True, updates=0, unknown=1),
        ExpectedItem(1, must_exist=True, updates=0, unknown=1),
        ExpectedItem(2, must_exist=True, updates=2, unknown=0),
        ExpectedItem(3, must_exist=True, updates=0, unknown=0),
        ExpectedItem(6, must_exist=True, updates=1, unknown=0),
        ExpectedItem(5, must_exist=False, updates=0, unknown=0),
        ExpectedItem(7, must_exist=True, updates=1, unknown=0),
    ]
    (tmp_path / "0").write_bytes((tmp_path / "0").read_bytes()[:-1])
    with pytest.raises(EOFError):
        Ledger.load(tmp_path / "0")
