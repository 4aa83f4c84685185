"""The machine that this process runs on, and the CPU time that it takes there."""

from __future__ import annotations

import hashlib
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple


class Machine(NamedTuple):
    """The defaults describe a process that takes no CPU time."""

    # Equal for processes that share cores.
    id: str = ""
    # The CPU time of the calling thread so far.
    cpu_s: Callable[[], float] = lambda: 0.0


def this_machine() -> Machine:
    try:
        # Containers on one host have different host names, but the same kernel.
        name = Path("/proc/sys/kernel/random/boot_id").read_text()
    except OSError:
        name = socket.gethostname()
    return Machine(hashlib.sha256(name.encode()).hexdigest()[:16], time.thread_time)
