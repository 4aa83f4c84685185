"""Starts the processes of a cluster: from a fork server if there is one, and otherwise in new interpreters."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from local.base.processes import release, start
from local.forking.client import ForkedProcess, ForkServer
from local.supervision.children import Child


@dataclass(frozen=True, slots=True)
class Launcher:
    forks: ForkServer | None
    die_with_parent: bool

    def prepare(self, role: str) -> None:
        """Have the fork server import a role's code, so that a later start is faster. An empty role is ignored."""
        if self.forks is not None and role:
            self.forks.preload(role)

    def start_held(
        self, role: str, command: Sequence[str], log: Path, environment: Mapping[str, str], pass_fds: Sequence[int]
    ) -> Child:
        """Start a process that runs `command` only after `release`, and exits if this process ends first."""
        is_tied = self.die_with_parent
        if self.forks is not None and not pass_fds:
            forked = self.forks.start(role, command, log, environment, die_with_parent=is_tied)
            if forked is not None:
                return forked
        return start(command, log, die_with_parent=is_tied, pass_fds=pass_fds, held=True, environment=environment)

    @staticmethod
    def release(child: Child) -> None:
        if isinstance(child, ForkedProcess):
            child.release()
        else:
            release(child)
