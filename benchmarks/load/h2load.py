"""Puts load on etcd over gRPC with h2load, which keeps one call in flight on each connection.

gRPC reports errors with the HTTP status 200, so a run counts only if its responses have content. h2load sends a single
request body, so all requests use the same key. That costs etcd no more than many keys do.
"""

import math
import re
import tempfile
from collections.abc import Mapping
from pathlib import Path

from benchmarks.load.etcd_messages import PATHS, WRITES, message
from benchmarks.load.generators import OUTPUT_TIMEOUT_S, CpuMeter, Load, Measurement, started
from benchmarks.load.requests import VALUE_CHARACTERS, key_name, values
from local.base.errors import CommandError
from local.base.signals import StopRequests

# Each message starts with a compression flag of one byte and a length of four.
PREFIX_BYTES = 5
# A response contains at least the cluster id, the member id and the revision.
RESPONSE_BYTES_MIN = PREFIX_BYTES + 10


def read_h2load(output: str, log: str, load: Load, cpu_percent: Mapping[str, float | None]) -> Measurement:
    """Parse h2load's output and request log. Raises CommandError if they hold no valid result."""
    requests = re.search(r"^requests: .* (\d+) succeeded, (\d+) failed, (\d+) errored", output, re.MULTILINE)
    traffic = re.search(r"\((\d+)\) data$", output, re.MULTILINE)
    latencies_ms = sorted(int(line.split("\t")[2]) / 1000 for line in log.splitlines())
    if requests is None or traffic is None or not latencies_ms:
        raise CommandError(f"h2load gave no result:\n{output}")
    succeeded, failed, errored = map(int, requests.groups())
    values_read = 0 if load.operation.name in WRITES else load.operation.items
    bytes_min = RESPONSE_BYTES_MIN + values_read * VALUE_CHARACTERS
    if int(traffic[1]) < succeeded * bytes_min:
        raise CommandError(f"etcd answered {succeeded} calls with {traffic[1]} bytes: some were errors")
    return Measurement(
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
    """Runs h2load with one thread, like wrk in the same comparison."""

    name = "h2load"

    def __init__(self, program: str) -> None:
        self._program = program

    def run(self, load: Load, meter: CpuMeter, stops: StopRequests) -> Measurement:
        """Send calls in closed loops for `load.seconds`, rounded up to whole seconds."""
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
                output = child.read_all(load.seconds + OUTPUT_TIMEOUT_S)
                child.wait_without_reaping()
                cpu_percent = meter.stop()
            log_text = log.read_text(encoding="ascii") if log.exists() else ""
        return read_h2load(output.decode(errors="replace"), log_text, load, cpu_percent)
