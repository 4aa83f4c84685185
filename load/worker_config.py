"""A worker's configuration, and the protocol on its pipes: one JSON document per line.

A worker first reads its WorkerConfig, then the commands `load`, `run` and `stop`, and exits at the end of its input. It
responds with events. Invariant: times in these messages come from the machine's monotonic clock, which all processes
share.
"""

from dataclasses import dataclass

from pydantic import TypeAdapter

from load.drivers.base import OPEN, Access
from load.workload import Workload

# The longest lines are a worker's per-second reports, which include all histograms.
LINE_BYTES_MAX = 16 * 1024 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerConfig:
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
    # This worker's operations per second, or None for a closed loop.
    rate: float | None
    warmup_s: float
    seconds: float
    # The file to which the worker saves its ledger. If empty, the worker keeps no ledger.
    ledger_file: str
    access: Access = OPEN


_ADAPTER = TypeAdapter(WorkerConfig)


def to_line(config: WorkerConfig) -> bytes:
    return _ADAPTER.dump_json(config) + b"\n"


def from_line(line: bytes) -> WorkerConfig:
    return _ADAPTER.validate_json(line)
