"""Starts a cluster step by step, monitors it in the foreground, and stops it in order.

Invariants: a step is reported only once it has succeeded. If `up` fails, it stops everything that it started. A
foreground cluster leaves no process behind. A process that dies is reported but not restarted, because users kill nodes
on purpose.
"""

import contextlib
import math
import os
import select
import signal
from collections.abc import Callable, Collection, Sequence
from functools import partial

from local.base.errors import CommandError, InterruptedByUser, failed_start, unknown_name
from local.base.invocation import TRIZONE
from local.base.processes import ProcessRecord, ProcessTable, identify, last_lines, member_command, wait_for_end
from local.base.signals import StopRequests
from local.clients.cache_nodes import query_cache_nodes
from local.clients.status_probe import NodeProbe, query_cluster, query_routers
from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import Members
from local.forking.client import ForkServer
from local.security.preparation import require_files
from local.security.root_key import copy_path, key_path, remember_key_path, require_root_key
from local.status.cluster_status import ClusterStatus, collect
from local.status.member_discovery import Surveyor
from local.supervision.children import Children, allow_many_children
from local.supervision.spawning import Launcher
from local.supervision.waits import (
    await_cache_nodes,
    await_leaders,
    await_nodes,
    await_preferred_leaders,
    await_routers,
)
from runtime.clock import SystemClock
from runtime.files import free_bytes, is_empty
from runtime.root_key import COPY_VARIABLE
from runtime.root_key import VARIABLE as ROOT_KEY_VARIABLE
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings, NodeSettings
from topology.status.lost_writes import recovery_problems

START_TIMEOUT_S = 60.0
POLL_INTERVAL_S = 0.04
# How often a foreground supervisor checks for processes from `trizone start`. Exits are noticed immediately.
WATCH_INTERVAL_S = 1.0
LOG_LINES_SHOWN = 12

Echo = Callable[[str], None]


