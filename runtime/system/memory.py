"""Determines how much memory this process may use.

Invariant: the smallest of all limits applies, because a process that exceeds any limit is killed.
"""

import os
import re
import resource
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from runtime.system import USES_LINUX

# The rest of the machine's memory is left for the page cache and other programs.
MACHINE_SHARE: Final = 0.75
_MEMORY_TOTAL: Final = re.compile(r"^MemTotal:\s+(\d+) kB", re.MULTILINE)
_PROC: Final = Path("/proc")
_CGROUPS: Final = Path("/sys/fs/cgroup")


def process_memory_bytes(
    processes: int, *, proc: Path = _PROC, cgroups: Path = _CGROUPS, uses_linux: bool = USES_LINUX
) -> int:
    """Return the memory that this process may use, given the number of cluster `processes` on its machine.

    The machine's memory is divided among the `processes`, and so is the limit of a control group that the parent
    process is also in. A `ulimit`, or the limit of a separate control group such as a container's, is not divided.
    """
    if not uses_linux:
        # Imported here because it adds 20 ms to a start. macOS has no control groups and does not enforce `ulimit -v`.
        import psutil

        return int(psutil.virtual_memory().total * MACHINE_SHARE) // processes
    limits = [int(_machine_bytes(proc) * MACHINE_SHARE) // processes, *_resource_limits(proc)]
    groups = _groups_of(proc / "self")
    is_shared = groups == _groups_of(proc / str(os.getppid()))
    limits += [limit // processes if is_shared else limit for limit in _group_limits(groups, cgroups)]
    return min(limits)


def _machine_bytes(proc: Path) -> int:
    found = _MEMORY_TOTAL.search((proc / "meminfo").read_text())
    if found is None:
        raise ValueError(f"{proc}/meminfo does not report the total memory")
    return int(found[1]) * 1024


def _resource_limits(proc: Path) -> Iterator[int]:
    data = resource.getrlimit(resource.RLIMIT_DATA)[0]
    if data != resource.RLIM_INFINITY:
        yield data
    space = resource.getrlimit(resource.RLIMIT_AS)[0]
    if space != resource.RLIM_INFINITY:
        mapped, resident = (proc / "self" / "statm").read_text().split()[:2]
        # Libraries and stacks use address space that never becomes resident.
        yield max(0, space - (int(mapped) - int(resident)) * resource.getpagesize())


def _groups_of(process: Path) -> dict[str, str]:
    """Return the process's memory cgroup path for each hierarchy ("" is the unified one), or {} if unreadable."""
    try:
        lines = (process / "cgroup").read_text().splitlines()
    except OSError:
        return {}
    split = [line.split(":", 2) for line in lines if line.count(":") >= 2]
    return {names: path for _, names, path in split if names == "" or "memory" in names.split(",")}


def _group_limits(groups: dict[str, str], cgroups: Path) -> Iterator[int]:
    for names, path in groups.items():
        mounts = (cgroups / names,) if names else (cgroups, cgroups / "unified")
        for mount in mounts:
            # A container sees its own group as the root, although the reported path may still be the host's.
            folder = mount / path.lstrip("/")
            for group in (folder, *folder.parents):
                if group.is_relative_to(mount):
                    yield from _limit_in(group / ("memory.limit_in_bytes" if names else "memory.max"))


def _limit_in(file: Path) -> Iterator[int]:
    try:
        text = file.read_text().strip()
    except OSError:
        return
    if text.isdigit():
        yield int(text)
