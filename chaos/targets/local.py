"""A cluster of local processes in a folder of its own, to be hurt.

Made by cli.chaos.commands and the tests. Invariant: processes die with this one (testbed.harness.cluster), so a runner
that is killed leaves nothing; which ends were asked for is known, so any other end is told.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

from chaos.targets.base import NotSupported, ProcessExit, TargetError
from chaos.targets.roster import Member, Roster
from local.base.errors import CommandError
from local.base.processes import ProcessRecord
from local.clients.console_api import NoResponse, Refused, best_api
from local.clients.status_probe import PROBE_TIMEOUT_S, NodeProbe
from local.status.cluster_status import ClusterStatus
from testbed.harness.cluster import LocalCluster, processes_below
from testbed.harness.settings import HOST
from testbed.harness.waiting import NeverHappened
from topology.settings.archive import ArchiveSettings
from wire import data_pb2

ROUTERS = 3
RESPONSE_TIMEOUT_S = 30.0

Result = TypeVar("Result")


class LocalTarget:
    """Three nodes and three routers in three AZs, as processes of this machine."""

    kind = "local"

    def __init__(
        self,
        place: Path | LocalCluster,
        *,
        routers: int = ROUTERS,
        settings: Mapping[str, object] | None = None,
        secure: bool = False,
    ) -> None:
        """Nothing runs yet. `place`: a folder, or a cluster made with `settings`, further sections of cluster.yaml."""
        if isinstance(place, Path):
            place = LocalCluster(place, routers=routers, overrides=settings, secure=secure)
        self._cluster = place
        self._has_archive_url = bool(ArchiveSettings.model_validate((settings or {}).get("archive") or {}).url)
        self._records: dict[str, ProcessRecord] = {}
        self._ended: list[ProcessExit] = []
        self._roster: Roster | None = None

    # --- life -------------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Start everything and wait until it serves."""
        try:
            self._cluster.start()
        except CommandError as error:
            raise TargetError(str(error)) from error
        self._track([member.name for member in self.members])

    def wait_healthy(self, timeout_s: float) -> None:
        """Until every process serves, every partition has a leader and no replica lags."""
        # This updates the cluster's record of its nodes, which may still list removed ones.
        self._call(self._cluster.layout)
        try:
            self._cluster.wait_whole(timeout_s)
        except NeverHappened as never:
            raise TargetError(str(never)) from never

    def close(self) -> None:
        """Kill everything and drop the data; settings and logs stay."""
        if self._roster is not None:
            self._roster.close()
        self._records.clear()
        try:
            self._cluster.close()
        except RuntimeError as error:
            raise TargetError(str(error)) from error
        left = processes_below(self._cluster.data)
        if left:
            raise TargetError(f"processes are still running after cleanup: {left}")

    # --- who is there -----------------------------------------------------------------------------------------------

    @property
    def partitions(self) -> int:
        """Data partitions."""
        return self._cluster.settings.partitions.count

    @property
    def members(self) -> Sequence[Member]:
        """The current nodes and routers."""
        return self.roster.members

    @property
    def roster(self) -> Roster:
        """The current and former members. Raises RuntimeError before `start`, when no ports have been assigned."""
        if self._roster is None:
            self._roster = Roster(self._cluster.settings)
        return self._roster

    def http_address(self, router: str) -> tuple[str, int]:
        """Where clients reach a router."""
        return HOST, self._cluster.settings.router(router).http_port

    def grpc_address(self, node: str) -> tuple[str, int]:
        """Where a node's gRPC services are reached."""
        return HOST, self.roster.node(node).port

    def status(self, timeout_s: float = PROBE_TIMEOUT_S) -> ClusterStatus:
        """What the nodes say now."""
        return self.roster.status(self._cluster.cluster_id, timeout_s)

    def is_running(self, name: str) -> bool:
        """Does the process exist?"""
        record = self._records.get(name)
        return record is not None and record.is_alive

    def ended(self) -> Sequence[ProcessExit]:
        """Processes that ended by themselves."""
        self._collect_ended()
        exits, self._ended = self._ended, []
        return exits

    def _collect_ended(self) -> None:
        gone = [record for record in list(self._records.values()) if not record.is_alive]
        for record in gone:
            del self._records[record.name]
            self._ended.append(ProcessExit(record.name, self._cluster.exit_status(record.name, record)))

    # --- one process ------------------------------------------------------------------------------------------------

    def kill(self, names: Sequence[str]) -> None:
        """SIGKILL all of them at the same moment."""
        self._collect_ended()
        for name in names:
            self._records.pop(name, None)
        self._call(lambda: self._cluster.supervisor.kill_some(names))

    def terminate(self, name: str) -> None:
        """SIGTERM, and wait until it has ended."""
        self._collect_ended()
        self._records.pop(name, None)
        self._call(lambda: self._cluster.supervisor.stop_one(name))

    def start_process(self, name: str) -> None:
        """Start it again and wait until it answers."""
        self.start_processes([name])

    def start_processes(self, names: Sequence[str]) -> None:
        """Start several at once."""
        # Before their successors take the place of those that ended.
        self._collect_ended()
        self._call(lambda: self._cluster.supervisor.start_some(names))
        self._track(names)

    def rebuild(self, node: str) -> None:
        """Set what is left of its data aside and start it with --rebuild."""
        self._collect_ended()
        self._call(lambda: self._cluster.rebuild(node))
        self._track([node])

    def pause(self, name: str) -> None:
        """SIGSTOP."""
        self._call(lambda: self._cluster.pause(name))

    def resume(self, name: str) -> None:
        """SIGCONT."""
        self._call(lambda: self._cluster.resume(name))

    def _call(self, act: Callable[[], Result]) -> Result:
        try:
            return act()
        except (CommandError, RuntimeError, ProcessLookupError) as error:
            raise TargetError(str(error)) from error

    def _track(self, names: Sequence[str]) -> None:
        """Raises TargetError when one has ended again already; the others are remembered."""

        def track(name: str) -> None:
            self._records[name] = self._cluster.record(name)

        failures = []
        for name in names:
            try:
                self._call(lambda name=name: track(name))  # type: ignore[misc]
            except TargetError as error:
                failures.append(str(error))
        if failures:
            raise TargetError(f"a process exited right after it started: {'; '.join(failures)}")

    # --- changing the nodes -----------------------------------------------------------------------------------------

    def add_node(self, az: str) -> str:
        """Start a new node, as `trizone node add` does."""
        node = self._call(lambda: self._cluster.add_node(az))
        self.roster.add(self._cluster.settings.node(node))
        self._track([node])
        return node

    def remove_node(self, node: str) -> None:
        """Ask the cluster to drain and remove a node."""
        self._call(lambda: self._cluster.remove_node(node))

    def discard_node(self, node: str) -> None:
        """Kill a node if it is running, and never start it again."""
        if self.is_running(node):
            self.kill([node])
        self.roster.drop(node)

    # --- the root key; these calls may come from any thread ---------------------------------------------------------

    def rotate_root_key(self) -> str:
        """Generate a version of the root key and put it in use. Returns its id."""
        try:
            api = best_api(self._cluster.settings, self._cluster.cluster_id, RESPONSE_TIMEOUT_S)
            return str(api.post("root-key", {"Generate": True})["RootKeyId"])
        except (Refused, NoResponse) as error:
            raise TargetError(str(error)) from error

    def nodes_not_using(self, version: str) -> list[str]:
        """The nodes that are down, or have not finished rewriting their data under this version of the root key."""
        nodes = [self.roster.node(member.name) for member in self.members if not member.is_router]
        with NodeProbe(nodes, self._cluster.cluster_id, self.roster.access.certificates) as probe:
            statuses = [answer.status for answer in probe.query()]
        finished = data_pb2.NodeEncryption(root_key_id=version)
        return [node.id for node, one in zip(nodes, statuses, strict=True) if not one or one.encryption != finished]

    # --- networks ---------------------------------------------------------------------------------------------------

    def cut_az(self, az: str) -> None:
        """Not possible: all processes share this machine's network."""
        raise NotSupported(f"cannot disconnect the networks of {az}: local processes share this machine's network")

    def join_az(self, az: str) -> None:
        """There is nothing to connect: it can never have been cut."""

    # --- what lies on disk ------------------------------------------------------------------------------------------

    def pid(self, name: str) -> int:
        """The process id."""
        record = self._records.get(name)
        if record is None or not record.is_alive:
            raise TargetError(f"{name} is not running")
        return record.pid

    @property
    def data(self) -> Path:
        """The cluster's data folder, as `--data` takes it."""
        return self._cluster.data

    def data_folder(self, node: str) -> Path:
        """Where a node's files lie."""
        return self._cluster.data / self.roster.node(node).data_folder

    def archive_folder(self) -> Path:
        """Where backups lie. Raises NotSupported when that is not a folder of this run."""
        if self._has_archive_url:
            raise NotSupported("faults can only affect an archive in the data directory; remove archive.url")
        return self._cluster.data / "archive"

    def log_text(self, name: str) -> str:
        """All that the process has logged."""
        return self._cluster.log_text(name)

    def fault_token_path(self) -> Path:
        """The file with the secret of the fault-injection service."""
        return self._cluster.data / "fault-token"
