"""Load on etcd in its own protocol: h2load over gRPC, a connection with one call under way for each client.

Called by peers.clusters. Invariants: what is counted was answered with content, for gRPC reports an error with HTTP's
status 200; every run ends by itself after its seconds. h2load sends one body: all requests are about one key, which
costs etcd no more than many do.
"""

from __future__ import annotations

import math
import os
import re
import tempfile
from collections.abc import Mapping
from pathlib import Path

from bench_generators import SILENCE_S, CpuMeter, Load, Measured, started
from bench_requests import VALUE_CHARACTERS, key_name, values
from etcd_messages import PATHS, WRITES, message

from local.base.errors import CommandError
from local.base.signals import StopRequests

# Of each message: a byte for its compression and four for its length.
PREFIX_BYTES = 5
# An answer names its cluster, its member and its revision at least.
ANSWER_BYTES_MIN = PREFIX_BYTES + 10


def read_h2load(output: str, log: str, load: Load, cpu_percent: Mapping[str, float | None]) -> Measured:
    """The result in h2load's output and its log of requests. Raises CommandError when there is none that counts."""
    requests = re.search(r"^requests: .* (\d+) succeeded, (\d+) failed, (\d+) errored", output, re.MULTILINE)
    traffic = re.search(r"\((\d+)\) data$", output, re.MULTILINE)
    latencies_ms = sorted(int(line.split("\t")[2]) / 1000 for line in log.splitlines())
    if requests is None or traffic is None or not latencies_ms:
        raise CommandError(f"h2load gave no result:\n{output}")
    succeeded, failed, errored = map(int, requests.groups())
    values_read = 0 if load.operation.name in WRITES else load.operation.items
    least = ANSWER_BYTES_MIN + values_read * VALUE_CHARACTERS
    if int(traffic[1]) < succeeded * least:
        raise CommandError(f"etcd answered {succeeded} calls with {traffic[1]} bytes: some were errors")
    return Measured(
        operation=load.operation.name,
        connections=load.connections,
        operations=succeeded,
        elapsed_s=float(math.ceil(load.seconds)),
        p50_ms=latencies_ms[len(latencies_ms) // 2],
        p99_ms=latencies_ms[len(latencies_ms) * 99 // 100],
        max_ms=latencies_ms[-1],
        errors=failed + errored,
        first_error=f"{failed} calls failed, {errored} were broken off" if failed + errored else "",
        cpu_percent=cpu_percent,
    )


class GrpcGenerator:
    """h2load with one thread, as wrk has one."""

    name = "h2load"

    def __init__(self, program: str) -> None:
        self._program = program

    def run(self, load: Load, meter: CpuMeter, stops: StopRequests) -> Measured:
        """One call after the other on each connection, for `load.seconds`, rounded up to whole seconds."""
        items = [(key_name(number).encode(), values(1)[0].encode()) for number in range(load.operation.items)]
        path, body = PATHS[load.operation.name], message(load.operation.name, items)
        with tempfile.TemporaryDirectory(prefix="trizone-bench-") as folder:
            data, log = Path(folder) / "body", Path(folder) / "log"
            data.write_bytes(body)
            command = [self._program, "--threads=1", f"--clients={load.connections}", "--max-concurrent-streams=1"]
            command += [f"--duration={math.ceil(load.seconds)}", f"--data={data}", f"--log-file={log}"]
            command += ["--header=content-type: application/grpc", "--header=te: trailers"]
            with started([*command, f"http://{load.host}:{load.port}{path}"], stops) as child:
                meter.start(child.process.pid)
                output = child.read_all(load.seconds + SILENCE_S)
                # Ended, but not reaped: its CPU time can still be read.
                os.waitid(os.P_PID, child.process.pid, os.WEXITED | os.WNOWAIT)
                cpu_percent = meter.stop()
            found = log.read_text(encoding="ascii") if log.exists() else ""
        return read_h2load(output.decode(errors="replace"), found, load, cpu_percent)
