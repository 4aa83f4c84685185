"""Decides whether the processes at a data directory's ports are its own.

The cluster id cannot tell, because a copy of a directory has the same id and the same ports as its original.
"""

import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import psutil

from local.base.errors import CommandError
from local.base.invocation import option
from local.base.processes import ProcessTable
from local.data_dir.folder import ClusterFolder, JoinedNode
from local.settings.ports import holder_of, is_free
from local.settings.resolve import IsFree
from runtime.system.processes import UNREADABLE
from topology.base.addresses import is_loopback
from topology.settings.cluster import ClusterSettings


class BusyPort(NamedTuple):
    member: str
    key: str
    port: int


def busy_ports(settings: ClusterSettings, running: Collection[str], is_free: IsFree) -> list[BusyPort]:
    """Return the ports that are in use although their process is not among `running`."""
    return [
        BusyPort(member.id, key, port)
        for members in (settings.nodes, settings.routers, settings.dax.nodes)
        for member in members
        if member.id not in running
        for key, port in member.model_dump(exclude={"advertised_port"}).items()
        if (key == "port" or key.endswith("_port")) and port and not is_free(member.bind_host, port)
    ]


def require_own_ports(root: ClusterFolder, *, of_copies_only: bool = False) -> None:
    """Raise CommandError if a process that does not run from `root` has one of its ports.

    With `of_copies_only`, only another copy of the same cluster counts.
    """
    if node := root.joined_node():
        # Only the node itself has --join or --az. A command that was given its directory has neither.
        homes = {path.resolve() for path, line in _processes("--data") if re.search(" --(join|az)[ =]", line)}
        if root.path not in homes and (home := next((one for one in homes if _node_in(one) == node), None)):
            problem = f"node {node.id} is running from another copy of its directory, {home}"
            raise CommandError(problem, hint=f"act on it with{option('--data', home)}")
    for folder in _clusters(root):
        if not _unexplained_ports(folder, ()):
            continue
        # Only now is it worth searching for processes that were started by hand, and so have no pid file.
        found = sorted(_member_processes())
        if busy := _unexplained_ports(folder, [name for directory, name in found if directory == folder.path]):
            others = (ClusterFolder(directory) for directory, _ in found if directory != folder.path)
            twin = next((other for other in others if _id_of(other) == _id_of(folder)), None)
            problem = f"{busy[0].member} of {folder.path} is not running, and its port {busy[0].port} is in use by"
            if twin is not None:
                twin = twin.regions_root or twin
                hint = f"stop it with `{twin.commands.down}`, or act on it with{option('--data', twin.path)}"
                raise CommandError(f"{problem} another copy of the cluster, in {twin.path}", hint=hint)
            if not of_copies_only:
                hint = "stop that process, or pass the data directory of that cluster as --data"
                raise CommandError(f"{problem} {holder_of(busy[0].port)}", hint=hint)


def _clusters(root: ClusterFolder) -> list[ClusterFolder]:
    try:
        return [folder for folder in root.regions().values() or [root] if folder.settings()]
    except CommandError, OSError:
        # Without settings, a command has no ports to connect to. It reports the cause itself.
        return []


def _id_of(folder: ClusterFolder) -> str | None:
    with suppress(CommandError, OSError):
        return folder.cluster_id()
    return None


def _node_in(directory: Path) -> JoinedNode | None:
    with suppress(CommandError, OSError):
        return ClusterFolder(directory).joined_node()
    return None


def _unexplained_ports(folder: ClusterFolder, started_by_hand: Collection[str]) -> list[BusyPort]:
    settings, table = folder.settings(), ProcessTable(folder.run_path)
    hosts = {node.id: node.host for nodes in (settings.nodes, settings.dax.nodes) for node in nodes}
    hosts |= {router.id: router.http_host for router in settings.routers}
    # A member with another host runs in a container or on another machine, unless it has left a log here.
    elsewhere = {name for name, host in hosts.items() if not (is_loopback(host) or folder.log_path(name).exists())}
    elsewhere |= {node.id for node in folder.members().remote_nodes}
    explained = {*elsewhere, *started_by_hand, *(one.name for one in table.live(hosts))}
    busy = busy_ports(settings, explained, partial(is_free, listens=False))
    # Another command may have started the process in the meantime.
    return [port for port in busy if table.find(port.member) is None]


def _member_processes() -> Iterator[tuple[Path, str]]:
    """Yield the data directory and the name of each node, router and cache node on this machine."""
    for config, line in _processes("--config"):
        if name := re.search(r" --id[ =](\S+)", line):
            yield config.parent.resolve(), name[1]


def _processes(path_option: str) -> Iterator[tuple[Path, str]]:
    """Yield the path that this option gives, and the command line, of each process that has the option."""
    for process in psutil.process_iter():
        with suppress(*UNREADABLE):
            # A forked process has its command line as a single string.
            line = " ".join(process.cmdline()).strip()
            if found := re.search(rf" {path_option}[ =](.+?)( --|$)", line):
                yield Path(found[1] if os.path.isabs(found[1]) else os.path.join(process.cwd(), found[1])), line
