"""The memory available to a process under machine and cgroup limits, and the budget that requests share."""

import os
from pathlib import Path

import psutil
import pytest

from runtime.memory import LARGE_BYTES_MIN, MemoryBudget
from runtime.system.memory import process_memory_bytes

pytestmark = pytest.mark.unit

MIB = 1 << 20


class Machine:
    """Fake /proc and /sys/fs/cgroup directories of a machine with 8 GiB."""

    def __init__(self, directory: Path) -> None:
        self.proc, self.cgroups = directory / "proc", directory / "cgroup"
        self.write(self.proc / "meminfo", "MemTotal:        8388608 kB\nMemFree:          100000 kB\n")
        self.write(self.proc / "self" / "statm", "1000 500 100 1 0 400 0\n")

    def write(self, file: Path, text: str) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def groups(self, own: str, parent: str = "0::/\n") -> None:
        self.write(self.proc / "self" / "cgroup", own)
        self.write(self.proc / str(os.getppid()) / "cgroup", parent)

    def memory_mib(self, processes: int = 1) -> int:
        return process_memory_bytes(processes, proc=self.proc, cgroups=self.cgroups, uses_linux=True) // MIB


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_processes_share_three_quarters_of_the_machines_memory(machine: Machine) -> None:
    assert (machine.memory_mib(), machine.memory_mib(processes=4)) == (6144, 1536)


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
    ids=["version 2", "limit of a parent", "a container's own root", "version 1", "version 1 in a container", "hybrid"],
)
def test_limit_of_a_dedicated_cgroup_is_not_divided_among_processes(machine: Machine, own: str, file: str) -> None:
    machine.groups(own)
    machine.write(machine.cgroups / file, f"{512 * MIB}\n")
    assert machine.memory_mib(processes=4) == 512


def test_memory_limit_of_a_shared_cgroup_is_divided_among_the_processes(machine: Machine) -> None:
    machine.groups("0::/shell\n", parent="0::/shell\n")
    machine.write(machine.cgroups / "shell" / "memory.max", f"{2048 * MIB}\n")
    assert machine.memory_mib(processes=4) == 512


@pytest.mark.parametrize("text", ["max\n", f"{(1 << 63) - 4096}\n"])
def test_cgroup_without_a_limit_is_ignored(machine: Machine, text: str) -> None:
    machine.groups("0::/pod\n")
    machine.write(machine.cgroups / "pod" / "memory.max", text)
    assert machine.memory_mib() == 6144


def test_per_process_memory_limit_is_positive_on_the_real_machine() -> None:
    assert 0 < process_memory_bytes(4) <= process_memory_bytes(1)


def test_memory_limit_outside_linux_is_computed_without_procfs_or_cgroups(tmp_path: Path) -> None:
    share = process_memory_bytes(4, proc=tmp_path, cgroups=tmp_path, uses_linux=False)
    assert share == psutil.virtual_memory().total * 3 // 16


def test_memory_budget_reserves_capacity_for_small_requests() -> None:
    budget = MemoryBudget(1000)
    assert budget.has_capacity(1 << 40), "a request of any size is admitted when none is in flight"
    budget.take(750)
    assert (budget.has_capacity(LARGE_BYTES_MIN), budget.has_capacity(1)) == (False, True)
    budget.take(250)
    assert not budget.has_capacity(1)
    budget.take(-1000)
    assert (budget.used_bytes, budget.peak_bytes) == (0, 1000)
