"""`trizone upgrade`: restart every process on this command's version while the cluster keeps serving.

One at a time, each node transfers its leaderships, restarts and catches up. The routers follow, and then the cache
nodes. Invariants: no node is stopped while another replica is missing or behind. Until `finish`, the processes write
only formats that the previous version can read, so a rollback is possible.
"""

from collections.abc import Callable, Collection
from typing import Annotated

import typer

from cli.console import say
from cli.options import DataOption, names_in
from local.base.errors import CommandError, InterruptedByUser, unknown_name
from local.base.invocation import TRIZONE
from local.base.processes import wait_for_end
from local.base.signals import StopRequests
from local.clients.node_admin import Operator
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.security.preparation import require_files
from local.security.root_key import require_root_key
from local.security.secrets_directory import advance, move_files
from local.settings.security import is_secured
from local.status.cluster_status import ClusterStatus
from local.status.member_discovery import Surveyor, current_settings, require_recent_version
from local.supervision.supervisor import Supervisor
from runtime.clock import SystemClock
from runtime.secrets_record import Stage
from topology.settings.certificates import operator_certificates
from topology.status.readiness import LAG_ENTRIES_MAX

# A node catches up quickly after a restart, but this also allows for a node that is far behind.
CATCH_UP_TIMEOUT_S = 600.0
POLL_INTERVAL_S = 0.2
_SHOWN_MAX = 3

upgrade = typer.Typer()


def restart_blockers(status: ClusterStatus, lost: Collection[str] = (), *, with_cache_nodes: bool = False) -> list[str]:
    """Return the reasons why it is unsafe to stop another node. The nodes in `lost` do not have to respond."""
    found = [f"node {node.id} is not responding" for node in status.nodes if not node.up and node.id not in lost]
    for partition in status.partitions:
        if not partition.leader:
            found.append(f"partition {partition.id} has no leader")
        found += [
            f"partition {partition.id} on {replica.node} is behind"
            for replica in partition.replicas
            # A rebuilding replica does not count toward a quorum, however much of the log it has.
            if replica.lag is None or replica.lag > LAG_ENTRIES_MAX or replica.role == "rebuilding"
        ]
    if with_cache_nodes:
        found += [f"cache node {node.id} is not caching" for node in status.cache_nodes if not node.caching]
    return found


class RollingUpgrade:
    def __init__(
        self,
        cluster: Supervisor,
        stops: StopRequests,
        say: Callable[[str], None],
        folder_option: str,
        lost: Collection[str] = (),
    ) -> None:
        """`folder_option` is the `--data` option for hints (ClusterFolder.option)."""
        self._folder_option = folder_option
        self._cluster = cluster
        self._lost = lost
        self._stops = stops
        self._say = say
        self._clock = SystemClock()

    def run(self) -> None:
        """Restart the nodes, then the routers, then the cache nodes.

        Nodes go first, which is safe because new nodes accept old routers until the upgrade is finished. Raises
        CommandError, leaving all processes running, if a replica is missing or does not catch up.
        """
        running = self._cluster.running()
        nodes = [name for name in self._cluster.node_names if name in running or name not in self._lost]
        for name in [*nodes, *self._cluster.router_names, *self._cluster.cache_node_names]:
            if name not in running:
                raise CommandError(
                    f"{self._cluster.title(name)} is not running; a rolling upgrade requires all processes",
                    hint=f"run `{TRIZONE} start {name}{self._folder_option}`, then retry",
                )
        for name in nodes:
            self._await_healthy(f"timed out before restarting {name}")
            self._cluster.stop_one(name)
            self._cluster.start_one(name)
        self._await_healthy("timed out after restarting the last node")
        for name in self._cluster.router_names:
            self._cluster.replace_router(name)
        # The leader goes last, so that there is only one failover.
        for node in sorted(self._cluster.status().cache_nodes, key=lambda node: node.role == "leader"):
            self._await_healthy(f"timed out before restarting {node.id}", with_cache_nodes=True)
            self._cluster.stop_one(node.id)
            self._cluster.start_one(node.id)

    def _await_healthy(self, when: str, *, with_cache_nodes: bool = False) -> None:
        deadline = self._clock.monotonic() + CATCH_UP_TIMEOUT_S
        has_noted = False
        while found := restart_blockers(self._cluster.status(), self._lost, with_cache_nodes=with_cache_nodes):
            if self._clock.monotonic() > deadline:
                raise CommandError(
                    f"{when}: {', '.join(found[:_SHOWN_MAX])}", hint="retry when all replicas are up and have caught up"
                )
            if not has_noted:
                self._say(f"waiting: {found[0]}")
                has_noted = True
            wait_for_end([], POLL_INTERVAL_S, self._stops.wake)
            if self._stops.take():
                raise InterruptedByUser


@upgrade.callback(invoke_without_command=True)
def roll(context: typer.Context, data: DataOption = DEFAULT_FOLDER) -> None:
    """Upgrade all processes to this version, one at a time, while the cluster keeps serving.

    The cluster must run the previous release. Until you run `trizone upgrade finish`, you can roll back to it.

    Example: trizone upgrade
    Example: trizone upgrade finish
    """
    if context.invoked_subcommand is not None:
        return
    folder = ClusterFolder(data)
    survey = Surveyor(folder).poll()
    require_recent_version(folder, survey.responses)
    lost = survey.written_off
    settings = folder.settings()
    # Check first that a stopped node will be able to start again.
    require_root_key(folder, settings, settings.zones)
    require_files(settings, settings.zones)
    if is_secured(settings):
        move_files(folder.regions_root or folder, settings, say)
    with StopRequests() as stops:
        cluster = Supervisor(folder, folder.settings(), stops, say, die_with_parent=False)
        RollingUpgrade(cluster, stops, say, folder.option, lost).run()
    advance(folder, Stage.RESTARTED)
    if remote := [node.id for node in folder.members().remote_nodes if node.id not in lost]:
        say(f"now restart these nodes with this version where they run, one at a time: {', '.join(remote)}")
    which = "every local process" if remote else "every process"
    say(f"{which} runs this version; its new features are enabled after one day, or when you run")
    say(f"  {TRIZONE} upgrade finish{folder.option}")


@upgrade.command("finish")
def finish(
    without: Annotated[
        list[str] | None,
        typer.Option(metavar="NODES", help="Permanently lost nodes to skip, separated by commas. Can be repeated."),
    ] = None,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Finish the upgrade and enable the new features of this version.

    After this, the previous version can no longer open the cluster's data.

    Example: trizone upgrade finish
    """
    folder = ClusterFolder(data)
    lost = names_in(without)
    nodes = current_settings(folder).nodes
    known = [node.id for node in nodes]
    for name in lost:
        if name not in known:
            raise unknown_name("node", name, known)
    with Operator(nodes, folder.commands, certificates=operator_certificates(folder.settings())) as operator:
        level = operator.finish_upgrade(lost)
    advance(folder, Stage.COMPLETE)
    say(f"the cluster is at level {level}, the highest that this version supports")
