"""Corrupts or removes a node's files while the node is down.

The node must detect and log the damage, and be rebuilt from its peers. If it finds the damage at startup, it rebuilds
automatically. If it finds it later, it exits with status 1. It must never serve corrupt data or lose acknowledged
state. Scenarios must damage only one node at a time, because three replicas cannot tolerate two. This is not enforced.
"""

import random
from pathlib import Path
from typing import ClassVar, Literal

from chaos.faults.base import Arena, ChaosFault, FaultState, Steps, Victim, nodes_only
from chaos.targets.base import TargetError
from chaos.targets.health import has_caught_up
from runtime.plurals import counted

RUN_BYTES = 16
# An SST file is read block by block. Corrupting every block ensures that the first read finds the damage.
TABLE_STEP_BYTES = 2048
LOG_PLACES = 3
# The exit status and the log event of a node that has found damage.
DAMAGE_EXIT = 1
DAMAGE_EVENT = '"store_damaged"'
DETECTION_TIMEOUT_S = 60.0
REBUILD_TIMEOUT_S = 120.0
# How many executor steps to wait for the node to exit. It does not exit if it found the damage at startup.
EXIT_WAIT_STEPS = 40


class Damage(ChaosFault):
    """Kill a node and corrupt or remove its files. It must be rebuilt from its peers and never serve corrupt data."""

    needs_duration: ClassVar[bool] = False
    hits_nodes: ClassVar[bool] = True
    # The fault edits files, and containers cannot start a node in rebuild mode.
    needs_local: ClassVar[bool] = True

    victim: Victim
    # `sst` corrupts the largest SST file, `journal` corrupts the write-ahead log, and `disk` removes all files.
    file: Literal["sst", "journal", "disk"]

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        """Kill the node, damage its files, restart it, and wait until it has detected the damage and been rebuilt."""
        node = nodes_only(arena, arena.pick(self.victim))[0]
        state.victims = [node]
        state.saved["logged"] = len(arena.target.log_text(node))
        arena.target.kill([node])
        yield
        if self.file == "disk":
            state.detail = "disk lost"
            arena.target.rebuild(node)
        else:
            if self.file == "sst" and not list(arena.target.data_folder(node).rglob("*.sst")):
                # Opening the store flushes the write-ahead log to SST files.
                arena.ensure_running([node])
                yield
                arena.target.kill([node])
            path = largest(arena.target.data_folder(node), "*.sst" if self.file == "sst" else "*.log")
            count = invert(path, arena.rng, everywhere=self.file == "sst")
            state.detail = f"{path.name} ({path.stat().st_size} bytes) corrupted in {counted(count, 'place')}"
            arena.note(f"damaged {node}: {state.detail}")
            arena.expect_exit(node, status=DAMAGE_EXIT, is_counted=False)
            arena.ensure_running([node])
            # The node detects the damage at startup or on a later read. In the second case, it exits.
            yield from arena.wait(
                lambda: _has_detected_damage(arena, state, node), f"{node} detects the damage", DETECTION_TIMEOUT_S
            )
            arena.note(f"{node} detected that its store is damaged")
            yield from _restart_if_exited(arena, node)
        yield from arena.wait(lambda: has_caught_up(arena.target, node), f"{node} is rebuilt", REBUILD_TIMEOUT_S)
        arena.note(f"{node} has been rebuilt")

    def heal(self, arena: Arena, state: FaultState) -> None:
        for node in state.victims:
            if arena.target.is_running(node):
                continue
            if self.file == "disk":
                arena.target.rebuild(node)
            else:
                arena.ensure_running([node])


def _restart_if_exited(arena: Arena, node: str) -> Steps:
    """Restart the node if it exits because of the damage, so that it rebuilds its replicas."""
    for _ in range(EXIT_WAIT_STEPS):
        yield
        if not arena.target.is_running(node):
            arena.ensure_running([node])
            return


def _has_detected_damage(arena: Arena, state: FaultState, node: str) -> bool:
    """Whether the node has logged a damaged store since the fault began."""
    return DAMAGE_EVENT in arena.target.log_text(node)[state.saved.get("logged", 0) :]


def largest(folder: Path, pattern: str) -> Path:
    """Return the largest matching file under `folder`. Raises TargetError if there is none or it is empty."""
    found = sorted(folder.rglob(pattern), key=lambda path: path.stat().st_size)
    if not found or not found[-1].stat().st_size:
        raise TargetError(f"found no {pattern} file to damage in {folder}")
    return found[-1]


def invert(path: Path, rng: random.Random, *, everywhere: bool) -> int:
    """Invert short runs of bytes in a file, at regular intervals or a few random offsets. Return the run count."""
    data = bytearray(path.read_bytes())
    # Avoid the end of the file, where a torn record looks like the normal result of a crash.
    begin, end = len(data) // 8, max(len(data) // 8 + 1, len(data) * 3 // 4)
    if everywhere:
        starts = list(range(0, end, TABLE_STEP_BYTES))
    else:
        starts = sorted(rng.randrange(begin, end) for _ in range(LOG_PLACES))
    for start in starts:
        for position in range(start, min(start + RUN_BYTES, len(data))):
            data[position] ^= 0xFF
    path.write_bytes(data)
    return len(starts)
