"""A real cluster in its own folder, which tests start, inspect, disrupt and stop with the code behind `trizone`.

Invariants: the cluster's processes die with this process, so a killed test run leaves nothing behind. A process that is
still running after `close` has stopped the cluster is an error.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar

import psutil
import yaml

from access.signing import Credentials
from local.base.processes import ProcessRecord, ProcessTable, identify, wait_for_end
from local.base.signals import StopRequests
from local.clients.status_probe import NodeProbe
from local.data_dir.folder import ClusterFolder
from local.scaling import resize
from local.scaling.splits import layout_to_split, split_progress, start_split
from local.security.credentials import ca_file_of, client_environment, client_tls, credentials_of
from local.security.preparation import prepare_files
from local.settings.config_file import read_settings
from local.settings.region_layout import ports_of
from local.settings.security import SECURITY_DIRECTORY
from local.start.one_cluster import resolve_here
from local.status.cluster_status import ClusterStatus
from local.status.member_discovery import Surveyor
from local.status.node_changes import is_settled
from local.supervision.supervisor import Supervisor
from runtime.clock import SystemClock
from runtime.files import write_atomically
from runtime.system.processes import UNREADABLE
from testbed.harness.forks import shared_fork_server
from testbed.harness.http import HttpConnection
from testbed.harness.settings import (
    HOST,
    Overrides,
    Secure,
    free_http_port,
    settings_text,
    with_cache_nodes,
    with_security,
)
from testbed.harness.waiting import wait_until
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from wire import catalog_pb2, data_pb2

WHOLE_TIMEOUT_S = 30.0
SETTLED_TIMEOUT_S = 90.0
END_TIMEOUT_S = 20.0
COMMAND_TIMEOUT_S = 90.0


class LocalCluster:
    """A cluster of local processes: three or more nodes in three AZs, and one or more routers."""

    # The settings of this process's open clusters, by data folder. Their ports stay reserved even while nothing listens
    # on them, as before the start or while a node is down.
    _open: ClassVar[dict[Path, ClusterSettings]] = {}

    def __init__(
        self,
        folder: Path,
        *,
        nodes: int = 3,
        routers: int = 1,
        dax: int = 0,
        overrides: Overrides | None = None,
        data_folders: Mapping[str, Path] | None = None,
        secure: Secure = False,
        access: str = "",
        security_folder: Path | None = None,
    ) -> None:
        """Write the configuration without starting anything. `folder` must not belong to another cluster.

        `dax` is the number of cache nodes (d1, d2, ...). `access` is YAML with the users, roles and policies of a
        secure cluster's initial access file. For the other arguments, see testbed.harness.settings.
        """
        self.data = folder / "data"
        self._config = folder / "cluster.yaml"
        self._routers = routers
        folder.mkdir(parents=True, exist_ok=True)
        self._secure = secure
        self._first_access = access
        files = security_folder or folder.resolve() / SECURITY_DIRECTORY
        self.access_file = files / "access.yaml"
        overrides = with_security(overrides or {}, secure, self.access_file, files / "certificates")
        overrides = with_cache_nodes(overrides, dax)
        text = settings_text(nodes=nodes, routers=routers, overrides=overrides, data_folders=data_folders or {})
        self._config.write_text(text, encoding="utf-8")
        self._folder = ClusterFolder(self.data)
        self._stops = StopRequests()
        self._supervisor: Supervisor | None = None
        self._settings: ClusterSettings | None = None
        self.said: list[str] = []

    # --- lifecycle --------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Start all processes that are not running, and wait until the cluster serves requests."""
        settings = self.resolve()
        if self._supervisor is None:
            self._supervisor = Supervisor(
                self._folder, settings, self._stops, self.said.append, die_with_parent=True, forks=shared_fork_server()
            )
        self._supervisor.up()

    def override(self, overrides: Overrides) -> None:
        """Replace top-level sections of cluster.yaml. The change takes effect at the next `start`."""
        document = yaml.safe_load(self._config.read_bytes()) | dict(overrides)
        self._config.write_text(yaml.safe_dump(document, sort_keys=False), encoding="utf-8")

    def resolve(self) -> ClusterSettings:
        """Write the settings that the processes will read, with free ports that no other open cluster has reserved."""
        taken = self._ports_of_others()
        self._folder.create()
        wanted = read_settings(self._config)
        if previous := self._folder.previous():
            first = previous.settings.routers[0].http_port
        else:
            first = free_http_port(self.data, self._routers, taken | ports_of([wanted]))
        if self._secure:
            is_new = not self.access_file.exists()
            prepare_files(wanted, creates=True)
            if is_new and self._first_access and wanted.security.access_file:
                self.write_access(self._first_access)
        resolved = resolve_here(self._folder, wanted, first, self._folder.commands, taken=taken)
        self._folder.remember(resolved)
        self._settings = self._open[self.data] = resolved.settings
        return resolved.settings

    def write_access(self, text: str) -> None:
        """Replace the users, roles and policies in the access file by this YAML. Routers reload it within a second."""
        current = yaml.safe_load(self.access_file.read_bytes())
        document = {key: current[key] for key in ("session_secret", "root")} | (yaml.safe_load(text) or {})
        write_atomically(self.access_file, yaml.safe_dump(document, sort_keys=False), mode=0o600)

    def _ports_of_others(self) -> set[int]:
        others = {data: settings for data, settings in self._open.items() if data != self.data}
        return ports_of(ClusterFolder(data).members().applied_to(settings) for data, settings in others.items())

    def stop(self) -> None:
        """Stop all processes gracefully, as `trizone down` does, and keep the data."""
        self.supervisor.stop_all()

    def close(self) -> None:
        """Kill all processes and delete the data, keeping settings and logs. Raises RuntimeError on a leak."""
        if self._supervisor is not None:
            for name in sorted(self._supervisor.running()):
                # The data is about to be deleted, so there is no need to drain.
                self._supervisor.stop_one(name, signal.SIGKILL)
        left = processes_below(self.data)
        for process in left:
            process.kill()
        shutil.rmtree(self.data / "nodes", ignore_errors=True)
        os.close(self._stops.wake)
        self._open.pop(self.data, None)
        if left:
            raise RuntimeError(f"left behind by the cluster in {self.data}: {left}")

    # --- one process ------------------------------------------------------------------------------------------------

    def start_process(self, name: str) -> None:
        """Restart one process and wait until it responds."""
        if not self.supervisor.start_one(name):
            raise RuntimeError(f"{name} is already running")

    def rebuild(self, name: str) -> None:
        """Set a node's data aside and rebuild the node from its peers, as `trizone start NAME --rebuild` does."""
        self._folder.set_data_aside(self.settings.node(name).data_folder, SystemClock().wall_ms())
        if not self.supervisor.start_one(name, "--rebuild"):
            raise RuntimeError(f"{name} is already running")

    def kill(self, name: str) -> None:
        """Send SIGKILL to a process and wait until it has exited."""
        if not self.supervisor.stop_one(name, signal.SIGKILL):
            raise RuntimeError(f"{name} is not running")

    def terminate(self, name: str) -> None:
        """Send SIGTERM to a process and wait until it has drained and exited. It is killed if that takes too long."""
        if not self.supervisor.stop_one(name):
            raise RuntimeError(f"{name} is not running")

    def pause(self, name: str) -> None:
        """Freeze a process with SIGSTOP. Its connections stay open, but it does not respond."""
        os.kill(self.pid(name), signal.SIGSTOP)

    def resume(self, name: str) -> None:
        os.kill(self.pid(name), signal.SIGCONT)

    def pid(self, name: str) -> int:
        """Return the id of a process. Raises RuntimeError if the process is not running."""
        return self._record(name).pid

    def _record(self, name: str) -> ProcessRecord:
        record = ProcessTable(self._folder.run_path).find(name)
        if record is None:
            raise RuntimeError(f"{name} is not running")
        return record

    def wait_ended(self, timeout_s: float = END_TIMEOUT_S) -> None:
        wait_until(lambda: not self.supervisor.running(), timeout_s=timeout_s, what="every process has exited")

    def exit_status(self, name: str, record: ProcessRecord, timeout_s: float = END_TIMEOUT_S) -> int:
        """Wait for a process to exit on its own, and return its exit status, which is negative for a signal."""
        if not wait_for_end([record], timeout_s):
            raise RuntimeError(f"{name} (pid {record.pid}) did not exit within {timeout_s:g} s")
        code = self.supervisor.exit_code(record)
        if code is None:
            raise RuntimeError(f"{name} (pid {record.pid}) was started by another process")
        return code

    def record(self, name: str) -> ProcessRecord:
        """Identify a running process for a later `exit_status`. Raises RuntimeError if the process is not running."""
        record = identify(name, self.pid(name))
        if record is None:
            raise RuntimeError(f"{name} has just exited")
        return record

    # --- membership -------------------------------------------------------------------------------------------------

    def add_node(self, az: str = "") -> str:
        """Start a new node and return its id once it has joined. Replicas move to it afterwards."""
        return resize.add_node(self._folder, self.supervisor, az, is_new_az=True, taken=self._ports_of_others())

    def drain_node(self, node_id: str) -> None:
        """Start moving all replicas off a node. Raises CommandError if the cluster refuses."""
        resize.drain_node(Surveyor(self._folder), node_id)

    def remove_node(self, node_id: str) -> None:
        """Start to drain and remove a node, which then exits. Raises CommandError if the cluster refuses."""
        resize.remove_node(Surveyor(self._folder), node_id, self.supervisor)

    def split(self, partition: int, first_hash: bytes = b"") -> int:
        """Split a partition, by default in the middle. Return the child's id once the child has a leader."""
        surveyor = Surveyor(self._folder)
        split = start_split(surveyor, layout_to_split(surveyor), partition, first_hash)
        what = f"partition {partition} has split"
        wait_until(lambda: split_progress(surveyor.poll(), split).is_complete, timeout_s=SETTLED_TIMEOUT_S, what=what)
        return split.child

    def layout(self) -> catalog_pb2.Catalog:
        """The cluster's nodes and partitions. This also updates `settings`."""
        return Surveyor(self._folder).poll().layout

    def wait_settled(self, timeout_s: float = SETTLED_TIMEOUT_S) -> catalog_pb2.Catalog:
        """Wait until all joins, drains, removals and splits are complete, and return the layout."""
        surveyor = Surveyor(self._folder)

        def settled() -> catalog_pb2.Catalog | None:
            survey = surveyor.poll()
            return survey.layout if survey.has_catalog_leader and is_settled(survey.layout) else None

        return wait_until(settled, timeout_s=timeout_s, what="no replica is moving and no node is joining or leaving")

    # --- inspection -------------------------------------------------------------------------------------------------

    @property
    def supervisor(self) -> Supervisor:
        """The supervisor of the cluster's processes. Raises RuntimeError before `start`."""
        if self._supervisor is None:
            raise RuntimeError("the cluster was never started")
        return self._supervisor

    @property
    def settings(self) -> ClusterSettings:
        """The resolved settings with the current members. Raises RuntimeError before `start`."""
        if self._settings is None:
            raise RuntimeError("the cluster was never started")
        return self._folder.members().applied_to(self._settings)

    @property
    def cluster_id(self) -> str:
        return self._folder.cluster_id()

    @property
    def router_names(self) -> list[str]:
        return [router.id for router in self.settings.routers]

    @property
    def cache_node_names(self) -> list[str]:
        return [node.id for node in self.settings.dax.nodes]

    def status(self) -> ClusterStatus:
        return self.supervisor.status()

    def replicas(self, node: str) -> dict[int, data_pb2.ReplicaStatus]:
        """Return a node's replicas by partition, with details that `status` omits, such as the first log index."""
        with NodeProbe(
            [self.settings.node(node)], self._folder.cluster_id(), operator_certificates(self.settings)
        ) as probe:
            response = probe.query()[0]
        if response.status is None:
            raise RuntimeError(f"{node}: {response.reason}")
        return {replica.partition: replica for replica in response.status.replicas}

    def wait_whole(self, timeout_s: float = WHOLE_TIMEOUT_S, lag_entries_max: int = 0) -> ClusterStatus:
        """Wait until every process is serving, every partition has a leader, and no replica is lagging or rebuilding.

        Even with a complete log, a replica counts as rebuilding until its leader has checked with all other members.
        Under write load, set `lag_entries_max`, because the nodes are polled one after another and some replica always
        appears to lag.
        """

        def poll() -> ClusterStatus | None:
            status = self.status()
            replicas = [replica for partition in status.partitions for replica in partition.replicas]
            is_healthy = (
                status.healthy
                and all(node.up and len(node.peers) == len(status.nodes) - 1 for node in status.nodes)
                and all(router.ready for router in status.routers)
                and all(cache_node.caching for cache_node in status.cache_nodes)
                and all(node.routers == len(status.routers) + len(status.cache_nodes) for node in status.nodes)
                and all(replica.lag is not None and replica.lag <= lag_entries_max for replica in replicas)
                and all(replica.role != "rebuilding" for replica in replicas)
            )
            return status if is_healthy else None

        return wait_until(poll, timeout_s=timeout_s, what="all processes are serving and all replicas have caught up")

    def wait_spread(self, timeout_s: float = WHOLE_TIMEOUT_S) -> ClusterStatus:
        """Wait until the cluster is healthy and the data partitions' leaders are spread as evenly as possible."""

        def poll() -> ClusterStatus | None:
            status = self.wait_whole(timeout_s)
            led = [sum(part.leader == node.id for part in status.partitions if part.id) for node in status.nodes]
            return status if max(led) - min(led) <= 1 else None

        return wait_until(poll, timeout_s=timeout_s, what="leaders are spread over the nodes")

    def wait_preferred(self, timeout_s: float = WHOLE_TIMEOUT_S) -> None:
        """Wait until every partition, including the catalog, has its preferred leader, so no transfer is pending."""

        def is_preferred() -> bool:
            status = self.status()
            if status.layout is None:
                return False
            wanted = {one.id: one.preferred_leader for one in status.layout.partitions}
            return {one.id: one.leader for one in status.partitions} == wanted

        wait_until(is_preferred, timeout_s=timeout_s, what="leaders are on their preferred nodes")

    def leaders(self) -> dict[int, str]:
        """Return the leader of each partition, or "" if it has none. Partition 0 is the catalog."""
        return {partition.id: partition.leader for partition in self.status().partitions}

    def leader(self, partition: int, timeout_s: float = WHOLE_TIMEOUT_S) -> str:
        """Return the partition's leader, polling until there is one. A single poll can miss it on a busy machine."""
        what = f"partition {partition} has a leader"
        return wait_until(lambda: self.leaders()[partition], timeout_s=timeout_s, what=what)

    def dax_leader(self, timeout_s: float = WHOLE_TIMEOUT_S) -> str:
        """Wait until a cache node leads the cache cluster, and return its name."""

        def poll() -> str | None:
            return next((node.id for node in self.status().cache_nodes if node.role == "leader"), None)

        return wait_until(poll, timeout_s=timeout_s, what="the cache nodes have a leader")

    def log_events(self, name: str) -> list[dict[str, Any]]:
        """Return the events in a process's log. Raises ValueError for a line that is not an event.

        Incomplete events are skipped, because the process may still be writing or may have been killed mid-line.
        """
        events = []
        for line in filter(None, self.log_text(name).split("\n")):
            if not line.startswith("{"):
                raise ValueError(f"the log of {name} has a line that is not an event: {line}")
            with contextlib.suppress(ValueError):
                events.append(json.loads(line))
        return events

    def log_text(self, name: str) -> str:
        """Return the full log of a process, or "" if it has none."""
        path = self._folder.log_path(name)
        return path.read_text(encoding="utf-8", errors="replace") if path.exists() else ""

    # --- clients ----------------------------------------------------------------------------------------------------

    def endpoint(self, router: int = 0) -> str:
        """The URL of a router."""
        return self.settings.endpoint_of(self.settings.routers[router])

    def dax_endpoint(self, name: str | None = None) -> str:
        """The dax:// or daxs:// URL of a cache node, by default of the first."""
        settings = self.settings
        return settings.dax_endpoint_of(settings.dax.node(name) if name else settings.dax.nodes[0])

    @property
    def ca_file(self) -> Path | None:
        """The CA bundle that clients must trust, or None without TLS."""
        return ca_file_of(self.settings)

    def credentials(self, user: str = "") -> Credentials:
        """Return the first access key of `user`, or of the root user by default."""
        return credentials_of(self.settings, user, {})

    def environment(self, user: str = "") -> dict[str, str]:
        """The variables that `trizone env` prints."""
        return client_environment(self.settings, user)

    def http(self, router: int = 0, *, user: str = "") -> HttpConnection:
        """Create a raw HTTP connection to a router."""
        settings = self.settings
        credentials = self.credentials(user) if settings.security.access_file else None
        port = settings.routers[router].http_port
        return HttpConnection(HOST, port, tls=client_tls(settings), credentials=credentials)

    def client(
        self,
        service: str,
        *,
        router: int = 0,
        region: str = "us-east-1",
        retries: bool = False,
        user: str = "",
        credentials: Credentials | None = None,
    ) -> Any:
        """Create a boto3 client for a router. It signs with `credentials`, or else with the key of `user`."""
        # Deferred, because boto3 is slow to import and not every user of the harness needs it.
        from testbed.harness.clients import client_of

        return client_of(
            self.endpoint(router),
            region=region,
            retries=retries,
            service=service,
            credentials=credentials or self.credentials(user),
            ca_file=self.ca_file,
        )

    def dynamodb(self, **options: Any) -> Any:
        """Create a boto3 DynamoDB client. `options` are passed to `client`."""
        return self.client("dynamodb", **options)

    def command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run `trizone ARGUMENTS --data ...` as a user would. Avoid `down`: this process is the supervisor."""
        command = [sys.executable, "-P", "-m", "trizone_server", *arguments, "--data", str(self.data)]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=COMMAND_TIMEOUT_S)


def processes_below(folder: Path) -> list[psutil.Process]:
    """Return the live processes whose command line has a `--config` option and a path under `folder`."""
    prefix = str(folder.resolve()) + os.sep
    found = []
    for process in psutil.process_iter():
        with suppress(*UNREADABLE):
            # A forked process's command line may be a single string.
            line = " ".join(process.cmdline())
            if " --config " in line and f" {prefix}" in line and process.status() != psutil.STATUS_ZOMBIE:
                found.append(process)
    return found
