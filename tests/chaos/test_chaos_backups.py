"""The check of restored banks, and the fault that makes the archive unavailable."""

from pathlib import Path

import pytest

from chaos.arena import RunArena
from chaos.faults.background import ArchiveAway
from chaos.faults.base import FaultState
from chaos.targets.local import LocalTarget
from chaos.workloads.backups import bank_problems
from services.archive.folder_store import FolderStore
from services.archive.stores import StoreUnavailable

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("accounts", "problems"),
    [
        ({"a": (90, 2), "b": (110, 3)}, []),
        ({"a": (90, 3), "b": (100, 2)}, ["the bank of a has a total of 190 instead of 200"]),
        ({"a": (90, 1), "b": (110, 2)}, ["a has 1 transfers instead of 2 to 3"]),
        ({"a": (90, 3), "b": (110, 4)}, ["b has 4 transfers instead of 2 to 3"]),
        ({"a": (200, 2)}, ["b is missing"]),
    ],
    ids=["correct", "partial transfer", "too old", "too new", "missing account"],
)
def test_restored_bank_accounts_are_checked_for_total_balance_and_transfer_counts(
    accounts: dict[str, tuple[int, int]], problems: list[str]
) -> None:
    assert bank_problems(["a", "b"], accounts, least={"a": 2, "b": 2}, most={"a": 3, "b": 3}) == problems


def test_archive_is_unavailable_during_the_fault_and_intact_afterwards(tmp_path: Path) -> None:
    target = LocalTarget(tmp_path)
    directory, arena, state = target.archive_folder(), RunArena(target, None), FaultState()
    FolderStore(directory).put("a", b"x")
    fault = ArchiveAway.model_validate({"fault": "archive_away", "at": 0, "for": 1})
    fault.inject(arena, state)
    with pytest.raises(StoreUnavailable):
        FolderStore(directory).get("a")
    for _ in range(2):
        fault.heal(arena, state)
    assert FolderStore(directory).get("a") == b"x"
