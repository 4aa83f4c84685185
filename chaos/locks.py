"""Measures how long transactions lock items, by polling the nodes from a separate thread.

Durations are those that the partitions report, from a partition's vote to the end of the transaction, across any leader
changes. A node reports only its last 100 locks, so some can be missed under heavy load or when it is killed.
"""

import threading
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from chaos.metrics import AFTERMATH_S, is_charged
from chaos.result import FaultLock, FaultSpan, Locks
from chaos.targets.base import Target
from testbed.histories.percentiles import percentile
from topology.base.addresses import join_address
from wire import data_pb2 as pb
from wire.channels import Channels
from wire.tls import Certificates
from wire.transaction_reports import fetch_transactions

# A node keeps only its last 100 finished transactions, so poll before they are evicted.
POLL_INTERVAL_S = 0.1
RESPONSE_TIMEOUT_S = 0.4
END_TIMEOUT_S = 10.0
# A lock that is still held this long after the last client has stopped counts as leaked.
RELEASE_TIMEOUT_S = 3.0


@dataclass(frozen=True, slots=True)
class Lock:
    """The lock that one partition held for one transaction. Times are seconds since the load began."""

    ended_s: float
    locked_ms: int

    @property
    def began_s(self) -> float:
        """The time at which the partition voted."""
        return self.ended_s - self.locked_ms / 1000


class LockWatch:
    def __init__(self, target: Target, certificates: Certificates | None = None) -> None:
        self._target = target
        self._channels = Channels({}, certificates)
        self._cluster_id = target.status().cluster_id
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._run, name="locks", daemon=True)
        self._zero_s = time.monotonic()
        # Keyed by transaction id and partition.
        self._locks: dict[tuple[bytes, int], Lock] = {}
        self._open: set[tuple[bytes, int]] = set()
        self._before_run: set[tuple[bytes, int]] = set()
        # Each node's last reported count of recovered transactions. The count restarts with the node.
        self._recovered: dict[str, int] = {}
        self.recovered = 0

    def begin(self, zero_s: float) -> None:
        """Start polling. The monotonic time `zero_s` is the origin of the run's clock."""
        self._zero_s = zero_s
        self._poll()
        self.discard_earlier()
        self._thread.start()

    def discard_earlier(self) -> None:
        """Exclude what has been noted so far. A node also reports the transactions that preceded the run."""
        self._before_run, self.recovered = self._locks.keys() - self._open, 0

    def stop(self) -> None:
        """Stop polling, after giving open locks up to RELEASE_TIMEOUT_S to be released."""
        self._ending.set()
        if self._thread.is_alive():
            self._thread.join(END_TIMEOUT_S)
            self._poll()
            # A client can receive the cancellation of a transaction before its items are unlocked.
            until_s = time.monotonic() + RELEASE_TIMEOUT_S
            while self._open and time.monotonic() < until_s:
                time.sleep(POLL_INTERVAL_S)
                self._poll()
        self._channels.close()

    def _run(self) -> None:
        while not self._ending.wait(POLL_INTERVAL_S):
            self._poll()

    def _poll(self) -> None:
        nodes = [member.name for member in self._target.members if not member.is_router]
        self._channels.set_addresses({node: join_address(*self._target.grpc_address(node)) for node in nodes})
        answers = fetch_transactions(self._channels, self._cluster_id, RESPONSE_TIMEOUT_S)
        self.note([answer for answer in answers.values() if not isinstance(answer, str)], time.time_ns() // 1_000_000)

    def note(self, replies: Iterable[pb.TransactionsReply], wall_ms: int) -> None:
        """Record the nodes' replies, which arrived at the wall-clock time `wall_ms`."""
        now_s = time.monotonic() - self._zero_s
        for reply in replies:
            # A lock stays open until its partition's leader no longer reports it. Silence does not release it.
            self._open = {place for place in self._open if place[1] not in reply.led_partitions}
            for ended in reply.ended:
                # A fault may have skewed the node's clock, so clamp times that are in the future.
                ago_s = max(0.0, (wall_ms - ended.ended_at_ms) / 1000)
                self._keep_longest((ended.id, ended.partition), Lock(now_s - ago_s, ended.locked_ms))
            for held in reply.open:
                self._open.add((held.id, held.partition))
                self._keep_longest((held.id, held.partition), Lock(now_s, held.locked_ms))
            before = self._recovered.get(reply.node_id, 0)
            self.recovered += reply.recovered - (before if reply.recovered >= before else 0)
            self._recovered[reply.node_id] = reply.recovered

    def _keep_longest(self, place: tuple[bytes, int], lock: Lock) -> None:
        """A leader reports an end when it proposes it. If that entry is lost, its successor reports a longer lock."""
        if place not in self._locks or lock.locked_ms > self._locks[place].locked_ms:
            self._locks[place] = lock

    def result(self, faults: Sequence[FaultSpan]) -> Locks:
        """Summarize the locks. One whose end was not seen counts with the duration that was last reported."""
        locks = [lock for place, lock in self._locks.items() if place not in self._before_run]
        times_ms = sorted(float(lock.locked_ms) for lock in locks)
        return Locks(
            seen=len(locks),
            p50_ms=percentile(times_ms, 0.5),
            p99_ms=percentile(times_ms, 0.99),
            max_ms=times_ms[-1] if times_ms else 0.0,
            recovered=self.recovered,
            open_at_end=len(self._open),
            after_faults=tuple(_longest_lock(number, faults, locks) for number in range(len(faults))),
        )


def _longest_lock(number: int, faults: Sequence[FaultSpan], locks: Iterable[Lock]) -> FaultLock:
    """Return the longest lock that is charged to a fault."""
    fault = faults[number]
    near = [lock for lock in locks if lock.ended_s >= fault.began_s and lock.began_s <= fault.ended_s + AFTERMATH_S]
    times_ms = [lock.locked_ms for lock in near if is_charged(fault, faults, lock.began_s, lock.ended_s)]
    return FaultLock(fault=number, seen=len(times_ms), max_ms=float(max(times_ms, default=0)))
