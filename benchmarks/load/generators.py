"""Runs a load generator, either the built-in one or wrk, and reads its results.

Invariants: no generator outlives the call that started it. If a generator fails, the call raises an error and returns
no figures.
"""

import contextlib
import json
import os
import selectors
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import psutil

from benchmarks.load.requests import DIALECTS, OPEN, Access, Operation, RequestSet
from local.base.errors import CommandError, InterruptedByUser
from local.base.signals import StopRequests
from runtime.clock import SystemClock

WRK_SCRIPT = Path(__file__).with_name("wrk.lua")
# A generator has failed if it prints nothing for this long after its run should have ended.
OUTPUT_TIMEOUT_S = 30.0
# The number of request bodies that a slow machine builds per second before the generator is ready.
BODIES_PER_S = 20_000
READ_BYTES = 64 * 1024
WARM_UP_S_MAX = 1.0


def warm_up_s(measured_s: float) -> float:
    """How long to warm up before a measurement of `measured_s`."""
    return min(WARM_UP_S_MAX, measured_s)


@dataclass(frozen=True, slots=True)
class Measurement:
    """The result of one run. `operations` counts 2xx responses, and `cpu_percent` is per process, of one core."""

    operation: str
    connections: int
    operations: int
    elapsed_s: float
    p50_ms: float
    p99_ms: float
    max_ms: float
    errors: int
    first_error: str
    cpu_percent: Mapping[str, float | None]
    # The fewest operations in any whole second. Only the built-in generator counts them.
    worst_second: int | None = None

    @property
    def operations_per_s(self) -> float:
        return self.operations / self.elapsed_s if self.elapsed_s else 0.0


@dataclass(frozen=True, slots=True)
class Load:
    """What to send, and where. Requests are sent at `rate` per second, or in closed loops if it is None."""

    host: str
    port: int
    operation: Operation
    connections: int
    keys: int
    seconds: float
    dialect: str = "dynamodb"
    rate: float | None = None
    access: Access = OPEN
    # Only for the built-in generator: the size of the values of `LargeRequests`, and the choice of items.
    value_bytes: int = 0
    is_zipfian: bool = False


class Generator(Protocol):
    """A program that puts load on an endpoint."""

    name: str

    def run(self, load: Load, meter: CpuMeter, stops: StopRequests) -> Measurement:
        """Run once. Raises CommandError if the generator fails, and InterruptedByUser after Ctrl-C."""
        ...


class CpuMeter:
    """Measures the CPU time of given processes, and of everything else on the machine, between `start` and `stop`."""

    LOAD = "load"
    # Shown with the results, because other programs on the machine lower them.
    OTHERS = "others"

    def __init__(self, processes: Mapping[str, psutil.Process]) -> None:
        self._processes = dict(processes)
        self._before: dict[str, float] = {}
        self._began = 0.0

    @property
    def names(self) -> list[str]:
        """The names of the cluster's processes, followed by LOAD and OTHERS."""
        return [name for name in self._processes if name != self.LOAD] + [self.LOAD, self.OTHERS]

    def start(self, generator_pid: int) -> None:
        self._processes[self.LOAD] = psutil.Process(generator_pid)
        self._before = self._read()
        self._began = SystemClock.monotonic()

    def stop(self) -> dict[str, float | None]:
        """The percentage of one core that each process has used since `start`, or None if it has ended."""
        elapsed_s = SystemClock.monotonic() - self._began
        after = self._read()
        return {
            name: max(0.0, after[name] - self._before[name]) / elapsed_s * 100
            if name in after and name in self._before
            else None
            for name in self.names
        }

    def _read(self) -> dict[str, float]:
        seconds = {}
        for name, process in self._processes.items():
            with contextlib.suppress(psutil.Error):
                times = process.cpu_times()
                seconds[name] = times.user + times.system
        machine = psutil.cpu_times()
        busy_s = sum(machine) - machine.idle - getattr(machine, "iowait", 0.0)
        # A guest's time is counted in user as well.
        busy_s -= getattr(machine, "guest", 0.0) + getattr(machine, "guest_nice", 0.0)
        seconds[self.OTHERS] = busy_s - sum(seconds.values())
        return seconds


class Child:
    """A child process whose output is read as it arrives. `title` is its name in error messages."""

    def __init__(self, process: subprocess.Popen[bytes], stops: StopRequests, title: str) -> None:
        self.process = process
        self._title = title
        self._stops = stops
        self._text = b""

    def read_line(self, timeout_s: float) -> bytes:
        """The next line. Raises CommandError if the output ends, or if none arrives for `timeout_s`."""
        while b"\n" not in self._text:
            if not self._read_more(timeout_s):
                raise CommandError(f"{self._title} ended with exit status {self.process.wait()}")
        line, _, self._text = self._text.partition(b"\n")
        return line

    def read_all(self, timeout_s: float) -> bytes:
        """The rest of the output, up to its end."""
        while self._read_more(timeout_s):
            pass
        return self._text

    def wait_without_reaping(self) -> None:
        """Wait for it to exit, such that its CPU time can still be read."""
        os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOWAIT)

    def _read_more(self, timeout_s: float) -> bool:
        stdout = self.process.stdout
        assert stdout is not None, "started with a pipe"
        with selectors.DefaultSelector() as selector:
            selector.register(stdout, selectors.EVENT_READ)
            selector.register(self._stops.wake, selectors.EVENT_READ)
            ready = {key.fileobj for key, _ in selector.select(timeout_s)}
        if self._stops.take():
            raise InterruptedByUser
        if not ready:
            raise CommandError(f"{self._title} said nothing for {timeout_s:g} s")
        more = os.read(stdout.fileno(), READ_BYTES)
        self._text += more
        return bool(more)


