"""Clusters under load in the same seconds, which get the whole machine in turn, some milliseconds each.

A shared machine changes its speed by a fifth from second to second, so runs that follow each other cannot show a cost
of a few percent. In time slices all meet the same machine, and what one does in the background falls into its own time.

Invariants: only clusters of our own are stopped, and each goes on at the end, whatever happens. Rates are of the time
that a cluster ran. Latencies mean nothing, and what a cluster does by the clock it does more often for each operation.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress

import psutil
from bench_cluster import Target
from bench_generators import CpuMeter, Generator, Load

from local.base.errors import CommandError
from local.base.signals import StopRequests

# Some batches long, and less than routers and leaders wait until they take a node for slow (50 ms).
SLICE_S = 0.03


def rates_in_time_slices(
    generator: Generator, loads: Sequence[tuple[Target, Load]], stops: StopRequests
) -> list[float]:
    """Operations a second of each cluster under its load. Raises CommandError if any fails."""
    clusters = [_processes_of(target) for target, _ in loads]
    ran_s = [0.0] * len(clusters)
    with ThreadPoolExecutor(len(loads)) as threads:
        running = [threads.submit(generator.run, load, CpuMeter({}), stops) for _, load in loads]
        try:
            for cluster in clusters:
                _send(cluster, signal.SIGSTOP)
            while not any(run.done() for run in running):
                for place, cluster in enumerate(clusters):
                    began_s = time.monotonic()
                    _send(cluster, signal.SIGCONT)
                    wait(running, SLICE_S)
                    _send(cluster, signal.SIGSTOP)
                    ran_s[place] += time.monotonic() - began_s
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
    return [one for process in target.processes.values() for one in (process, *process.children(recursive=True))]


def _send(processes: list[psutil.Process], number: signal.Signals) -> None:
    for process in processes:
        with suppress(ProcessLookupError):
            # Not by psutil, which first reads of the process: meanwhile a part of the cluster would run alone.
            os.kill(process.pid, number)
