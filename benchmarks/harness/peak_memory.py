"""Samples the memory of a cluster's processes to find its peak."""

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import psutil

from benchmarks.harness.cluster import Target

SAMPLE_INTERVAL_S = 0.2


@contextmanager
def peak_memory(target: Target) -> Iterator[Counter[str]]:
    """Yield the peak resident bytes of the largest "node" and "worker". They are final when the block ends."""
    assert target.folder is not None, "only a cluster of our own has processes"
    nodes = {node.id for node in target.folder.settings().nodes}
    peaks: Counter[str] = Counter()
    ended = threading.Event()

    def sample() -> None:
        for name, process in target.processes.items():
            with suppress(psutil.Error):
                kind, members = ("node", [process]) if name in nodes else ("worker", process.children())
                peaks[kind] = max([peaks[kind], *(member.memory_info().rss for member in members)])

    def watch() -> None:
        while not ended.wait(SAMPLE_INTERVAL_S):
            sample()
        sample()

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield peaks
    finally:
        ended.set()
        thread.join()