@contextlib.contextmanager
def started(
    command: list[str],
    stops: StopRequests,
    title: str = "the load generator",
    environment: Mapping[str, str] | None = None,
) -> Iterator[Child]:
    """Start a process, and kill it at the end of the block if it is still running."""
    # In a separate session, Ctrl-C reaches only the benchmark, which then stops everything in order.
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True, bufsize=0, env=environment
    ) as process:
        try:
            yield Child(process, stops, title)
        finally:
            process.kill()


class OwnGenerator:
    """Runs the built-in generator, own_generator.py."""

    name = "own"

    def run(self, load: Load, meter: CpuMeter, stops: StopRequests) -> Measurement:
        """Request random items for `load.seconds`."""
        return self._run(load, meter, stops, each_once=False)

    def fill(self, load: Load, meter: CpuMeter, stops: StopRequests) -> Measurement:
        """Request every item once, within `load.seconds`."""
        return self._run(load, meter, stops, each_once=True)

    def _run(self, load: Load, meter: CpuMeter, stops: StopRequests, *, each_once: bool) -> Measurement:
        command = [sys.executable, "-P", "-m", "benchmarks.load.own_generator"]
        command += ["--host", load.host, "--port", str(load.port)]
        command += ["--operation", load.operation.name, "--connections", str(load.connections)]
        command += ["--keys", str(load.keys), "--seconds", str(load.seconds)]
        command += ["--dialect", load.dialect]
        command += ["--value-bytes", str(load.value_bytes)] if load.value_bytes else []
        command += ["--zipfian"] if load.is_zipfian else []
        command += ["--each-once"] if each_once else []
        command += ["--rate", str(load.rate)] if load.rate is not None else []
        command += ["--ca-file", load.access.ca_file] if load.access.ca_file else []
        environment = dict(os.environ)
        if (key := load.access.credentials) is not None:
            command += ["--access-key", key.access_key]
            environment["AWS_SECRET_ACCESS_KEY"] = key.secret
        with started(command, stops, environment=environment) as child:
            # The generator first builds all request bodies, of which there may be a million.
            child.read_line(OUTPUT_TIMEOUT_S + load.keys / BODIES_PER_S)
            meter.start(child.process.pid)
            assert child.process.stdin is not None, "started with a pipe"
            child.process.stdin.write(b"go\n")
            summary = json.loads(child.read_line(load.seconds + OUTPUT_TIMEOUT_S))
            cpu_percent = meter.stop()
        return Measurement(
            operation=load.operation.name, connections=load.connections, cpu_percent=cpu_percent, **summary
        )


class WrkGenerator:
    """Runs wrk with wrk.lua. Its percentiles include error responses."""

    name = "wrk"

    def __init__(self, program: str, threads: int | None = None) -> None:
        self._program = program
        self._threads = threads or max(1, (os.cpu_count() or 1) // 2)

    def run(self, load: Load, meter: CpuMeter, stops: StopRequests) -> Measurement:
        """Request random items for `load.seconds`, rounded up to whole seconds."""
        if load.rate is not None or load.access != OPEN:
            raise ValueError("wrk supports neither a rate nor a secure cluster")
        threads = min(load.connections, self._threads)
        host = f"[{load.host}]" if ":" in load.host else load.host
        with tempfile.NamedTemporaryFile("w", prefix="trizone-bench-", suffix=".txt", encoding="utf-8") as file:
            file.write(wrk_file(DIALECTS[load.dialect](load.operation, load.keys)))
            file.flush()
            command = [self._program, "--threads", str(threads), "--connections", str(load.connections)]
            command += ["--duration", f"{-int(-load.seconds // 1)}s", "--timeout", f"{OUTPUT_TIMEOUT_S:g}s"]
            command += ["--script", str(WRK_SCRIPT), f"http://{host}:{load.port}/", "--", file.name]
            command += [str(threads)] if load.operation.in_order else []
            with started(command, stops) as child:
                meter.start(child.process.pid)
                output = child.read_all(load.seconds + OUTPUT_TIMEOUT_S)
                child.wait_without_reaping()
                cpu_percent = meter.stop()
        return read_wrk(output.decode(errors="replace"), load, cpu_percent)


def wrk_file(requests: RequestSet) -> str:
    """The requests in the format that wrk.lua reads: the path, the headers, an empty line and the bodies."""
    lines = [requests.path]
    lines += [f"{name}: {value}" for name, value in requests.headers.items()]
    lines += ["", *requests.bodies]
    return "\n".join(lines) + "\n"


def read_wrk(output: str, load: Load, cpu_percent: Mapping[str, float | None]) -> Measurement:
    """Parse the result on the last line of wrk's output. Raises CommandError if there is none."""
    last = output.strip().rpartition("\n")[2]
    try:
        summary = json.loads(last)
    except ValueError:
        raise CommandError(f"wrk gave no result:\n{output}") from None
    refused, broken = summary["status_errors"], summary["broken"]
    return Measurement(
        operation=load.operation.name,
        connections=load.connections,
        operations=summary["requests"] - refused,
        elapsed_s=summary["duration_us"] / 1e6,
        p50_ms=summary["p50_us"] / 1000,
        p99_ms=summary["p99_us"] / 1000,
        max_ms=summary["max_us"] / 1000,
        errors=refused + broken,
        first_error=f"{refused} answers with status 400 or above, {broken} socket errors" if refused + broken else "",
        cpu_percent=cpu_percent,
    )
