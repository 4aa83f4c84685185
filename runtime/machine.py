"""Identifies the machine that this process runs on, and measures the process's CPU time."""

import hashlib
import time
from collections.abc import Callable
from typing import NamedTuple

from runtime.system.machine import machine_name


class Machine(NamedTuple):
    """A machine's id and CPU clock. The defaults describe a process that uses no CPU time."""

    # Equal for processes that share cores.
    id: str = ""
    # The CPU time of the calling thread so far.
    cpu_s: Callable[[], float] = lambda: 0.0


def this_machine() -> Machine:
    return Machine(hashlib.sha256(machine_name().encode()).hexdigest()[:16], time.thread_time)
