"""Faults of the machine under a node: its disk, its clock, its processor.

All of them use the nodes' fault-injection service. Invariant: a node whose disk cannot be trusted must end itself with
status 1; that it does is waited for, and its end is part of what is expected.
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

# How a node ends that cannot write or sync.
DISK_EXIT = 1
EXIT_TIMEOUT_S = 30.0
# A disk that has this much left is full within seconds under load.
HEADROOM_BYTES = 64 * 1024


class _MachineFault(ChaosFault):
    """A rule on the victims' own machines."""

    needs_injection: ClassVar[bool] = True
    hits_nodes: ClassVar[bool] = True

    victim: Victim

    def effects(self, arena: Arena) -> dict[str, Any]:
        """Fields of a machine rule."""
        raise NotImplementedError

    def inject(self, arena: Arena, state: FaultState) -> Steps | None:
        """Tell the victims' nodes."""
        state.victims = nodes_only(arena, arena.pick(self.victim))
        effects = self.effects(arena)
        state.detail = ", ".join(f"{name} {value:g}" for name, value in effects.items())
        for node in state.victims:
            rule = machine_rule(for_s=state.for_s + TTL_MARGIN_S, id=state.id, **effects)
            state.rules[node] = [rule.id]
            arena.set_rules(node, [rule])
        return None

    def heal(self, arena: Arena, state: FaultState) -> None:
        """Clear what was set."""
        heal_rules(arena, state)


class SlowSync(_MachineFault):
    """Delay every disk sync on the victims."""

    fault: Literal["slow_sync"]
    ms: SpanField

    def effects(self, arena: Arena) -> dict[str, Any]:
        """Drawn once."""
        return {"sync_delay_ms": round(self.ms.draw(arena.rng))}


class ClockSkew(_MachineFault):
    """Shift the victims' wall clocks, and speed up or slow down the clocks that they use for timeouts."""

    fault: Literal["clock_skew"]
    # Below zero: behind.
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
        """Drawn once."""
        return {"stall_ms": round(self.ms.draw(arena.rng))}


class _FatalDiskFault(_MachineFault):
    """A node that must end itself; started again when healed."""

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        """Break the disk, then wait for the end."""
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
        """The disk works again: start what ended, clear the rule where nothing did."""
        try:
            super().heal(arena, state)
        finally:
            arena.ensure_running(state.victims)


class SyncFailure(_FatalDiskFault):
    """Fail the victims' next disk sync. They must exit immediately with status 1, whatever they hold in memory."""

    fault: Literal["sync_failure"]

    def effects(self, arena: Arena) -> dict[str, Any]:
        """The next one."""
        del arena
        return {"sync_fails": True}


class InjectedDiskFull(_FatalDiskFault):
    """Fail the victims' next write with a disk-full error, simulated in the node's storage layer."""

    fault: Literal["write_failure"]

    def effects(self, arena: Arena) -> dict[str, Any]:
        """The next one."""
        del arena
        return {"disk_full": True}


class DiskFull(_FatalDiskFault):
    """Set an operating system limit on the victims' file sizes, so that writes fail until the victims restart."""

    fault: Literal["disk_full"]

    @property
    def needs_local(self) -> bool:
        """It looks at the victims' files."""
        return True

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        """Limit the files to what they are now and a little."""
        state.victims = nodes_only(arena, arena.pick(self.victim))
        for node in state.victims:
            limit = newest_log_bytes(arena.target.data_folder(node)) + HEADROOM_BYTES
            # The rule has to last only until the node exits.
            rule = machine_rule(for_s=EXIT_TIMEOUT_S + TTL_MARGIN_S, id=state.id, file_bytes_max=limit)
            state.rules[node] = [rule.id]
            arena.set_rules(node, [rule])
        yield from self._await_exit(arena, state)


def newest_log_bytes(folder: Path) -> int:
    """The size of RocksDB's write-ahead log that is being written. Raises TargetError when there is none."""
    logs = sorted(folder.rglob("[0-9]*.log"), key=lambda path: path.stat().st_mtime)
    if not logs:
        raise TargetError(f"found no write-ahead log in {folder}")
    return logs[-1].stat().st_size