class Supervisor:
    def __init__(
        self,
        folder: ClusterFolder,
        settings: ClusterSettings,
        stops: StopRequests,
        echo: Echo,
        *,
        die_with_parent: bool,
        forks: ForkServer | None = None,
    ) -> None:
        allow_many_children()
        self._folder = folder
        self._given_settings = settings
        self._certificates = operator_certificates(settings)
        self._stops = stops
        self._echo = echo
        self._launcher = Launcher(forks, die_with_parent)
        self._table = ProcessTable(folder.run_path)
        self._children = Children(
            self._table, stops, settings.timeouts.drain_ms, lambda name, event: echo(f"{self.title(name)} {event}")
        )
        self._clock = SystemClock()
        self._reload()

    def _reload(self) -> None:
        """Read the folder's record of the members, which other commands change."""
        self._members: Members = self._folder.members()
        self._settings = self._members.applied_to(self._given_settings)
        remote = {node.id for node in self._members.remote_nodes}
        # The current members that run on this machine.
        self.node_names = [node.id for node in self._settings.nodes if node.id not in remote]
        self.router_names = [router.id for router in self._settings.routers]
        self.cache_node_names = [node.id for node in self._settings.dax.nodes]

    # --- up

    def up(self, timeout_s: float = START_TIMEOUT_S, before_cache_nodes: Callable[[], None] | None = None) -> None:
        """Start the processes that are not running, and wait until the cluster serves.

        `before_cache_nodes` is called once the database serves, so that the caller can finish an upgrade before the
        cache nodes start.

        Raises CommandError with the reason and the last log lines, or InterruptedByUser. In both cases, the processes
        that this call started are stopped again.
        """
        self._reload()
        require_root_key(self._folder, self._settings, self._names)
        remember_key_path(self._folder)
        intact = self._nodes_with_data()
        required, unjoined = self._required_nodes(intact), self._folder.unjoined_nodes()
        started: list[ProcessRecord] = []
        deadline = self._clock.monotonic() + timeout_s
        try:
            self._start_nodes(required, started, deadline, next_role="router")
            self._try_to_start([name for name in self.node_names if name not in (*required, *unjoined)], started)
            self._start_missing(self.router_names, started)
            self._await_leaders(started, deadline, is_new=not intact)
            self._await_routers(started, deadline)
            self._try_to_start(unjoined, started)
            if before_cache_nodes is not None:
                before_cache_nodes()
            self._start_missing(self.cache_node_names, started)
            self._await_cache_nodes(started, self._clock.monotonic() + timeout_s, self.cache_node_names)
        except BaseException as reason:
            # Clean up after any exception, including a bug, so that no half-started cluster is left running.
            if started:
                self._echo(
                    "interrupted: stopping" if isinstance(reason, InterruptedByUser) else "startup failed: stopping"
                )
                self._stop_in_order(started)
            raise

    def _nodes_with_data(self) -> set[str]:
        local = [node for node in self._settings.nodes if node.id in self.node_names]
        return {node.id for node in local if not is_empty(self._folder.path / node.data_folder)}

    def _required_nodes(self, intact: Collection[str]) -> list[str]:
        """Return the nodes to start first: the founders that have data, or all founders if `intact` is empty."""
        founders = [name for name in self.node_names if not self._members.added_node(name)]
        return [name for name in founders if name in intact or not intact]

    def _try_to_start(self, names: Sequence[str], started: list[ProcessRecord]) -> None:
        """Start nodes that the cluster may be able to do without. A failure is only a warning."""
        for name in [name for name in names if name in self.node_names]:
            try:
                if self.start_one(name):
                    started += self._table.live([name])
                else:
                    self._echo(f"{self.title(name)} is already running")
            except CommandError as error:
                self._echo(f"warning: {error}")
                self._echo(f"to give up on it, run `{TRIZONE} node remove {name}{self._folder.option}`")

    def start_one(self, name: str, *options: str, timeout_s: float = START_TIMEOUT_S) -> bool:
        """Start a process with the extra `options` and wait until it responds. Returns False if it already runs."""
        self._reload()
        self.require_member(name)
        was_started = self.start_some([name], timeout_s, *options) > 0
        # The node may have just found out that it was removed from the cluster.
        self.require_member(name)
        return was_started

    def start_some(self, names: Sequence[str], timeout_s: float = START_TIMEOUT_S, *options: str) -> int:
        """Start the named processes that are not running, wait until they respond, and return their number.

        Raises CommandError or InterruptedByUser, after stopping the processes that this call started.
        """
        self._reload()
        started: list[ProcessRecord] = []
        missing = [name for name in names if self._table.find(name) is None]
        require_root_key(self._folder, self._settings, missing)
        require_files(self._settings, missing)
        deadline = self._clock.monotonic() + timeout_s
        try:
            self._start_nodes(missing, started, deadline, *options)
            routers = [name for name in missing if name in self.router_names]
            if routers:
                self._await_routers(started, deadline, routers)
            self._await_cache_nodes(started, deadline, missing)
        except BaseException:
            self._stop_in_order(started)
            raise
        return len(missing)

    def _start_nodes(
        self, names: Sequence[str], started: list[ProcessRecord], deadline: float, *options: str, next_role: str = ""
    ) -> None:
        """Start the named processes, and wait for the nodes among them. Meanwhile, preload `next_role`'s code."""
        nodes = [node for node in self._settings.nodes if node.id in names]
        with NodeProbe(nodes, self._folder.cluster_id(), self._certificates) as probe:
            self._start_missing(names, started, *options)
            self._launcher.prepare(next_role)
            await_nodes(
                lambda: [response for response in probe.query() if response.node_id in self.node_names],
                self.running,
                partial(self._pause, started, deadline),
                self._echo,
            )

    def _start_missing(self, names: Sequence[str], started: list[ProcessRecord], *options: str) -> None:
        for name in names:
            running = self._table.find(name)
            if running is not None:
                self._echo(f"{self.title(name)} is already running, pid {running.pid}")
            else:
                self._spawn(name, started, *options)

    def _spawn(self, name: str, started: list[ProcessRecord], *options: str, pass_fds: Sequence[int] = ()) -> None:
        title = self.title(name)
        role = "router" if name in self.router_names else "dax" if name in self.cache_node_names else "node"
        if added := self._members.added_node(name):
            options = (*self._options_of(added), *options)
        elif role != "node" and self._members.removed_nodes:
            # All the nodes in this router's or cache node's saved list may have been replaced while it was down.
            options = (*(f"--join={node.address}" for node in self._settings.nodes), *options)
        if role == "router" and self._folder.is_temporary:
            options = ("--temporary", *options)
        config = self._folder.settings_for_routers() if role != "node" else self._folder.settings_for_nodes()
        # The process is held until its pid file exists, so that `down` finds it even if this command is killed.
        command, log = member_command(role, config, name, *options), self._folder.log_path(name)
        environment = {ROOT_KEY_VARIABLE: str(key_path(self._folder, self._settings))}
        environment[COPY_VARIABLE] = str(copy_path(self._folder, self._settings) or "")
        child = self._launcher.start_held(role, command, log, environment, pass_fds)
        self._children.add(name, child)
        record = identify(name, child.pid)
        if record is None:
            raise self._ended_early(ProcessRecord(name, child.pid))
        # Record the process before writing its pid file, so that it is still stopped if the disk is full.
        started.append(record)
        self._table.add(record)
        self._launcher.release(child)
        self._echo(f"{title} ({self._settings.zones[name] or 'regional'}) started, pid {child.pid}")

    def _options_of(self, node: NodeSettings) -> list[str]:
        """Return the command-line options of an added node, which is not in cluster.yaml."""
        options = [f"--data={self._folder.node_home(node.id)}", f"--az={node.az}", f"--host={node.host}"]
        options += [f"--listen-host={node.bind_host}", f"--port={node.port}", f"--metrics-port={node.metrics_port}"]
        if self._folder.node_stage(node.id) == "joining":
            survey = Surveyor(self._folder).poll()
            # The node tries the seeds in order, so list the responsive ones first.
            seeds = sorted(survey.nodes, key=lambda seed: seed.id not in survey.statuses)
            options += [f"--join={seed.address}" for seed in seeds if seed.id != node.id]
        return options

    def replace_router(self, name: str, timeout_s: float = START_TIMEOUT_S) -> None:
        """Start a new process for a router, and stop the old one once the new one is connected to the nodes.

        Raises CommandError if the new process does not get that far, in which case the old one keeps serving.
        """
        old = self._table.live([name])
        ready, child_end = os.pipe()
        started: list[ProcessRecord] = []
        deadline = self._clock.monotonic() + timeout_s
        try:
            try:
                self._spawn(name, started, "--take-over", str(child_end), pass_fds=(child_end,))
            finally:
                os.close(child_end)
            while not select.select([ready], [], [], POLL_INTERVAL_S)[0]:
                self._pause(started, deadline, f"router {name} cannot reach any node")
            if not os.read(ready, 1):
                raise self._ended_early(started[0])
            self._children.stop(old)
            self._await_routers(started, deadline, [name])
        except BaseException:
            self._children.stop(started)
            for record in old:
                if record.is_alive:
                    self._table.add(record)
            raise
        finally:
            os.close(ready)

    def _await_leaders(self, started: Sequence[ProcessRecord], deadline: float, *, is_new: bool) -> None:
        surveyor, problems = Surveyor(self._folder), list[str]()

        def poll() -> ClusterStatus:
            survey = surveyor.poll()
            problems[:] = [one.text for one in recovery_problems(list(survey.statuses.values()), self._folder.command)]
            self._reload()
            return collect(self._settings, self._folder.cluster_id(), survey.responses, (), {})

        await_leaders(poll, lambda missing: self._pause(started, deadline, "; ".join([missing, *problems])), self._echo)
        if is_new:
            await_preferred_leaders(poll, partial(self._pause, started, math.inf), self._clock)

    def _await_routers(
        self, started: Sequence[ProcessRecord], deadline: float, names: Sequence[str] | None = None
    ) -> None:
        await_routers(
            self._settings,
            [router for router in self._settings.routers if names is None or router.id in names],
            lambda routers: query_routers(routers, self._folder.cluster_id(), certificates=self._certificates),
            partial(self._pause, started, deadline),
            self._echo,
        )

    def _await_cache_nodes(self, started: Sequence[ProcessRecord], deadline: float, names: Collection[str]) -> None:
        await_cache_nodes(
            self._settings,
            [node for node in self._settings.dax.nodes if node.id in names],
            lambda nodes: query_cache_nodes(nodes, self._folder.cluster_id(), self._certificates),
            partial(self._pause, started, deadline),
            self._echo,
        )

    def _pause(self, started: Sequence[ProcessRecord], deadline: float, missing: str) -> None:
        """Wait for one poll interval. Raises if a started process exits, a stop signal arrives or time runs out."""
        members = [record for record in started if record.name not in self._members.removed_nodes]
        ended = wait_for_end(members, POLL_INTERVAL_S, self._stops.wake)
        if self._stops.take():
            raise InterruptedByUser
        for record in ended:
            if not self._notice_removal(record.name):
                raise self._ended_early(record)
        if self._clock.monotonic() > deadline:
            logs = f"{self._folder.path / 'logs'}/*.log"
            raise CommandError(f"the cluster did not start in time: {missing}", hint=f"check the logs in {logs}")

    def _notice_removal(self, name: str) -> bool:
        """Whether a process exited because it is a node that the cluster has removed. If so, record and report it."""
        if name not in self.node_names and name not in self._members.removed_nodes:
            return False
        lines = last_lines(self._folder.log_path(name), LOG_LINES_SHOWN)
        if self._folder.node_stage(name) == "removed" or any('"node_removed"' in line for line in lines):
            with self._folder.changing_members() as members:
                self._folder.write_members(members.without_node(name))
        elif self._folder.exists:
            Surveyor(self._folder).poll()
        self._reload()
        if name in self._members.removed_nodes:
            self._echo(f"node {name} was removed from the cluster and has exited")
        return name in self._members.removed_nodes

    def _ended_early(self, record: ProcessRecord) -> CommandError:
        path = self._folder.log_path(record.name)
        status, lines = self._children.exit_status(record), last_lines(path, LOG_LINES_SHOWN)
        return failed_start(self.title(record.name), status, path, lines, free_bytes(path.parent))

    # --- watch

    @staticmethod
    def watch_all(clusters: Sequence[Supervisor], stops: StopRequests) -> bool:
        """Report processes that exit or restart. Returns True on a stop signal, and False once all have exited."""

        def live() -> dict[tuple[Supervisor, str], ProcessRecord]:
            return {(one, record.name): record for one in clusters for record in one._live()}

        current = live()
        known = {(one, name) for one in clusters for name in one._names}
        while current and not stops.take():
            ended = wait_for_end(list(current.values()), WATCH_INTERVAL_S, stops.wake)
            for (cluster, name), record in list(current.items()):
                if record in ended:
                    cluster._report_end(record)
                    cluster._table.remove(record)
                    del current[cluster, name]
            for (cluster, name), record in live().items():
                if (cluster, name) not in current:
                    event = "is back" if (cluster, name) in known else "was added"
                    cluster._echo(f"{cluster.title(name)} {event}, pid {record.pid}")
                    known.add((cluster, name))
                current[cluster, name] = record
        return bool(current)

    def _report_end(self, record: ProcessRecord) -> None:
        status = self._children.exit_status(record)
        if status.endswith(("exited", " status 0", "SIGTERM")) and self._notice_removal(record.name):
            return
        if record.name in self.router_names:
            # `router remove` holds the lock from before the router stops until it is recorded as removed.
            with contextlib.suppress(OSError), self._folder.changing_members():
                self._reload()
        if record.name not in self._names:
            self._echo(f"{record.name} was removed from the cluster and has exited")
            return
        cause = "" if self._folder.exists else f", because {self._folder.path} is gone"
        self._echo(f"{self.title(record.name)} (pid {record.pid}) {status}{cause}")
        if "exit status" in status and not status.endswith(" 0"):
            for line in last_lines(self._folder.log_path(record.name), LOG_LINES_SHOWN):
                self._echo(f"  {line}")
        if not self.running():
            return
        again = f"{TRIZONE} start {record.name}{self._folder.option}"
        self._echo(f"the cluster continues without it; restart it with `{again}`")

    def crash_report(self) -> list[str]:
        """The last log lines of each process that this supervisor started and that has exited with an error."""
        lines = []
        for record in self._children.crashed():
            lines.append(f"{self.title(record.name)} {self._children.exit_status(record)}. Its last log lines:")
            lines += [f"  {line}" for line in last_lines(self._folder.log_path(record.name), LOG_LINES_SHOWN)]
        return lines

    # --- down

    def stop_all(self, but: Collection[str] = ()) -> int:
        """Stop routers and cache nodes, then nodes; returns how many processes were running."""
        live = [record for record in self._live() if record.name not in but]
        self._stop_in_order(live)
        # A router's console may have restarted a node in the meantime.
        self._stop_in_order([record for record in self._live() if record.name not in but])
        return len(live)

    def stop_one(self, name: str, number: signal.Signals = signal.SIGTERM) -> bool:
        """Stop a process gracefully, or immediately if `number` is SIGKILL. Returns False if it is not running."""
        self._reload()
        record = self._table.find(name)
        if record is None:
            return False
        if number == signal.SIGKILL:
            self._children.kill([record])
        else:
            self._children.stop([record])
        return True

    def kill_some(self, names: Sequence[str]) -> int:
        """Kill the named processes simultaneously, wait until they exit, and return how many were running."""
        records = self._table.live(names)
        self._children.kill(records)
        return len(records)

    def kill_all(self) -> None:
        self._children.kill(self._table.all_live(), "stopped")

    def exit_code(self, record: ProcessRecord) -> int | None:
        """The exit status of a process that this supervisor started and that has ended; negative for a signal."""
        return self._children.exit_code(record)

    def _stop_in_order(self, records: Sequence[ProcessRecord]) -> None:
        # Stop nodes last, because in-flight requests need them, and the cache nodes' leader resigns through them.
        first = {*self.router_names, *self.cache_node_names}
        try:
            self._children.stop([record for record in records if record.name in first])
        finally:
            self._children.stop([record for record in records if record.name not in first])

    # --- status

    def status(self) -> ClusterStatus:
        pids = {record.name: record.pid for record in self._live()}
        cluster_id = self._folder.cluster_id()
        cache_nodes = query_cache_nodes(self._settings.dax.nodes, cluster_id, self._certificates)
        return collect(self._settings, cluster_id, *query_cluster(self._settings, cluster_id), pids, cache_nodes)

    @property
    def _names(self) -> list[str]:
        return [*self.node_names, *self.router_names, *self.cache_node_names]

    def _live(self) -> list[ProcessRecord]:
        """The running processes, including removed nodes that have not exited yet."""
        self._reload()
        return self._table.live([*self._names, *self._members.removed_nodes])

    def running(self) -> frozenset[str]:
        return frozenset(record.name for record in self._live())

    def title(self, name: str) -> str:
        """Return `node n1`, `router r1` or `cache node d1`. Raises CommandError for an unknown name."""
        if name in self.cache_node_names:
            return f"cache node {name}"
        if name in self.router_names or name in self._members.removed_routers:
            return f"router {name}"
        if name in self.node_names or name in self._members.removed_nodes:
            return f"node {name}"
        if name in self._settings.zones:
            raise CommandError(
                f"node {name} joined from {self._settings.node(name).address} and is not run from this directory",
                hint=f"manage it where it runs, or remove it: {TRIZONE} node remove {name}{self._folder.option}",
            )
        raise unknown_name("process", name, self._names)

    def require_member(self, name: str) -> None:
        """Raises CommandError unless `name` is a current member that runs on this machine."""
        title = self.title(name)
        if name not in self._names:
            hint = f"add a new one with `{TRIZONE} {title.split()[0]} add{self._folder.option}`"
            raise CommandError(f"{title} was removed from the cluster", hint=hint)
