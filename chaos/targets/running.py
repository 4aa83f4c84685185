"""The user's own cluster as a target. It was running before the run, and keeps running afterwards.

Invariants: only tables that the run has claimed are deleted. However the run ends, no process is left stopped or
paused: if the runner is killed, a janitor process restores the cluster.
"""

import json
import os
import sys
from collections.abc import Collection, Sequence
from contextlib import ExitStack, closing, suppress
from fnmatch import fnmatchcase
from pathlib import Path

from chaos.targets.base import ProcessExit, TargetError
from chaos.targets.health import LAG_ENTRIES_MAX
from chaos.targets.local import LocalTarget
from local.base.signals import StopRequests
from local.clients.dynamo_client import DynamoClient
from local.data_dir.folder import ClusterFolder
from local.data_dir.temporary import locked
from local.forking.forks import spawn
from local.supervision.supervisor import Supervisor
from testbed.harness.cluster import LocalCluster


class _AttachedCluster(LocalCluster):
    """Controls the processes of an existing cluster. Those that it starts outlive this process."""

    def __init__(self, folder: ClusterFolder) -> None:
        self.data, self._folder, self._settings = folder.path, folder, folder.founding_settings()
        self._supervisor = Supervisor(folder, self._settings, StopRequests(), lambda _line: None, die_with_parent=False)

    def close(self) -> None:
        """Do nothing, because the processes and the data belong to the user."""


class RunningTarget(LocalTarget):
    kind = "running"
    lag_entries_max = LAG_ENTRIES_MAX  # the user's own clients may be writing

    def __init__(self, folder: ClusterFolder) -> None:
        super().__init__(_AttachedCluster(folder), settings=folder.settings().model_dump(include={"archive"}))
        self._folder = folder
        self._cleanup = ExitStack()
        self.claims: list[Sequence[str]] = []
        self._log_starts: dict[str, int] = {}
        self.stopped: set[str] = set()  # by the run, and not yet restarted

    def start(self) -> None:
        status = self._cluster.status()
        up = {node.id for node in status.nodes if node.up} | {router.id for router in status.routers if router.ready}
        names = [member.name for member in self.members]
        if down := [name for name in names if name not in up & self._cluster.supervisor.running()]:
            raise TargetError(f"not serving on this machine: {', '.join(down)}; see `{self._folder.commands.status}`")
        try:
            self._cleanup.enter_context(locked(self._folder.run_path))
        except BlockingIOError:
            raise TargetError("another chaos run is using this cluster") from None
        self._log_starts = {name: len(self.log_text(name)) for name in names}
        self._track(names)
        theirs, self._janitor_pipe = os.pipe()
        janitor = spawn(theirs, __name__, str(self.data))
        os.close(theirs)
        self._cleanup.callback(os.close, self._janitor_pipe)
        self._cleanup.callback(janitor.wait)
        self._cleanup.callback(janitor.kill)
        self._cleanup.callback(self.restore, self.stopped)

    def close(self) -> None:
        with closing(self.roster):
            self._call(self._cleanup.close)

    def claim_tables(self, region: str, pattern: str) -> None:
        """Have the tables that match a glob pattern deleted after the run. Raises TargetError if one exists already."""
        with self._client(region) as client:
            if found := _tables(client, pattern):
                raise TargetError(f"table {found[0]} already exists in {region}; omit --tables to use it as it is")
        self.claims.append((region, pattern))
        self._inform_janitor()

    def _inform_janitor(self) -> None:
        os.write(self._janitor_pipe, f"{json.dumps([self.claims, sorted(self.stopped)])}\n".encode())

    def restore(self, names: Collection[str]) -> None:
        """Resume every process, restart the current members among `names`, and delete the claimed tables."""
        self._require_not_shut_down()
        for name in self._cluster.supervisor.running():
            with suppress(TargetError):  # it has just exited
                self.resume(name)
        try:
            super().start_processes([name for name in self._folder.settings().zones if name in names])
        finally:
            self._delete_tables()

    def _delete_tables(self) -> None:
        for region, pattern in self.claims:
            with self._client(region) as client:
                for table in _tables(client, pattern):
                    _delete(client, table)

    def _client(self, region: str) -> closing[DynamoClient]:
        settings = self.roster.settings
        return closing(DynamoClient(settings, settings.routers, region, self._folder.commands))

    def ended(self) -> Sequence[ProcessExit]:
        exits = super().ended()
        if exits:
            self._require_not_shut_down()
        return exits

    def _require_not_shut_down(self) -> None:
        if not self._cluster.supervisor.running() and {member.name for member in self.members} - self.stopped:
            tables = ", ".join(pattern for _, pattern in self.claims)
            raise TargetError(f"the cluster was shut down, so it may still have the run's tables: {tables}")

    def start_processes(self, names: Sequence[str]) -> None:
        self._require_not_shut_down()
        super().start_processes(names)
        self.stopped.difference_update(names)
        self._inform_janitor()

    def discard_node(self, node: str) -> None:
        super().discard_node(node)
        self.stopped.discard(node)

    def _untrack(self, names: Sequence[str]) -> None:
        # `trizone up` exits with its last process, and then deletes a temporary cluster's data.
        if self._folder.supervisor() and self._cluster.supervisor.running() <= set(names):
            raise TargetError("stopping every process would end `trizone up`; start the cluster with --detach")
        self.stopped.update(names)
        self._inform_janitor()
        super()._untrack(names)

    def log_text(self, name: str) -> str:
        """Return what the process has logged since the run began."""
        return super().log_text(name)[self._log_starts.get(name, 0) :]


def _tables(client: DynamoClient, pattern: str) -> list[str]:
    pages = client.pages("ListTables", "LastEvaluatedTableName")
    return [name for page in pages for name in page["TableNames"] if fnmatchcase(name, pattern)]


def _delete(client: DynamoClient, table: str) -> None:
    for _ in client.attempts():
        found = client.describe(table)
        if found is None:
            return
        if found.get("DeletionProtectionEnabled"):
            client.call("UpdateTable", TableName=table, DeletionProtectionEnabled=False)
        elif found["TableStatus"] == "ACTIVE":
            client.call("DeleteTable", TableName=table)
    raise TargetError(f"the run's table {table} was not deleted in time")


if __name__ == "__main__":
    # The janitor. Its input ends when the runner dies.
    target = RunningTarget(ClusterFolder(Path(sys.argv[1])))
    for claims, stopped in map(json.loads, sys.stdin):
        target.claims, target.stopped = claims, set(stopped)
    # Restart every member, because a disk fault makes its victim exit on its own.
    target.restore([member.name for member in target.members])
