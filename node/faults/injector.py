"""Activates fault rules and removes them when they expire. Used only if `fault_injection.enabled` is set.

Invariant: links, disk and clocks are updated together, so no effect remains after a rule is cleared or expires.
"""

import asyncio
import math
import random
from collections.abc import Callable, Iterable

from node.faults.links import FaultyLinks
from node.faults.plan import PAUSE_MS_MAX, STALL_MS_MAX, FaultPlan, describe
from node.faults.process import FileSizeLimit, kill_process
from node.faults.store import FaultyStore
from replication.ports import Store
from runtime.clock import Clock, SkewedClock, SystemClock
from runtime.logs import get_logger
from runtime.pauses import pause_process, stall_thread
from wire import faults_pb2 as pb

log = get_logger()

# Delays a disruptive action until the response to the call that requested it has been sent.
ACT_AFTER_S = 0.05


class FaultInjector:
    """The active faults of one node process. Must be created on the node's event loop."""

    def __init__(
        self,
        node_id: str,
        store: Store,
        randomness: random.Random,
        *,
        stall: Callable[[float], None] = stall_thread,
        pause: Callable[[float], None] = pause_process,
        kill: Callable[[], None] = kill_process,
    ) -> None:
        self._node_id = node_id
        # Rule expiry and frame delays use the real clock, not the skewed one that the node sees.
        self._real_clock: Clock = SystemClock()
        self._loop = asyncio.get_running_loop()
        self._stall = stall
        self._pause = pause
        self._kill = kill
        self._file_size = FileSizeLimit()
        self._plan = FaultPlan()
        self._timer: asyncio.TimerHandle | None = None
        self.clock = SkewedClock(self._real_clock)
        self.store = FaultyStore(store, self._real_clock)
        self.links = FaultyLinks(self._plan, self._real_clock, randomness)

    def set(self, rules: Iterable[pb.FaultRule], *, keep: bool) -> None:
        """Activate `rules`, replacing the others unless `keep` is set. Raises InvalidRule without changing anything."""
        new = self._plan.set(rules, keep=keep, now=self._real_clock.monotonic())
        log.warning("faults_set", faults=self.texts(), new=[rule.id for rule in new])
        self._changed(new)
        self._schedule_actions([rule.machine for rule in new if rule.HasField("machine")])

    def _schedule_actions(self, faults: list[pb.MachineFault]) -> None:
        """Schedule kills, pauses and stalls. Their total durations are capped, because no call can end them."""
        stall_ms = min(sum(fault.stall_ms for fault in faults), STALL_MS_MAX)
        pause_ms = min(sum(fault.pause_ms for fault in faults), PAUSE_MS_MAX)
        if any(fault.kill for fault in faults):
            self._loop.call_later(ACT_AFTER_S, self._kill)
        if pause_ms:
            self._loop.call_later(ACT_AFTER_S, self._pause, pause_ms / 1000)
        if stall_ms:
            self._loop.call_later(ACT_AFTER_S, self._stall, stall_ms / 1000)

    def clear(self, ids: Iterable[str] = ()) -> None:
        """Remove the rules with the given ids, or all rules if there are no ids."""
        self._plan.clear(ids)
        log.warning("faults_cleared", left=self.texts())
        self._changed([])

    def close(self) -> None:
        """Remove all rules, because a draining node must be able to reach its peers."""
        if self._plan.active():
            self.clear()

    def _changed(self, new: list[pb.FaultRule]) -> None:
        machine = self._plan.machine_effects()
        self.clock.skew(offset_ms=machine.clock_offset_ms, rate=machine.clock_rate)
        self.store.change(machine)
        if machine.file_bytes_max:
            # The limit can end the process at once, so the response has to be sent first.
            self._loop.call_later(ACT_AFTER_S, lambda: self._file_size.set(self._plan.machine_effects().file_bytes_max))
        else:
            self._file_size.set(0)
        self.links.rules_changed(new)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        next_end = self._plan.next_end()
        if next_end < math.inf:
            wait_s = max(0.0, next_end - self._real_clock.monotonic())
            self._timer = self._loop.call_later(wait_s, self._expire)

    def _expire(self) -> None:
        over = self._plan.expire(self._real_clock.monotonic())
        if over:
            log.warning("faults_expired", ids=over, left=self.texts())
        self._changed([])

    def texts(self) -> list[str]:
        """Return the id and description of each active rule, for the status and logs."""
        return [f"{active.rule.id}: {describe(active.rule)}" for active in self._plan.active()]

    def effects(self) -> list[str]:
        return [describe(active.rule) for active in self._plan.active()]

    def describe(self) -> pb.FaultsReply:
        reply = pb.FaultsReply(node_id=self._node_id)
        now = self._real_clock.monotonic()
        for active in self._plan.active():
            left_ms = max(0, math.ceil((active.ends_at - now) * 1000))
            reply.faults.add(rule=active.rule, ms_left=left_ms, text=describe(active.rule))
        return reply
