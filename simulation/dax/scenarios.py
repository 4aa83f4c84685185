"""Scenarios that check the guarantees of a healthy cache cluster other than coherence. They run after the faults.

Every scenario needs all nodes to be caching, and scenarios that replace the leader must come last. Each raises
Violation if it fails.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from dynamo.errors import DynamoError
from simulation.base.dax_plan import DRIFT_MAX
from simulation.dax.clients import DaxClients
from simulation.dax.model import Conditions
from simulation.dax.nodes import CacheCluster, CacheProcess

_REQUEST_S_MAX = 5.0
# Long enough for a value to reach every node.
_SPREAD_S = 0.1
_TTL_S = 3.0
# Upper bound for one round: a failed write that also defines an attribute list, and a read.
_ROUND_S_MAX = 1.2
# Longer than a lease, and longer than a replica waits for a lease.
_OUTAGE_S = 4.0
# The maximum time until the other nodes have a new leader, assuming no clock drift.
_FAILOVER_S_MAX = {"stop": 1.8, "kill": 3.2, "pause": 6.2}
_GIVE_WAY_S_MAX = 13.0
_FOREVER_S = 3600.0


class Scenarios:
    def __init__(self, cluster: CacheCluster, clients: DaxClients) -> None:
        self._cluster = cluster
        self._clients = clients
        self._world = cluster.world
        self._rng = cluster.world.random_stream("dax/scenarios")

    def bypass_stays_unseen_until_the_ttl(self) -> None:
        """Check that a write that bypasses DAX is hidden until the TTL ends, despite reads and failed writes."""
        world, key = self._world, "bypassed"
        began_s, value = world.now, self._cache_everywhere(key, _TTL_S)
        expired_s, item = world.now + _TTL_S / (1 - DRIFT_MAX), self._clients.new_item(key)
        self._cluster.database.put(item)
        while world.now < began_s + _TTL_S / (1 + DRIFT_MAX) - _ROUND_S_MAX:
            writer = self._any_process()
            failure = writer.life.loop.create_task(self._fail_to_write(writer, key))
            self._wait(self._rng.uniform(0.0, 2 * self._cluster.plan.database_latency_s))
            if (found := self._read(key)) != value:
                raise world.violation(f"a read returned {found!r} before the TTL of {value!r} had ended")
            world.run_until(world.now + _REQUEST_S_MAX, failure.done)
            self._wait(_SPREAD_S)
            self._expect_everywhere(key, value, "after a failed write")
        world.run_until(expired_s + _SPREAD_S)
        if (found := self._read(key)) != item["v"]["S"]:
            raise world.violation(f"a read returned {found!r} after its TTL had ended")

    def idle_cluster_writes_nothing(self) -> None:
        before = self._cluster.record_writes
        self._wait(_OUTAGE_S)
        if self._cluster.record_writes != before:
            raise self._world.violation("an idle cache cluster writes to the database")

    def hits_continue_during_an_outage(self, conditions: Conditions) -> None:
        key = "outage"
        value = self._cache_everywhere(key)
        ends_s = self._world.now + _OUTAGE_S
        conditions.cut_until_s = dict.fromkeys(self._cluster.processes, ends_s)
        while self._world.now < ends_s:
            self._wait(0.2)
            self._expect_everywhere(key, value, "while the database is down")
        # Wait until the requests that were sent during the outage have timed out.
        self._wait(self._cluster.settings.timeouts.operation_ms / 1000 / (1 - DRIFT_MAX))

    def leader_without_a_database_gives_way(self, conditions: Conditions) -> None:
        """Check that a leader without database access is replaced, or else a dead member would block writes forever."""
        cluster, leader = self._cluster, self._cluster.leader()
        if leader is None or len(cluster.processes) == 1:
            return
        conditions.cut_until_s[leader.node_id] = self._world.now + _FOREVER_S
        other = self._rng.choice([node_id for node_id in cluster.processes if node_id != leader.node_id])
        cluster.kill(other, _SPREAD_S)
        self._wait(_GIVE_WAY_S_MAX / (1 - DRIFT_MAX))
        writer = cluster.processes[other]
        self._do(writer, partial(self._clients.write, writer, "put", ["gives way"]))

    def caches_outlive_a_failover(self) -> None:
        """Check that the other nodes keep their entries when the leader is stopped, killed or paused."""
        cluster, key = self._cluster, "failover"
        value, leader = self._cache_everywhere(key), cluster.leader()
        if leader is None or len(cluster.processes) == 1:
            return
        how = self._rng.choice(list(_FAILOVER_S_MAX))
        self._world.trace_event(f"failover scenario: {how} the leader {leader.node_id}")
        if how == "pause":
            leader.life.pause(_FOREVER_S)
            del cluster.processes[leader.node_id]
            cluster.suspended.append(leader)
        elif how == "kill":
            cluster.kill(leader.node_id, _FOREVER_S)
        else:
            cluster.stop(leader.node_id, _FOREVER_S)
        self._wait(_FAILOVER_S_MAX[how] / (1 - DRIFT_MAX))
        if cluster.leader() in (None, leader):
            raise self._world.violation(f"there is no new leader {_FAILOVER_S_MAX[how]} s after a {how}")
        self._expect_everywhere(key, value, f"after a failover ({how})")

    def _cache_everywhere(self, key: str, ttl_s: float = _FOREVER_S) -> str:
        """Write a new item through one node, check that all nodes cache it, and return its value."""
        for process in self._cluster.processes.values():
            process.node.caches.set_ttls(round(ttl_s * 1000), 0)
        writer = self._any_process()
        self._do(writer, partial(self._clients.write, writer, self._rng.choice(("put", "update_old")), [key]))
        self._wait(_SPREAD_S)
        value = self._clients.cached(writer, key)
        if not value:
            raise self._world.violation(f"{writer.node_id} has not cached its write of {key}")
        self._expect_everywhere(key, value, "after a write")
        return value

    def _expect_everywhere(self, key: str, value: str, when: str) -> None:
        for process in self._cluster.processes.values():
            if (found := self._clients.cached(process, key)) != value:
                raise self._world.violation(f"{process.node_id} serves {found!r} instead of {value!r} {when}")

    async def _fail_to_write(self, process: CacheProcess, key: str) -> None:
        with suppress(DynamoError):
            await self._clients.write(process, "put_new", [key])

    def _read(self, key: str) -> str:
        reader = self._any_process()
        return self._do(reader, partial(self._clients.read, reader, [key]))[key]

    def _do[Result](self, process: CacheProcess, work: Callable[[], Coroutine[Any, Any, Result]]) -> Result:
        task: asyncio.Task[Result] = process.life.loop.create_task(work())
        self._world.run_until(self._world.now + _REQUEST_S_MAX, task.done)
        if not task.done() or task.exception():
            why = repr(task.exception()) if task.done() else "no response"
            raise self._world.violation(f"a request to {process.node_id} failed in a healthy cluster: {why}")
        return task.result()

    def _any_process(self) -> CacheProcess:
        return self._rng.choice(list(self._cluster.processes.values()))

    def _wait(self, seconds: float) -> None:
        self._world.run_until(self._world.now + seconds)
