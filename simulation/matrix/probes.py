"""Sends requests to every partition during a run of the matrix, and measures interruptions and latencies."""

import math
from collections import defaultdict
from itertools import count
from statistics import median_low
from typing import Any

from dynamo.keys import KeyAttribute, KeySchema
from simulation.matrix.activities import Activity
from simulation.matrix.faults import GAP_S_MAX
from simulation.workloads.probe import Probe

PROBE_INTERVAL_S = 0.2
# A request may take this much longer than usual, or twice as long.
_EXTRA_S = 0.05


def _key_in(quarter: int, prefix: str) -> dict[str, Any]:
    """Return a key in this quarter of the hash range."""
    schema, keys = KeySchema(KeyAttribute("k", "S"), None), ({"k": {"S": f"{prefix}{n}"}} for n in count())
    return next(key for key in keys if schema.item_key_of_key(key)[0] >> 6 == quarter)


class Probes(Probe):
    """Writes and reads each partition through each router in turn, without waiting for earlier responses."""

    def __init__(self, activity: Activity) -> None:
        super().__init__(activity.home.context, PROBE_INTERVAL_S)
        self.longest_gap_s = 0.0
        self.gap_s_max = GAP_S_MAX
        # Whether requests may fail, because a failover can outlast their timeout.
        self.may_fail = False
        self._sends_others = True
        # Raised in the next round, because an exception in a task would go unnoticed.
        self._problem = ""
        self._measured_from_s = math.inf
        self._succeeded_at: dict[str, float] = {}
        # By the name of a probe and its router.
        self._latencies_s: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
        # One key in each partition, including the child of a split.
        quarters, table = (0, 1, 2) if activity.knobs.splits else (0, 2), {"TableName": self.name}
        keys = {quarter: _key_in(quarter, "p") for quarter in quarters}
        # The probes that are sent in every round, and those that take turns until latencies are compared.
        self._always: dict[str, dict[str, Any]] = {
            f"PutItem {number}": table | {"Item": key} for number, key in keys.items()
        }
        self._always |= {
            f"GetItem {number}": table | {"Key": key, "ConsistentRead": True} for number, key in keys.items()
        }
        self._others: dict[str, dict[str, Any]] = {
            "Scan": table,
            "TransactGetItems": {"TransactItems": [{"Get": table | {"Key": _key_in(one, "g")}} for one in quarters]},
            "TransactWriteItems": {"TransactItems": [{"Put": table | {"Item": _key_in(one, "w")}} for one in quarters]},
            **{f"GetItem {number} eventually": table | {"Key": key} for number, key in keys.items() if number != 1},
        }

    def send_all(self, number: int = 0) -> None:
        for name in self._always:
            self._note_gap(name)
        others = list(self._others) if self._sends_others else []
        if self.clients.now < self._measured_from_s:
            others = others[number % len(self._others) :][:1]
        for name in (*self._always, *others):
            self.clients.loop.create_task(self._send_one(name, f"r{number % 2 + 1}"))
        if self._problem:
            raise self.violation(self._problem)
        if self.clients.last_failure and not self.may_fail:
            raise self.context.world.violation(f"a request to a healthy router failed: {self.clients.last_failure}")
        self.clients.later(PROBE_INTERVAL_S, lambda: self.send_all(number + 1))

    def stop(self) -> None:
        """Send only single writes and strong reads from now on, so that no transaction stays open."""
        self._sends_others = False

    def measure_from_now(self, *, has_time_for_rounds: bool) -> None:
        """Require every later probe to succeed. Without `has_time_for_rounds`, only the simple ones are sent."""
        self._measured_from_s, self._sends_others = self.clients.now, has_time_for_rounds

    async def _send_one(self, name: str, router_id: str) -> None:
        sent_at = self.clients.now
        response = await self.clients.send(router_id, name.split()[0], self._always.get(name) or self._others[name])
        if response.is_ok:
            self._latencies_s[name, router_id].append((sent_at, self.clients.now - sent_at))
            if name in self._always:
                self._note_gap(name)
                self._succeeded_at[name] = self.clients.now
        elif sent_at >= self._measured_from_s and response.code != "TransactionCanceledException":
            self._problem = f"{name}, sent to {router_id} at {sent_at:.1f} s, failed: {response.code}"

    def _note_gap(self, name: str) -> None:
        gap_s = self.clients.now - self._succeeded_at.setdefault(name, self.clients.now)
        self.longest_gap_s = max(self.longest_gap_s, gap_s)
        if gap_s > self.gap_s_max:
            self._problem = f"no {name} has succeeded for {gap_s:.1f} s"

    def usual_s(self) -> dict[str, float]:
        """Return the median latency of each probe."""
        by_name: dict[str, list[float]] = defaultdict(list)
        for (name, _), samples in self._latencies_s.items():
            by_name[name] += [seconds for _, seconds in samples]
        return {name: median_low(seconds) for name, seconds in by_name.items()}

    def check_latencies(self, usual_s: dict[str, float]) -> None:
        """Raise Violation unless each probe's median through each router is about the usual one."""
        for (name, router_id), samples in self._latencies_s.items():
            recent_s = sorted(took for at, took in samples if at >= self._measured_from_s) or [math.inf]
            # A transaction sends so many messages that the network's random delays hit every second one.
            seconds = recent_s[len(recent_s) // (4 if name.startswith("Transact") else 2)]
            if seconds > max(2 * usual_s[name], usual_s[name] + _EXTRA_S):
                raise self.violation(
                    f"{name} through {router_id} takes {seconds:.3f} s instead of {usual_s[name]:.3f} s"
                )
