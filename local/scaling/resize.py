"""Adds, drains and removes the nodes and routers of a running cluster, without terminal output.

Called by cli.members and the harness. The functions return once the cluster has accepted a change; replicas
move afterwards. Invariant: a new process is recorded in the data directory before it starts, so after an interruption
at any step `down` stops it and `up` starts it.
"""

import itertools
import shutil
from collections.abc import Collection, Iterator

from local.base.errors import EXIT_USAGE, CommandError, InterruptedByUser, unknown_name
from local.base.invocation import TRIZONE
from local.clients.node_admin import Operator
from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import zone_for_node, zone_for_router
from local.security.preparation import prepare_files
from local.settings.ports import is_free, is_own_host, spare_ports
from local.settings.region_layout import later_http_ports, ports_of
from local.status.member_discovery import Survey, Surveyor
from local.supervision.supervisor import Supervisor
from runtime.spelling import did_you_mean
from topology.placement import nodes
from topology.settings.cluster import NodeSettings, RouterSettings
from wire import catalog_pb2 as pb


def require_running(surveyor: Surveyor) -> Survey:
    """Poll the nodes. Raises CommandError unless the cluster is running and has a catalog."""
    survey, commands = surveyor.poll_running(), surveyor.folder.commands
    statuses = survey.statuses.values()
    if not any(status.catalog_version for status in statuses):
        raise CommandError("the catalog has no leader yet", hint=commands.status)
    return survey


def add_node(
    folder: ClusterFolder, cluster: Supervisor, az: str = "", *, is_new_az: bool = False, taken: Collection[int] = ()
) -> str:
    """Start a node on this machine, let it join, and return its id. `taken` are ports that it must not use."""
    founding = folder.founding_settings()
    like = next((node for node in founding.nodes if is_own_host(node.host)), None)
    if like is None:
        raise CommandError(
            "cannot add a node here: none of the nodes in cluster.yaml is on this machine",
            hint="in containers, scale the AZ's service or StatefulSet; on another machine, use --join HOST:PORT",
        )
    surveyor = Surveyor(folder)
    survey = require_running(surveyor)
    if not survey.has_catalog_leader:
        raise CommandError("cannot add a node: the catalog has no leader", hint=folder.commands.status)
    az = az or zone_for_node(survey.layout)
    check_az(az, {node.az for node in survey.layout.nodes}, is_new=is_new_az, option="--new-az")
    with folder.changing_members() as members:
        used = [*members.removed_nodes, *(node.id for node in members.nodes(founding.nodes))]
        node_id = nodes.next_id(used)
        ports = _free_ports(folder, like.bind_host, taken)
        node = NodeSettings(
            id=node_id,
            az=az,
            host=like.host,
            listen_host=like.listen_host,
            port=next(ports),
            metrics_port=next(ports),
            data=f"nodes/{node_id}/store",
        )
        folder.write_members(members.with_node(node))
    try:
        prepare_files(folder.settings())
        cluster.start_one(node_id)
    except CommandError, InterruptedByUser:
        if _never_joined(folder, surveyor.poll(), node_id):
            _discard(folder, node_id)
        raise
    return node_id


def check_az(az: str, known: Collection[str], *, is_new: bool = False, option: str = "") -> None:
    """Raise CommandError if `az` is invalid, or unknown without `is_new`. `option` is the flag that allows a new AZ."""
    if not nodes.NAME.fullmatch(az):
        raise CommandError(f"invalid AZ {az!r}", hint="use 1 to 32 characters of a-z, 0-9 and -", exit_code=EXIT_USAGE)
    if az not in known and not is_new:
        otherwise = f", or create it with {option}" if option else ""
        raise CommandError(
            f"AZ {az!r} not found in this cluster{did_you_mean(az, known)}",
            hint=f"use one of {', '.join(sorted(known))}{otherwise}",
            exit_code=EXIT_USAGE,
        )


def _free_ports(folder: ClusterFolder, host: str, taken: Collection[int]) -> Iterator[int]:
    """Yield free ports that no past or present member in any region of this data directory was assigned."""
    root = folder.regions_root
    folders = [one for one in root.regions().values() if one.exists] if root else [folder]
    used = {*taken, *ports_of(settings for one in folders for settings in (one.founding_settings(), one.settings()))}
    avoided = later_http_ports(folder.founding_settings()) if root else ()
    candidates = spare_ports(folder.path, avoided=avoided)
    yield from (port for port in candidates if port not in used and is_free(host, port))
    raise CommandError(
        f"no free port on {host} between {min(candidates)} and {max(candidates)}",
        hint="stop the processes that use these ports",
    )


def _never_joined(folder: ClusterFolder, survey: Survey, node_id: str) -> bool:
    is_unknown = survey.has_catalog_leader and nodes.find(survey.layout, node_id) is None
    return is_unknown and node_id in folder.unjoined_nodes()


