"""The base classes of peers, the databases in a comparison. A peer is installed, started, loaded, verified and stopped.

Invariants: a peer that loses an acknowledged write causes an error, and gets no figures. `stop` ends all of a peer's
processes, and the kernel does so if this process is killed.
"""

import base64
import http.client
import json
import secrets
import shutil
import signal
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar

import psutil

from benchmarks.harness.cluster import CALL_TIMEOUT_S, HOST, Client, Target, free_ports, pause
from benchmarks.harness.tables import FILL_CONNECTIONS, FILL_TIMEOUT_S, Tables, sample_numbers
from benchmarks.load.generators import CpuMeter, Generator, Load, OwnGenerator
from benchmarks.load.requests import ETCD_HEADERS, OPERATIONS, TABLE, etcd_body, key_name, values
from benchmarks.peers.install import Cache
from benchmarks.peers.results import COMPARED
from local.base.errors import CommandError
from local.base.processes import ProcessRecord, identify, last_lines, send, start, wait_for_end
from local.base.signals import StopRequests
from local.supervision.supervisor import Echo
from runtime.clock import SystemClock

START_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 10.0
POLL_INTERVAL_S = 0.1
# This is the precision of the start-up times of the `testing` subcommand.
START_POLL_INTERVAL_S = 0.02
# DynamoDB Local writes only about a hundred items per second on a busy machine.
SLOWEST_PER_S = 25
# How long an eventually consistent read may lag.
EVENTUAL_TIMEOUT_S = 5.0
LINES_SHOWN = 8
PROBE_KEY = "bench-probe"


class Peer(ABC):
    """A database in a comparison."""

    name: ClassVar[str]
    title: ClassVar[str]
    # The durability of an acknowledged write.
    durability: ClassVar[str]
    dialect: ClassVar[str] = "dynamodb"
    # The operations that are measured.
    operations: ClassVar[Sequence[str]] = COMPARED

    def __init__(self, stops: StopRequests, echo: Echo) -> None:
        self.stops = stops
        self.echo = echo
        self.version = ""
        # Its own load generator, if it cannot use the common one.
        self.generator: Generator | None = None

    @abstractmethod
    def install(self, cache: Cache) -> None:
        """Install whatever it needs to start. Raises CommandError if that fails."""

    @abstractmethod
    def start(self, folder: Path) -> None:
        """Start it with its data in the empty directory `folder`, and wait until it serves requests."""

    @abstractmethod
    def stop(self) -> None:
        """Stop all its processes."""

    @abstractmethod
    def target(self) -> Target:
        """The address that currently receives the load, and all its processes."""

    @abstractmethod
    def load(self, count: int) -> None:
        """Write `count` items, and read a sample back."""

    @abstractmethod
    def put_one(self, key: str, value: str) -> None:
        """Write one item."""

    @abstractmethod
    def read_one(self, key: str, *, strong: bool) -> str | None:
        """Read one item's value, or None if there is no such key."""

    def verify(self) -> None:
        """Write a new value and read it back. Raises CommandError if the reads do not return it."""
        value = secrets.token_hex(16)
        self.put_one(PROBE_KEY, value)
        stored = self.read_one(PROBE_KEY, strong=True)
        if stored != value:
            raise CommandError(f"it acknowledged {value!r}, and a strong read gave {stored!r}")
        deadline = SystemClock.monotonic() + EVENTUAL_TIMEOUT_S
        while (stored := self.read_one(PROBE_KEY, strong=False)) != value:
            if SystemClock.monotonic() > deadline:
                raise CommandError(f"after {EVENTUAL_TIMEOUT_S:g} s an eventual read gave {stored!r}, not {value!r}")
            pause(self.stops, POLL_INTERVAL_S)


class DynamoDbPeer(Peer):
    """A peer with the DynamoDB API."""

    loads_in_batches: ClassVar[bool] = False

    @property
    def _client(self) -> Client:
        return Client(self.target(), self.stops)

    def load(self, count: int) -> None:
        self._client.create_table(TABLE)
        Tables(self.target(), self.stops, lambda text: self.echo(f"{self.name}: {text}")).fill(
            count, batches=self.loads_in_batches, slowest_per_s=SLOWEST_PER_S
        )

    def put_one(self, key: str, value: str) -> None:
        self._call("PutItem", {"TableName": TABLE, "Item": {"pk": {"S": key}, "value": {"S": value}}})

    def read_one(self, key: str, *, strong: bool) -> str | None:
        request = {"TableName": TABLE, "Key": {"pk": {"S": key}}, "ConsistentRead": strong}
        stored: str | None = self._call("GetItem", request).get("Item", {}).get("value", {}).get("S")
        return stored

    def _call(self, operation: str, request: dict[str, Any]) -> dict[str, Any]:
        status, response = self._client.call(operation, request)
        if status != 200:
            raise CommandError(f"{operation} was answered {status}: {response}")
        return response


