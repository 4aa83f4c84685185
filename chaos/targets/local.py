"""A target that runs a cluster of local processes in its own directory.

The processes exit with their parent (testbed.harness.cluster), so a killed runner leaves none behind. Every exit that
the target did not cause is reported.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from chaos.targets.base import NotSupported, ProcessExit, TargetError
from chaos.targets.roster import Member, Roster
from local.base.errors import CommandError
from local.base.processes import ProcessRecord
from local.clients.console_api import NoResponse, Refused, best_api
from local.clients.status_probe import PROBE_TIMEOUT_S, NodeProbe
from local.status.cluster_status import ClusterStatus
from testbed.harness.cluster import LocalCluster, processes_below
from testbed.harness.waiting import NeverHappened
from topology.settings.archive import ArchiveSettings
from wire import data_pb2

ROUTERS = 3
RESPONSE_TIMEOUT_S = 30.0


class LocalTarget:
    """Three nodes and, by default, three routers in three AZs, as local processes."""

    kind = "local"
    lag_entries_max = 0

    def __init__(
        self,
        place: Path | LocalCluster,
        *,
        routers: int = ROUTERS,
        settings: Mapping[str, object] | None = None,
        secure: bool = False,
    ) -> None:
        """`place` is a directory for a new cluster, or a cluster already created with the overrides in `settings`."""
        if isinstance(place, Path):
            place = LocalCluster(place, routers=routers, overrides=settings, secure=secure)
        self._cluster = place
        self._has_archive_url = bool(ArchiveSettings.model_validate((settings or {}).get("archive") or {}).url)
        self._records: dict[str, ProcessRecord] = {}
        self._ended: list[ProcessExit] = []
        self._roster: Roster | None = None

    # --- lifecycle

    def start(self) -> None:
        try:
            self._cluster.start()
        except CommandError as error:
            raise TargetError(str(error)) from error
        self._track([member.name for member in self.members])

    def wait_healthy(self, timeout_s: float) -> None:
        # Fetching the layout refreshes the cluster's list of nodes, which may still include removed nodes.
        self._call(self._cluster.layout)
        try:
            self._cluster.wait_whole(timeout_s, self.lag_entries_max)
        except NeverHappened as never:
            raise TargetError(str(never)) from never

    def close(self) -> None:
        """Kill all processes and delete their data. The settings and logs are kept."""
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

    # --- members and status

    @property
    def cluster_id(self) -> str:
        return self._cluster.cluster_id

    @property
    def partitions(self) -> int:
        return self._cluster.settings.partitions.count

    @property
    def members(self) -> Sequence[Member]:
        return self.roster.members

    @property
    def roster(self) -> Roster:
        """The current and former members. Raises RuntimeError before `start`, when no ports have been assigned."""
        if self._roster is None:
            self._roster = Roster(self._cluster.settings)
        return self._roster

    def http_address(self, router: str) -> tuple[str, int]:
        settings = self.roster.settings.router(router)
        return settings.http_host, settings.http_port

    def grpc_address(self, node: str) -> tuple[str, int]:
        return self.roster.node(node).host, self.roster.node(node).port

    def status(self, timeout_s: float = PROBE_TIMEOUT_S) -> ClusterStatus:
        return self.roster.status(self._cluster.cluster_id, timeout_s)

    def is_running(self, name: str) -> bool:
        record = self._records.get(name)
        return record is not None and record.is_alive

    def ended(self) -> Sequence[ProcessExit]:
        self._collect_ended()
        exits, self._ended = self._ended, []
        return exits

    def _collect_ended(self) -> None:
        gone = [record for record in list(self._records.values()) if not record.is_alive]
        for record in gone:
            del self._records[record.name]
            self._ended.append(ProcessExit(record.name, self._cluster.supervisor.exit_code(record)))

    # --- process control

    def _untrack(self, names: Sequence[str]) -> None:
        self._collect_ended()
        for name in names:
            self._records.pop(name, None)

    def kill(self, names: Sequence[str]) -> None:
        self._untrack(names)
        self._call(lambda: self._cluster.supervisor.kill_some(names))

    def terminate(self, name: str) -> None:
        self._untrack([name])
        self._call(lambda: self._cluster.supervisor.stop_one(name))

    def start_process(self, name: str) -> None:
        self.start_processes([name])

    def start_processes(self, names: Sequence[str]) -> None:
        # Collect exits first, because the new processes replace the records of the old ones.
        self._collect_ended()
        self._call(lambda: self._cluster.supervisor.start_some(names))
        self._track(names)

    def rebuild(self, node: str) -> None:
        self._collect_ended()
        self._call(lambda: self._cluster.rebuild(node))
        self._track([node])

    def pause(self, name: str) -> None:
        self._call(lambda: self._cluster.pause(name))

    def resume(self, name: str) -> None:
        self._call(lambda: self._cluster.resume(name))

    def _call[Result](self, act: Callable[[], Result]) -> Result:
        try:
            return act()
        except (CommandError, RuntimeError, ProcessLookupError) as error:
            raise TargetError(str(error)) from error

    def _track(self, names: Sequence[str]) -> None:
        """Track newly started processes. Raises TargetError if any has already exited, after tracking the others."""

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

    # --- membership changes

    def add_node(self, az: str) -> str:
        node = self._call(lambda: self._cluster.add_node(az))
        self.roster.add(self._cluster.settings.node(node))
        self._track([node])
        return node

    def remove_node(self, node: str) -> None:
        self._call(lambda: self._cluster.remove_node(node))

    def discard_node(self, node: str) -> None:
        if self.is_running(node):
            self.kill([node])
        self.roster.drop(node)

    # --- root key (these methods may be called from any thread)

    def rotate_root_key(self) -> str:
        """Generate and activate a new version of the root key, and return its id."""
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

    # --- networks

    def cut_az(self, az: str) -> None:
        raise NotSupported(f"cannot disconnect the networks of {az}: local processes share this machine's network")

    def join_az(self, az: str) -> None:
        """Do nothing, because `cut_az` is not supported."""

    # --- process ids and files

    def pid(self, name: str) -> int:
        record = self._records.get(name)
        if record is None or not record.is_alive:
            raise TargetError(f"{name} is not running")
        return record.pid

    @property
    def data(self) -> Path:
        """The cluster's data directory, as passed to `--data`."""
        return self._cluster.data

    def data_folder(self, node: str) -> Path:
        return self._cluster.data / self.roster.node(node).data_folder

    def archive_folder(self) -> Path:
        """Return the archive directory. Raises NotSupported if the settings put the archive elsewhere."""
        if self._has_archive_url:
            raise NotSupported("faults can only affect an archive in the data directory; remove archive.url")
        return self._cluster.data / "archive"

    def log_text(self, name: str) -> str:
        return self._cluster.log_text(name)

    def data_directory(self) -> Path:
        return self._cluster.data
