"""Measures how busy the machine is while a chaos run or a load test is in progress, on a thread of its own."""

import threading
import time
from contextlib import suppress

import psutil

from runtime.system.processes import usable_cpus
from testbed.reports.machine_load import MachineLoad

TICK_S = 0.1
# Listing processes costs milliseconds, so it is not done at every tick.
_TICKS_PER_LISTING = 10


class MachineWatch:
    """Measures CPU utilization and stalls, from its creation until `stop`."""

    def __init__(self, *, owns_cluster: bool) -> None:
        """Set `owns_cluster` if this process started the cluster, so that other programs' CPU use is reported."""
        self._owns_cluster = owns_cluster
        # CPU seconds of this process and its descendants. An entry is kept after its process exits.
        self._own_s: dict[psutil.Process, float] = {}
        self._own_before_s = self._own_cpu_s()
        self._before = _cpu_s()
        self._longest_stall_s = 0.0
        self._result: MachineLoad | None = None
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="machine", daemon=True)
        self._thread.start()

    def stop(self) -> MachineLoad:
        """End the measurement. Later calls return the same result."""
        if self._result is None:
            self._stopping.set()
            self._thread.join()
            busy_s, total_s = (after - before for after, before in zip(_cpu_s(), self._before, strict=True))
            other_s = max(0.0, busy_s - (self._own_cpu_s() - self._own_before_s))
            total_s = max(total_s, TICK_S)
            self._result = MachineLoad(
                cpu_percent=round(100 * busy_s / total_s),
                other_cpu_percent=round(100 * other_s / total_s) if self._owns_cluster else None,
                longest_stall_ms=round(1000 * self._longest_stall_s),
            )
        return self._result

    def _run(self) -> None:
        while True:
            for _ in range(_TICKS_PER_LISTING):
                due_s = time.monotonic() + TICK_S
                if self._stopping.wait(TICK_S):
                    return
                self._longest_stall_s = max(self._longest_stall_s, time.monotonic() - due_s)
            self._own_cpu_s()

    def _own_cpu_s(self) -> float:
        own = psutil.Process()
        for process in (own, *own.children(recursive=True)) if self._owns_cluster else ():
            with suppress(psutil.Error):
                times = process.cpu_times()
                self._own_s[process] = times.user + times.system
        return sum(self._own_s.values())


def _cpu_s() -> tuple[float, float]:
    """The busy and the total seconds of the CPUs that this process may use."""
    cpus, usable = psutil.cpu_times(percpu=True), usable_cpus()
    cpus = [cpu for number, cpu in enumerate(cpus) if number in usable] or cpus
    idle_s = sum(cpu.idle + getattr(cpu, "iowait", 0.0) for cpu in cpus)
    # Subtract guest time, which Linux also includes in user time.
    total_s = sum(sum(cpu) - getattr(cpu, "guest", 0.0) - getattr(cpu, "guest_nice", 0.0) for cpu in cpus)
    return total_s - idle_s, total_s
