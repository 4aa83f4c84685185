"""The memory of processes that share pages. It imports nothing of Trizone, so that the suite's pytest can use it."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

import psutil


def proportional_mb(processes: Iterable[psutil.Process]) -> float:
    """The sum of their proportional set sizes (PSS), in which a page that they share counts once."""
    total = 0
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            total += process.memory_full_info().pss
    return total / 1e6
