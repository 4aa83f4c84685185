"""A self-checking workload for cluster tests: counting writers and strongly consistent readers.

Each key has one writer, which writes 1, 2, 3, ... and retries a number until it is acknowledged. Requests may be
refused or have an unknown outcome, but a read must never miss an acknowledged number, go backwards, or return a number
that was not written. This follows Jepsen's register and counter workloads. With one writer per key, each read can be
checked on its own.
"""

import json
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import pairwise

from testbed.harness.http import Answer, ConnectionLost, HttpConnection

RECONNECT_PAUSE_S = 0.05
THREAD_END_TIMEOUT_S = 30.0
# The (HTTP status, error code) pairs that an unavailable cluster may return.
FAILURES_ALLOWED = frozenset({(500, "InternalServerError"), (503, "ServiceUnavailable")})


@dataclass(slots=True)
class Register:
    """The progress of one key. Only its writer's thread updates the numbers."""

    key: str
    partition: int
    conditional: bool
    # The highest number that was acknowledged, and the highest that was sent.
    acknowledged: int = 0
    attempted: int = 0
    # The monotonic time of each acknowledgement.
    acknowledged_at: list[float] = field(default_factory=list)
    # The monotonic time of each successful read, by any reader.
    read_at: list[float] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class RegisterReport:
    violations: tuple[str, ...]
    # Counts by (operation, HTTP status or "lost", error code or reason).
    failures: Counter[tuple[str, int | str, str]]
    writes: int
    reads: int
    seconds: float

    def __str__(self) -> str:
        rate = (self.writes + self.reads) / max(self.seconds, 0.001)
        failed = ", ".join(f"{name} {status} {code}: {count}" for (name, status, code), count in self.failures.items())
        done = f"{self.writes} writes and {self.reads} strong reads in {self.seconds:.1f} s ({rate:.0f}/s)"
        return f"{done}; failures: {failed or 'none'}"


