"""Faults that affect background jobs: killed workers and an unavailable archive. Neither deletes archived objects."""

from contextlib import suppress
from typing import ClassVar

import psutil

from chaos.faults.base import Arena, ChaosFault, FaultState, Steps
from chaos.targets.base import NotSupported, Target, TargetError
from chaos.targets.local import LocalTarget
from chaos.victims import NoVictim

# Longer than a router's maximum backoff before it restarts its worker.
WORKER_TIMEOUT_S = 45.0


class KillWorkers(ChaosFault):
    """Send SIGKILL to the worker processes of all routers. Workers run backups, restores and functions."""

    needs_duration: ClassVar[bool] = False
    needs_local: ClassVar[bool] = True

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        """Wait until at least one worker is running, then kill all workers. The routers restart them."""
        state.display_name = "every worker"
        try:
            yield from arena.wait(lambda: bool(_workers(arena.target)), "a worker is running", WORKER_TIMEOUT_S)
        except TargetError as error:
            raise NoVictim(str(error)) from error
        for worker in _workers(arena.target):
            with suppress(psutil.NoSuchProcess):
                worker.kill()


class ArchiveAway(ChaosFault):
    """Make the archive directory unavailable for reads and writes."""

    needs_local: ClassVar[bool] = True

    def inject(self, arena: Arena, state: FaultState) -> None:
        """Replace the directory with a file, because removing permissions would not stop root."""
        state.display_name = "the archive"
        if not isinstance(arena.target, LocalTarget):
            raise NotSupported("cannot access the archive of a cluster that runs in containers")
        folder = arena.target.archive_folder()
        folder.mkdir(exist_ok=True)
        state.saved["moved"] = folder, folder.rename(folder.with_suffix(".away"))
        folder.touch()

    def heal(self, arena: Arena, state: FaultState) -> None:
        del arena
        if "moved" in state.saved:
            folder, away = state.saved["moved"]
            folder.unlink(missing_ok=True)
            away.rename(folder)
            del state.saved["moved"]


def _workers(target: Target) -> list[psutil.Process]:
    found = []
    for member in target.members:
        if member.is_router and target.is_running(member.name):
            with suppress(psutil.NoSuchProcess):
                found += psutil.Process(target.pid(member.name)).children()
    return found