def _discard(folder: ClusterFolder, node_id: str) -> None:
    """Delete the record and directory of a node that never joined, and so has no replicas."""
    shutil.rmtree(folder.node_home(node_id), ignore_errors=True)
    with folder.changing_members() as members:
        folder.write_members(members.without_node(node_id, has_joined=False))


def require_node(folder: ClusterFolder, survey: Survey, node_id: str) -> NodeSettings:
    """The member with this id. Raises CommandError."""
    if node_id in survey.layout.former_nodes:
        raise CommandError(f"node {node_id} was removed from the cluster", hint=f"{TRIZONE} node list{folder.option}")
    for node in survey.nodes:
        if node.id == node_id:
            return node
    raise unknown_name("node", node_id, [node.id for node in survey.nodes])


def _change(surveyor: Surveyor, survey: Survey, node_id: str, change: pb.NodeChange, verb: str) -> None:
    az = require_node(surveyor.folder, survey, node_id).az
    hint = f"{TRIZONE} node {'list' if change == pb.RESUME_NODE else f'add --az {az}'}{surveyor.folder.option}"
    # Each unresponsive node would delay the search for the catalog leader.
    responding = [node for node in survey.nodes if node.id in survey.statuses]
    with Operator(responding, surveyor.folder.commands, certificates=surveyor.certificates) as operator:
        operator.change_node(node_id, change, f"cannot {verb} node {node_id}", hint)


def drain_node(surveyor: Surveyor, node_id: str) -> None:
    """Start moving all replicas off a node. Raises CommandError with the cluster's reason if it refuses."""
    _change(surveyor, require_running(surveyor), node_id, pb.DRAIN_NODE, "drain")


def resume_node(surveyor: Surveyor, node_id: str) -> None:
    """Cancel a drain or a removal. The node receives its share of replicas again."""
    _change(surveyor, require_running(surveyor), node_id, pb.RESUME_NODE, "resume")


def remove_node(surveyor: Surveyor, node_id: str, cluster: Supervisor | None = None) -> bool:
    """Start to drain and remove a node, which then exits automatically. `cluster` supervises the local processes.

    Returns False if there is nothing to wait for, because the node has already been removed or never joined.
    """
    survey = require_running(surveyor)
    if node_id in survey.layout.former_nodes:
        return False
    if cluster is not None and node_id not in cluster.running() and _never_joined(surveyor.folder, survey, node_id):
        _discard(surveyor.folder, node_id)
        return False
    _change(surveyor, survey, node_id, pb.REMOVE_NODE, "remove")
    return True


def add_router(folder: ClusterFolder, cluster: Supervisor, az: str = "", *, taken: Collection[int] = ()) -> str:
    """Start another router on this machine, and return its id once it serves."""
    Surveyor(folder).poll_running()
    with folder.changing_members() as members:
        settings = folder.settings()
        az = az or zone_for_router(settings)
        check_az(az, settings.azs)
        used = {*settings.zones, *members.removed_routers, *members.removed_nodes}
        router_id = next(name for number in itertools.count(1) if (name := f"r{number}") not in used)
        like = next((router for router in settings.routers if is_own_host(router.http_host)), None)
        if like is None:
            raise CommandError(
                "cannot add a router here: none of the cluster's routers is on this machine",
                hint="list the new router in cluster.yaml, and start it on its own machine",
            )
        ports = _free_ports(folder, like.bind_host, taken)
        router = RouterSettings(
            id=router_id,
            az=az,
            http_host=like.http_host,
            listen_host=like.listen_host,
            http_port=next(ports),
            grpc_port=next(ports),
            metrics_port=next(ports),
        )
        folder.write_members(members.with_router(router))
    try:
        prepare_files(folder.settings())
        if folder.is_temporary and len(settings.routers) == 1 and like.id in cluster.running():
            # It changes tables in one step, which is safe only while it is alone.
            cluster.replace_router(like.id)
        cluster.start_one(router_id)
    except CommandError, InterruptedByUser:
        with folder.changing_members() as members:
            folder.write_members(members.without_router(router_id, has_served=False))
        raise
    return router_id


def remove_router(folder: ClusterFolder, cluster: Supervisor, router_id: str) -> None:
    """Stop a router gracefully and remove it. Raises CommandError if clients or other regions depend on it."""
    with folder.changing_members() as members:
        names = [router.id for router in folder.settings().routers]
        if router_id not in names:
            raise unknown_name("router", router_id, names)
        if len(names) == 1:
            raise CommandError(
                f"cannot remove {router_id}: it is the cluster's only router",
                hint=f"add another one first: {TRIZONE} router add{folder.option}",
            )
        if folder.regions_root and router_id in folder.founding_settings().zones:
            raise CommandError(
                f"cannot remove {router_id}: the other regions connect to it",
                hint=f"only routers added with `{TRIZONE} router add` can be removed from a region",
            )
        if links := folder.settings().links_of(router_id):
            raise CommandError(
                f"cannot remove {router_id}: it serves the private link {links[0].name}",
                hint="assign the link to another router in the settings file, and restart the cluster",
            )
        cluster.stop_one(router_id)
        folder.write_members(members.without_router(router_id))
