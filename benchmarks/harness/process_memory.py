"""The memory of processes that share pages. The suite's pytest uses this module, so it imports no server code."""

from collections.abc import Iterable
from contextlib import suppress

import psutil


def proportional_mb(processes: Iterable[psutil.Process]) -> float:
    """The sum of their proportional set sizes (PSS), in which a page that they share counts once. Linux only."""
    total = 0
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            total += process.memory_full_info().pss  # type: ignore[attr-defined, unused-ignore]
    return total / 1e6