class EtcdPeer(Peer):
    """A peer that is filled and verified through etcd's JSON gateway. The measured load uses gRPC."""

    dialect = "etcd"

    def load(self, count: int) -> None:
        target = self.target()
        load = Load(
            target.host, target.port, OPERATIONS["put"], FILL_CONNECTIONS, count, FILL_TIMEOUT_S, dialect=self.dialect
        )
        filled = OwnGenerator().fill(load, CpuMeter({}), self.stops)
        if filled.errors or filled.operations != count:
            raise CommandError(f"{filled.operations} of {count} keys loaded: {filled.first_error}")
        texts = values(count)
        for number in sample_numbers(count):
            stored = self.read_one(key_name(number), strong=True)
            if stored != texts[number]:
                raise CommandError(f"a linearizable read of {key_name(number)} gave {stored!r}")
        self.echo(f"{self.name}: {count:,} keys loaded at {filled.operations_per_s:,.0f}/s")

    def put_one(self, key: str, value: str) -> None:
        self.call(self.target().port, *etcd_body("put", key, value))

    def read_one(self, key: str, *, strong: bool) -> str | None:
        response = self.call(self.target().port, *etcd_body("strong" if strong else "eventual", key))
        stored = response.get("kvs", [])
        return base64.b64decode(stored[0]["value"]).decode() if stored else None

    def call(self, port: int, path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        """Send a request to the gateway. Raises CommandError unless the response has the status 200."""
        connection = http.client.HTTPConnection(HOST, port, timeout=CALL_TIMEOUT_S)
        try:
            connection.request("POST", path, json.dumps(body), dict(ETCD_HEADERS))
            response = connection.getresponse()
            text = response.read()
            if response.status != 200:
                raise CommandError(f"{path} was answered {response.status}: {text[:500]!r}")
            members: dict[str, Any] = json.loads(text)
            return members
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise CommandError(f"no etcd answers on {HOST}:{port}: {error}") from error
        finally:
            connection.close()


class Processes:
    """The processes of one peer, each with a name and a log file."""

    def __init__(self, stops: StopRequests) -> None:
        self._stops = stops
        self._children: dict[str, Any] = {}
        self._records: dict[str, ProcessRecord] = {}
        self._logs: dict[str, Path] = {}

    def start(self, name: str, command: Sequence[str | Path], folder: Path) -> None:
        """Start a process that dies with this one. Raises CommandError if it exits at once."""
        log = folder / f"{name}.log"
        child = start([str(argument) for argument in command], log, die_with_parent=True)
        self._children[name], self._logs[name] = child, log
        record = identify(name, child.pid)
        if record is None:
            raise self._exit_error(name)
        self._records[name] = record

    def wait(self, serves: Callable[[], bool]) -> None:
        """Wait until `serves` returns True. Raises CommandError if a process exits or the wait times out."""
        deadline = SystemClock.monotonic() + START_TIMEOUT_S
        while not serves():
            if ended := pause(self._stops, START_POLL_INTERVAL_S, list(self._records.values())):
                raise self._exit_error(ended[0].name)
            if SystemClock.monotonic() > deadline:
                raise CommandError(
                    f"it did not serve within {START_TIMEOUT_S:g} s{self._log_tail(next(iter(self._logs)))}"
                )

    def watched(self) -> dict[str, psutil.Process]:
        """The processes for the CPU meter. Raises CommandError if one has exited."""
        for name, record in self._records.items():
            if not record.is_alive:
                raise self._exit_error(name)
        return {name: psutil.Process(record.pid) for name, record in self._records.items()}

    def _log_tail(self, name: str) -> str:
        lines = last_lines(self._logs[name], LINES_SHOWN)
        return "".join(f"\n    {line}" for line in lines) or " (its log is empty)"

    def _exit_error(self, name: str) -> CommandError:
        return CommandError(f"{name} has ended:{self._log_tail(name)}")

    def stop(self) -> None:
        """Send SIGTERM to all processes, and SIGKILL to those that do not exit in time."""
        running = [record for record in self._records.values() if send(record, signal.SIGTERM)]
        deadline = SystemClock.monotonic() + STOP_TIMEOUT_S
        while running and SystemClock.monotonic() < deadline:
            ended = wait_for_end(running, deadline - SystemClock.monotonic())
            running = [record for record in running if record not in ended]
        for record in running:
            send(record, signal.SIGKILL)
        for child in self._children.values():
            child.wait()
        self._children, self._records = {}, {}


class Server(DynamoDbPeer):
    """A DynamoDB emulator that runs as one process."""

    # Single puts would take more than a minute.
    loads_in_batches = True

    def __init__(self, stops: StopRequests, echo: Echo) -> None:
        super().__init__(stops, echo)
        self._processes = Processes(stops)
        self._port = 0

    @abstractmethod
    def command(self, folder: Path, port: int) -> Sequence[str | Path]:
        """The command line that starts it."""

    def start(self, folder: Path) -> None:
        (self._port,) = free_ports(folder, 1)
        self._processes.start(self.name, self.command(folder, self._port), folder)
        self._processes.wait(self._serves)

    def _serves(self) -> bool:
        try:
            return self._client.call("ListTables", {})[0] == 200
        except CommandError:
            return False

    def target(self) -> Target:
        return Target(HOST, self._port, self._processes.watched(), {})

    def stop(self) -> None:
        self._processes.stop()


def empty_folder(parent: Path, name: str) -> Path:
    """Create an empty directory, replacing any earlier one of that name."""
    folder = parent / name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    return folder
