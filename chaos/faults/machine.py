"""Faults of a node's disk, clock and CPU, injected through its fault injection service.

A node whose disk fails must exit with status 1. The disk faults wait for that exit and mark it as expected.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, ClassVar, Literal

from pydantic import Field

from chaos.faults.base import Arena, ChaosFault, FaultState, Steps, Victim, heal_rules, nodes_only
from chaos.faults.network import TTL_MARGIN_S
from chaos.spans import SpanField
from chaos.targets.base import TargetError
from local.clients.faults import machine_rule

# The exit status of a node that cannot write or sync.
DISK_EXIT = 1
EXIT_TIMEOUT_S = 30.0
# Under load, a node writes this much within seconds.
HEADROOM_BYTES = 64 * 1024


class _MachineFault(ChaosFault):
    """A fault that sets one machine rule on each victim."""

    needs_injection: ClassVar[bool] = True
    hits_nodes: ClassVar[bool] = True

    victim: Victim

    def effects(self, arena: Arena) -> dict[str, Any]:
        """Return the fields of the machine rule."""
        raise NotImplementedError

    def inject(self, arena: Arena, state: FaultState) -> Steps | None:
        state.victims = nodes_only(arena, arena.pick(self.victim))
        effects = self.effects(arena)
        state.detail = ", ".join(f"{name} {value:g}" for name, value in effects.items())
        for node in state.victims:
            rule = machine_rule(for_s=state.for_s + TTL_MARGIN_S, id=state.id, **effects)
            state.rules[node] = [rule.id]
            arena.set_rules(node, [rule])
        return None

    def heal(self, arena: Arena, state: FaultState) -> None:
        heal_rules(arena, state)


class SlowSync(_MachineFault):
    """Delay every disk sync on the victims."""

    fault: Literal["slow_sync"]
    ms: SpanField

    def effects(self, arena: Arena) -> dict[str, Any]:
        return {"sync_delay_ms": round(self.ms.draw(arena.rng))}


class HungReads(_MachineFault):
    """Make the victims' disk reads hang, with nothing cached."""

    fault: Literal["hung_reads"]

    def effects(self, arena: Arena) -> dict[str, Any]:
        del arena
        return {"reads_hang": True}


class ClockSkew(_MachineFault):
    """Shift the victims' wall clocks, and speed up or slow down the clocks that they use for timeouts."""

    fault: Literal["clock_skew"]
    # A negative offset sets the clock back.
    offset_ms: int = Field(default=0, ge=-86_400_000, le=86_400_000)
    drift_ppm: int = Field(default=0, ge=-500_000, le=500_000)

    def effects(self, arena: Arena) -> dict[str, Any]:
        del arena
        return {"clock_offset_ms": self.offset_ms, "clock_drift_ppm": self.drift_ppm}


class Stall(_MachineFault):
    """Block the victims' event loops once, as a long garbage collection pause or CPU steal would."""

    needs_duration: ClassVar[bool] = False

    fault: Literal["stall"]
    ms: SpanField

    def effects(self, arena: Arena) -> dict[str, Any]:
        return {"stall_ms": round(self.ms.draw(arena.rng))}


class _FatalDiskFault(_MachineFault):
    """A disk fault that makes its victims exit. Healing restarts them."""

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        super().inject(arena, state)
        yield from self._await_exit(arena, state)

    def _await_exit(self, arena: Arena, state: FaultState) -> Steps:
        for node in state.victims:
            arena.expect_exit(node, status=DISK_EXIT, is_counted=not state.is_from_mix)
        yield from arena.wait(
            lambda: not any(arena.target.is_running(node) for node in state.victims),
            f"{state.subject} exits because of the disk failure",
            EXIT_TIMEOUT_S,
        )

    def heal(self, arena: Arena, state: FaultState) -> None:
        """Remove the rule from the victims that are still running, and restart the others."""
        try:
            super().heal(arena, state)
        finally:
            arena.ensure_running(state.victims)


class SyncFailure(_FatalDiskFault):
    """Fail the victims' next disk sync. They must exit immediately with status 1, whatever they hold in memory."""

    fault: Literal["sync_failure"]

    def effects(self, arena: Arena) -> dict[str, Any]:
        del arena
        return {"sync_fails": True}


class InjectedDiskFull(_FatalDiskFault):
    """Fail the victims' next write with a disk-full error, simulated in the node's storage layer."""

    fault: Literal["write_failure"]

    def effects(self, arena: Arena) -> dict[str, Any]:
        del arena
        return {"disk_full": True}


class DiskFull(_FatalDiskFault):
    """Set an operating system limit on the victims' file sizes, so that writes fail until the victims restart."""

    fault: Literal["disk_full"]

    @property
    def needs_local(self) -> bool:
        """True, because the fault reads the sizes of the victims' files."""
        return True

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        """Limit each victim's file size to slightly more than its current write-ahead log."""
        state.victims = nodes_only(arena, arena.pick(self.victim))
        for node in state.victims:
            limit = newest_log_bytes(arena.target.data_folder(node)) + HEADROOM_BYTES
            # The rule has to last only until the node exits.
            rule = machine_rule(for_s=EXIT_TIMEOUT_S + TTL_MARGIN_S, id=state.id, file_bytes_max=limit)
            state.rules[node] = [rule.id]
            arena.set_rules(node, [rule])
        yield from self._await_exit(arena, state)


def newest_log_bytes(folder: Path) -> int:
    """Return the size of RocksDB's current write-ahead log. Raises TargetError if there is none."""
    logs = sorted(folder.rglob("[0-9]*.log"), key=lambda path: path.stat().st_mtime)
    if not logs:
        raise TargetError(f"found no write-ahead log in {folder}")
    return logs[-1].stat().st_size
