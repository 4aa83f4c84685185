"""What the command tells its workers, and how both talk: JSON documents, a line each, on the worker's pipes.

The first line a worker reads is its WorkerConfig; then come `load`, `run` and `stop`, and the end of the input ends it.
It answers with events. Invariant: the moments in these messages are of the machine's monotonic clock, which all
processes share.
"""

from __future__ import annotations

from dataclasses import dataclass

from pydantic import TypeAdapter

from testbed.load.drivers.base import OPEN, Access
from testbed.load.workload import Workload

# The longest line: a second of a worker with all its histograms.
LINE_BYTES_MAX = 16 * 1024 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerConfig:
    """One worker's part of a run."""

    workload: Workload
    table: str
    via: str
    endpoints: tuple[str, ...]
    region: str
    sign: bool
    seed: int
    worker: int
    workers: int
    clients: int
    # Operations a second of this worker; None: a closed loop.
    rate: float | None
    warmup_s: float
    seconds: float
    # Where it writes its ledger; empty: it keeps none.
    ledger_file: str
    access: Access = OPEN


_ADAPTER = TypeAdapter(WorkerConfig)


def to_line(config: WorkerConfig) -> bytes:
    """As a worker reads it."""
    return _ADAPTER.dump_json(config) + b"\n"


def from_line(line: bytes) -> WorkerConfig:
    """What `to_line` has made."""
    return _ADAPTER.validate_json(line)
