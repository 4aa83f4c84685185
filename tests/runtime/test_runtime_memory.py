"""How much memory a process may use, by whatever limits it, and the budget that requests share."""

from __future__ import annotations

import os
from pathlib import Path

import psutil
import pytest

from runtime.memory import LARGE_BYTES_MIN, MemoryBudget
from runtime.system.memory import process_memory_bytes

pytestmark = pytest.mark.unit

MIB = 1 << 20


class Machine:
    """A machine with 8 GiB, as /proc and /sys/fs/cgroup tell of it."""

    def __init__(self, folder: Path) -> None:
        self.proc, self.cgroups = folder / "proc", folder / "cgroup"
        self.write(self.proc / "meminfo", "MemTotal:        8388608 kB\nMemFree:          100000 kB\n")
        self.write(self.proc / "self" / "statm", "1000 500 100 1 0 400 0\n")

    def write(self, file: Path, text: str) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def groups(self, own: str, parent: str = "0::/\n") -> None:
        self.write(self.proc / "self" / "cgroup", own)
        self.write(self.proc / str(os.getppid()) / "cgroup", parent)

    def memory(self, processes: int = 1) -> int:
        return process_memory_bytes(processes, proc=self.proc, cgroups=self.cgroups, uses_linux=True) // MIB


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_processes_share_three_quarters_of_a_machine(machine: Machine) -> None:
    assert (machine.memory(), machine.memory(4)) == (6144, 1536)


@pytest.mark.parametrize(
    ("own", "file"),
    [
        ("0::/pod/n1\n", "pod/n1/memory.max"),
        ("0::/pod/n1\n", "pod/memory.max"),
        ("0::/host/path/of/n1\n", "memory.max"),
        ("4:memory:/pod/n1\n0::/\n", "memory/pod/n1/memory.limit_in_bytes"),
        ("4:memory:/docker/0123\n0::/\n", "memory/memory.limit_in_bytes"),
        ("0::/pod/n1\n", "unified/pod/n1/memory.max"),
    ],
    ids=["version 2", "of a parent", "a container's own root", "version 1", "version 1 in a container", "hybrid"],
)
def test_a_control_group_of_its_own_is_for_one_process(machine: Machine, own: str, file: str) -> None:
    machine.groups(own)
    machine.write(machine.cgroups / file, f"{512 * MIB}\n")
    assert machine.memory(4) == 512


def test_a_control_group_that_comes_from_the_parent_is_shared(machine: Machine) -> None:
    machine.groups("0::/shell\n", parent="0::/shell\n")
    machine.write(machine.cgroups / "shell" / "memory.max", f"{2048 * MIB}\n")
    assert machine.memory(4) == 512


@pytest.mark.parametrize("text", ["max\n", f"{(1 << 63) - 4096}\n"])
def test_a_group_without_a_limit_changes_nothing(machine: Machine, text: str) -> None:
    machine.groups("0::/pod\n")
    machine.write(machine.cgroups / "pod" / "memory.max", text)
    assert machine.memory() == 6144


def test_what_this_process_may_use_is_read_from_the_real_machine() -> None:
    one, four = process_memory_bytes(1), process_memory_bytes(4)
    assert 0 < four <= one


def test_other_systems_need_neither_proc_nor_control_groups(tmp_path: Path) -> None:
    share = process_memory_bytes(4, proc=tmp_path, cgroups=tmp_path, uses_linux=False)
    assert share == psutil.virtual_memory().total * 3 // 16


def test_large_requests_leave_a_part_to_small_ones() -> None:
    budget = MemoryBudget(1000)
    assert budget.has_capacity(1 << 40), "one of any size may begin when nothing is under way"
    budget.take(750)
    assert (budget.has_capacity(LARGE_BYTES_MIN), budget.has_capacity(1)) == (False, True)
    budget.take(250)
    assert not budget.has_capacity(1)
    budget.take(-1000)
    assert (budget.used_bytes, budget.peak_bytes) == (0, 1000)
