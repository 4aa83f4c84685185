"""Loads several clusters at once, and gives each of them the whole machine in turn for a few milliseconds.

The speed of a shared machine varies by a fifth from second to second, so consecutive runs cannot show a cost of a few
percent. With time slices, all clusters see the same speed, and a cluster's background work counts against its own time.

Invariants: only temporary clusters are paused, and all are resumed at the end, even after an error. Rates are relative
to the time that a cluster ran. Latencies are meaningless, and periodic work happens more often per operation.
"""

import os
import signal
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress

import psutil

from benchmarks.harness.cluster import Target
from benchmarks.load.generators import CpuMeter, Generator, Load
from local.base.errors import CommandError
from local.base.signals import StopRequests

# Long enough for several batches, and below the 50 ms after which routers and leaders consider a node slow.
SLICE_S = 0.03


def rates_in_time_slices(
    generator: Generator, loads: Sequence[tuple[Target, Load]], stops: StopRequests
) -> list[float]:
    """Return each cluster's operations per second. Raises CommandError if an operation fails."""
    clusters = [_processes_of(target) for target, _ in loads]
    ran_s = [0.0] * len(clusters)
    with ThreadPoolExecutor(len(loads)) as threads:
        running = [threads.submit(generator.run, load, CpuMeter({}), stops) for _, load in loads]
        try:
            for cluster in clusters:
                _send(cluster, signal.SIGSTOP)
            while not any(run.done() for run in running):
                for index, cluster in enumerate(clusters):
                    began_s = time.monotonic()
                    _send(cluster, signal.SIGCONT)
                    wait(running, SLICE_S)
                    _send(cluster, signal.SIGSTOP)
                    ran_s[index] += time.monotonic() - began_s
        finally:
            for cluster in clusters:
                _send(cluster, signal.SIGCONT)
    runs = [run.result() for run in running]
    for run in runs:
        if run.errors or not run.operations:
            raise CommandError(f"{run.operation}: {run.errors} errors: {run.first_error}")
    return [run.operations_per_s * sum(ran_s) / own_s for run, own_s in zip(runs, ran_s, strict=True)]


def _processes_of(target: Target) -> list[psutil.Process]:
    assert target.folder is not None, "a cluster of our own"
    return [member for process in target.processes.values() for member in (process, *process.children(recursive=True))]


def _send(processes: list[psutil.Process], number: signal.Signals) -> None:
    for process in processes:
        with suppress(ProcessLookupError):
            # psutil would inspect the process first, and part of the cluster would run alone in the meantime.
            os.kill(process.pid, number)
