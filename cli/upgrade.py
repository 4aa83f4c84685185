"""`trizone upgrade`: let every process run the program that this command belongs to, while clients go on.

Added to the command by tools.cli. One node after the other hands its leaderships over, stops, starts and catches up;
then the routers. Laws: nothing is stopped while another replica is missing or behind; until `finish` the processes
write what the programs from before read, so that these can be started again.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer

from cli.console import say
from local.admin import Operator
from local.errors import CommandError, InterruptedByUser, unknown_name
from local.folder import DEFAULT_FOLDER, ClusterFolder
from local.invocation import TRIZONE
from local.processes import wait_for_end
from local.signals import StopRequests
from local.status import ClusterStatus
from local.supervisor import Supervisor
from runtime.clock import SystemClock

# A node that was away for a few seconds has little to catch up with; one that lacks more is waited for as well.
CATCH_UP_TIMEOUT_S = 600.0
LOOK_INTERVAL_S = 0.2
# Under writes some replica always lacks what is on its way to it.
LAG_ENTRIES_MAX = 500
_SHOWN_MAX = 3

upgrade = typer.Typer(help="Let all processes run this version, one after the other, while clients go on.")
DataOption = Annotated[Path, typer.Option("--data", help="The cluster's data folder.", show_default=True)]


def missing(status: ClusterStatus) -> list[str]:
    """What keeps a further node from being stopped without harm, in words."""
    found = [f"node {node.id} does not answer" for node in status.nodes if not node.up]
    for partition in status.partitions:
        if not partition.leader:
            found.append(f"partition {partition.id} has no leader")
        found += [
            f"partition {partition.id} on {replica.node} is behind"
            for replica in partition.replicas
            # One that is being rebuilt counts for nothing, however much it has.
            if replica.lag is None or replica.lag > LAG_ENTRIES_MAX or replica.role == "rebuilding"
        ]
    return found


class RollingUpgrade:
    """Restarts the processes of one cluster, one at a time."""

    def __init__(
        self, cluster: Supervisor, stops: StopRequests, say: Callable[[str], None], folder_option: str
    ) -> None:
        """`folder_option`: what a command needs to find the cluster's folder (ClusterFolder.option)."""
        self._folder_option = folder_option
        self._cluster = cluster
        self._stops = stops
        self._say = say
        self._clock = SystemClock()

    def run(self) -> None:
        """Nodes first: routers of the version before understand what newer nodes say, until the upgrade is finished.

        Raises CommandError, with everything still running, when a replica is missing or does not catch up.
        """
        running = self._cluster.running()
        for name in [*self._cluster.node_names, *self._cluster.router_names]:
            if name not in running:
                raise CommandError(
                    f"{self._cluster.title(name)} does not run: all replicas are needed while others restart",
                    hint=f"{TRIZONE} start {name}{self._folder_option}, then the same again",
                )
        for name in self._cluster.node_names:
            self._await_whole(f"before {name} restarts")
            self._cluster.stop_one(name)
            self._cluster.start_one(name)
        self._await_whole("after the last node")
        for name in self._cluster.router_names:
            self._cluster.replace_router(name)

    def _await_whole(self, when: str) -> None:
        deadline = self._clock.monotonic() + CATCH_UP_TIMEOUT_S
        told = False
        while found := missing(self._cluster.status()):
            if self._clock.monotonic() > deadline:
                raise CommandError(
                    f"{when}: {', '.join(found[:_SHOWN_MAX])}", hint="the same again, once the cluster is whole"
                )
            if not told:
                self._say(f"waiting: {found[0]}")
                told = True
            wait_for_end([], LOOK_INTERVAL_S, self._stops.wake)
            if self._stops.take():
                raise InterruptedByUser


@upgrade.callback(invoke_without_command=True)
def roll(context: typer.Context, data: DataOption = DEFAULT_FOLDER) -> None:
    """Let all processes run this version, one after the other, while clients go on.

    Until `trizone upgrade finish` the version before can be started again in the same way.

    Example: trizone upgrade
    Example: trizone upgrade finish
    """
    if context.invoked_subcommand is not None:
        return
    folder = ClusterFolder(data)
    with StopRequests() as stops:
        cluster = Supervisor(folder, folder.settings(), stops, say, die_with_parent=False)
        RollingUpgrade(cluster, stops, say, folder.option).run()
    say("every process runs this version; what is new in it they use a day from now, or after")
    say(f"  {TRIZONE} upgrade finish{folder.option}")


@upgrade.command("finish")
def finish(
    without: Annotated[
        str, typer.Option("--without", metavar="NODES", help="Lost nodes that are not waited for, such as n3.")
    ] = "",
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Let the cluster use all that this version can. From then on the version before cannot open its data.

    Example: trizone upgrade finish
    """
    folder = ClusterFolder(data)
    lost = [name.strip() for name in without.split(",") if name.strip()]
    nodes = folder.settings().nodes
    known = [node.id for node in nodes]
    for name in lost:
        if name not in known:
            raise unknown_name("node", name, known)
    with Operator(nodes, folder.commands) as operator:
        level = operator.finish_upgrade(lost)
    say(f"the cluster is at level {level}, the highest of this version")
