"""Faults of a node's disk, clock and CPU, injected through its fault injection service.

A node whose disk fails must exit with status 1. The disk faults wait for that exit and mark it as expected.
"""

import time
from pathlib import Path
from typing import ClassVar

from chaos.faults.base import Arena, FaultState, Steps, Victim, nodes_only
from chaos.faults.shared import TTL_MARGIN_S, RuleFault, describe_effects
from chaos.targets.base import TargetError
from local.clients.faults import machine_rule

# The exit status of a node that cannot write or sync.
DISK_EXIT = 1
EXIT_TIMEOUT_S = 30.0
# Under load, a node writes this much within seconds.
HEADROOM_BYTES = 64 * 1024


class MachineFault(RuleFault):
    """A fault that sets one machine rule on each victim."""

    hits_nodes: ClassVar[bool] = True

    victim: Victim

    def inject(self, arena: Arena, state: FaultState) -> Steps | None:
        state.victims = nodes_only(arena, arena.pick(self.victim))
        effects = self.effects(arena)
        state.detail = describe_effects(effects)
        for node in state.victims:
            rule = machine_rule(for_s=state.for_s + TTL_MARGIN_S, id=state.id, **effects)
            state.rules[node] = [rule.id]
            arena.set_rules(node, [rule])
        if not (stall_s := effects.get("stall_ms", 0) / 1000):
            return None
        # A stall cannot be healed, so it lasts until the victims run again.
        ends_s = time.monotonic() + stall_s
        return arena.wait(lambda: time.monotonic() >= ends_s, "the stall has ended", stall_s + TTL_MARGIN_S)


class FatalDiskFault(MachineFault):
    """A disk fault that makes its victims exit. Healing restarts them."""

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        super().inject(arena, state)
        yield from self._await_exit(arena, state)

    def _await_exit(self, arena: Arena, state: FaultState) -> Steps:
        for node in state.victims:
            arena.expect_exit(node, status=DISK_EXIT, is_counted=state.chosen is None)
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


class DiskFull(FatalDiskFault):
    """Like `full-disk`, but the write really fails, because the operating system limits the size of files."""

    # The fault reads the sizes of the victims' files.
    needs_local: ClassVar[bool] = True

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