class RegisterLoad:
    """Writer and reader threads on one table whose partition key is the string `pk`."""

    def __init__(self, table: str, address: tuple[str, int], keys: dict[str, int], *, readers: int = 6) -> None:
        """`keys` maps keys to partitions. Each key gets a writer, and each of the `readers` cycles through all keys."""
        self._table = table
        self._address = address
        # Half of the keys use conditional updates, which the leader must evaluate. The others use plain puts.
        self.registers = [
            Register(key, partition, conditional=number % 2 == 1)
            for number, (key, partition) in enumerate(keys.items())
        ]
        self._readers = readers
        self._stopping = threading.Event()
        self._lock = threading.Lock()
        self._violations: list[str] = []
        self._failures: Counter[tuple[str, int | str, str]] = Counter()
        self._threads: list[threading.Thread] = []
        self._began = 0.0
        self._ended = 0.0

    @contextmanager
    def running(self) -> Iterator[RegisterLoad]:
        """Run the clients for the duration of the `with` block, and stop them even if the block raises."""
        self._began = time.monotonic()
        self._threads = [
            *(threading.Thread(target=self._write_all, args=(entry,), daemon=True) for entry in self.registers),
            *(threading.Thread(target=self._read_all, args=(number,), daemon=True) for number in range(self._readers)),
        ]
        for thread in self._threads:
            thread.start()
        try:
            yield self
        finally:
            self._stopping.set()
            for thread in self._threads:
                thread.join(THREAD_END_TIMEOUT_S)
            self._ended = time.monotonic()
            if any(thread.is_alive() for thread in self._threads):
                self._violated("a client never received a response")

    def report(self) -> RegisterReport:
        with self._lock:
            return RegisterReport(
                violations=tuple(self._violations),
                failures=Counter(self._failures),
                writes=sum(len(register.acknowledged_at) for register in self.registers),
                reads=sum(len(register.read_at) for register in self.registers),
                seconds=(self._ended or time.monotonic()) - self._began,
            )

    def acknowledged(self) -> dict[str, int]:
        return {register.key: len(register.acknowledged_at) for register in self.registers}

    def longest_write_gap_s(self, partition: int, since_s: float) -> float:
        """Return the partition's longest gap between acknowledged writes, ignoring gaps that ended by `since_s`."""
        own = [register for register in self.registers if register.partition == partition]
        return self._longest_gap_s([moment for register in own for moment in list(register.acknowledged_at)], since_s)

    def longest_read_gap_s(self, partition: int, since_s: float) -> float:
        """Return the partition's longest gap between successful reads, ignoring gaps that ended before `since_s`."""
        own = [register for register in self.registers if register.partition == partition]
        return self._longest_gap_s([moment for register in own for moment in list(register.read_at)], since_s)

    def _longest_gap_s(self, moments: list[float], since_s: float) -> float:
        moments.sort()
        before = max((moment for moment in moments if moment <= since_s), default=since_s)
        after = [moment for moment in moments if moment > since_s]
        timeline = [before, *after, self._ended or time.monotonic()]
        return max(later - earlier for earlier, later in pairwise(timeline))

    def check_final(self, http: HttpConnection) -> None:
        """Check, after the clients have stopped, that each key holds its last acknowledged or last attempted number."""
        for register in self.registers:
            response = http.call("GetItem", self._read_request(register))
            self._check_read(register, self._value(response), register.acknowledged, "at the end")

    def _write_all(self, register: Register) -> None:
        with HttpConnection(*self._address) as http:
            while not self._stopping.is_set():
                self._write_next(http, register)

    def _write_next(self, http: HttpConnection, register: Register) -> None:
        number = register.acknowledged + 1
        retried = register.attempted == number
        register.attempted = number
        if register.conditional:
            name, request = "UpdateItem", self._update_request(register, number)
        else:
            name, request = "PutItem", self._put_request(register, number)
        response = self._call(http, name, request)
        if response is None:
            return
        if response.status == 200:
            register.acknowledged = number
            register.acknowledged_at.append(time.monotonic())
        elif response.error[0] == "ConditionalCheckFailedException" and retried:
            # An earlier attempt with an unknown outcome may have succeeded. Read the item to find out.
            self._resolve(http, register, number)
        else:
            self._violated(f"{name} of {register.key} {number}: {response.status} {response.body[:300]!r}")

    def _resolve(self, http: HttpConnection, register: Register, number: int) -> None:
        response = self._call(http, "GetItem", self._read_request(register))
        if response is None:
            return
        value = self._value(response)
        if value == number:
            register.acknowledged = number
        else:
            self._violated(f"{register.key}: condition on {number - 1} failed, but it holds {value}")

    def _read_all(self, first: int) -> None:
        seen = [0] * len(self.registers)
        position = first
        with HttpConnection(*self._address) as http:
            while not self._stopping.is_set():
                position = (position + 1) % len(self.registers)
                register = self.registers[position]
                # Compute this before sending the read, which must reflect every write acknowledged until then.
                expected = max(register.acknowledged, seen[position])
                response = self._call(http, "GetItem", self._read_request(register))
                if response is not None:
                    value = self._value(response)
                    self._check_read(register, value, expected, "by a strong reader")
                    seen[position] = max(seen[position], value)
                    register.read_at.append(time.monotonic())

    def _check_read(self, register: Register, value: int, expected: int, when: str) -> None:
        if value < expected:
            self._violated(f"{register.key} went back {when}: {value} read, {expected} was acknowledged or read before")
        elif value > register.attempted:
            self._violated(f"{register.key} holds {value}, but only {register.attempted} were ever written")

    def _call(self, http: HttpConnection, name: str, request: object) -> Answer | None:
        """Return the response, or record the failure and return None if the cluster could not serve the request."""
        try:
            response = http.call(name, request)
        except ConnectionLost as lost:
            self._failed(name, "lost", str(lost))
            # Do not spin on refused connections while the router is down or stopping.
            self._stopping.wait(RECONNECT_PAUSE_S)
            return None
        if response.status < 500:
            if response.status == 200 or name != "GetItem":
                return response
            self._violated(f"GetItem: {response.status} {response.body[:300]!r}")
            return None
        failure = (response.status, response.error[0])
        if failure not in FAILURES_ALLOWED:
            self._violated(f"{name}: {response.status} {response.body[:300]!r}")
        self._failed(name, *failure)
        return None

    def _failed(self, name: str, status: int | str, code: str) -> None:
        with self._lock:
            self._failures[name, status, code] += 1

    def _violated(self, text: str) -> None:
        with self._lock:
            self._violations.append(text)

    def _read_request(self, register: Register) -> dict[str, object]:
        return {"TableName": self._table, "Key": {"pk": {"S": register.key}}, "ConsistentRead": True}

    def _put_request(self, register: Register, number: int) -> dict[str, object]:
        return {"TableName": self._table, "Item": {"pk": {"S": register.key}, "v": {"N": str(number)}}}

    def _update_request(self, register: Register, number: int) -> dict[str, object]:
        condition = "v = :before" if number > 1 else "attribute_not_exists(pk)"
        values = {":v": {"N": str(number)}} | ({":before": {"N": str(number - 1)}} if number > 1 else {})
        return {
            "TableName": self._table,
            "Key": {"pk": {"S": register.key}},
            "UpdateExpression": "SET v = :v",
            "ConditionExpression": condition,
            "ExpressionAttributeValues": values,
        }

    @staticmethod
    def _value(response: Answer) -> int:
        item = json.loads(response.body).get("Item")
        return int(item["v"]["N"]) if item else 0
