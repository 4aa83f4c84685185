"""The checks of a cluster's data directory for `trizone doctor`.

Invariants: the checks change no data, and never open the store of a running node. A failed check does not prevent the
others from running.
"""

import os
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from cli.inspection.findings import DoctorFinding, good, problem, warning
from cli.inspection.listings import node_document
from cli.inspection.stores import is_set_aside, node_folders
from local.base.errors import CommandError
from local.base.invocation import TRIZONE
from local.base.processes import ProcessTable
from local.data_dir.folder import ClusterFolder
from local.data_dir.ownership import busy_ports, require_own_ports
from local.settings.ports import holder_of
from local.status.inspection import inspect_cluster
from local.status.text import summary, write_problem_lines
from node.storage.identity import READABLE_FORMATS, STORAGE_FORMAT
from runtime.plurals import counted
from topology.settings.cluster import ClusterSettings
from topology.status.faults import OUTAGES


def check_folder(folder: ClusterFolder) -> Iterator[DoctorFinding]:
    """Check the settings, cluster id, lock, pid files, file permissions and the data of each node."""
    settings, settings_problem = None, ""
    try:
        settings = folder.settings()
        # This raises if the file that records the ports is damaged.
        folder.previous()
        yield good("settings", f"{folder.settings_path} is valid: {counted(len(settings.nodes), 'node')}")
    except CommandError as error:
        settings_problem = str(error)
        yield _problem_from("settings", error)
    cluster_id = ""
    try:
        cluster_id = folder.cluster_id()
        yield good("cluster id", cluster_id)
    except CommandError as error:
        # Reading the id also reads the settings, so do not report damaged settings twice.
        if str(error) != settings_problem:
            yield _problem_from("cluster id", error)
    holder = folder.supervisor()
    if holder is not None:
        yield good("lock", f"held by `trizone up` (pid {holder.pid}), which supervises this cluster")
    else:
        yield good("lock", "not held; no `trizone up` is running in the foreground")
    if settings is not None:
        yield from _process_findings(folder, settings)
    yield owner_finding(folder.path)
    try:
        removed = folder.members().removed_nodes
        for name, path in node_folders(folder.path).items():
            if name in removed:
                yield good(f"data of {name}", f"the node was removed from the cluster, so {path} can be deleted")
                continue
            yield from data_findings(node_document(name, path), cluster_id, folder.option, folder.up_option)
    except CommandError as error:
        yield _problem_from("data", error)


def _problem_from(about: str, error: CommandError) -> DoctorFinding:
    return problem(about, str(error), error.hint or "repair the file, or restore it from a copy of the data directory")


def _process_findings(folder: ClusterFolder, settings: ClusterSettings) -> Iterator[DoctorFinding]:
    """Report the active faults as `trizone status` does, and processes that exited and left a pid file behind."""
    live = {record.name for record in ProcessTable(folder.run_path).live(settings.zones)}
    ended = [name for name in settings.zones if name not in live and (folder.run_path / f"{name}.pid").exists()]
    if ended:
        advice = (
            f"find the cause with `{TRIZONE} logs {ended[0]}{folder.option}`,"
            f" then run `{TRIZONE} start {ended[0]}{folder.option}`"
        )
        yield warning("processes", f"exited unexpectedly: {', '.join(ended)}", advice)
    try:
        require_own_ports(folder)
        seen = inspect_cluster(folder, rechecks=True)
    except CommandError as error:
        yield warning("processes", f"cannot be checked: {error}", error.hint or folder.commands.status)
        return
    faults = [] if seen.status.is_stopped else seen.report.faults
    if not (ended or any(fault.kind in OUTAGES for fault in faults)):
        yield good("processes", f"running: {', '.join(sorted(live))}" if live else "none running")
    if not seen.status.is_stopped:
        yield from (warning("fault", fault.line, folder.command("fault clear")) for fault in faults)
        yield from (warning("fault", gap, folder.commands.status) for gap in seen.report.gaps)
        causes = write_problem_lines(seen.status)
        yield problem("cluster", causes[0], folder.commands.status) if causes else good("cluster", summary(seen.status))


def owner_finding(path: Path) -> DoctorFinding:
    """Check that the current user can read and write every file, and that other users have no access."""
    foreign = [file for file in (path, *path.rglob("*")) if not os.access(file, os.R_OK | os.W_OK)]
    if foreign:
        advice = f"run this command as the user who started the cluster, or run `chown -R $USER {path}`"
        text = f"the current user lacks read or write access to {counted(len(foreign), 'file')}, such as {foreign[0]}"
        return problem("owner", text, advice)
    if path.stat().st_mode & 0o007:
        return warning(
            "owner",
            f"{path} contains all table data and is accessible to every user on this machine",
            f"chmod 700 {path}",
        )
    return good("owner", "the current user can read and write all files, and the directory is not world-accessible")


def data_findings(
    node: Mapping[str, object], cluster_id: str, option: str, up_option: str = ""
) -> Iterator[DoctorFinding]:
    """Check one node's data. `node` comes from cli.inspection.listings.node_document."""
    name = str(node["name"])
    about, size = f"data of {name}", f"{int(str(node['bytes'])) / 1e6:.1f} MB"
    if is_set_aside(name):
        yield warning(
            about, f"{size}, set aside and not used by any node", "delete the directory if you do not need it"
        )
        return
    if node["state"] == "running":
        yield good(about, f"{size}, in use by pid {node['pid']}")
        return
    findings = node["findings"]
    if isinstance(findings, list) and findings:
        advice = (
            f"run `{TRIZONE} start {name}{option}`; the node sets a damaged store aside and rebuilds from its peers"
        )
        yield problem(about, "; ".join(map(str, findings)), advice)
        return
    stored = node.get("format")
    if stored is None:
        yield warning(about, "not initialised yet", f"{TRIZONE} up{up_option}")
    elif stored not in READABLE_FORMATS:
        advice = "use the version of Trizone that wrote it"
        yield problem(
            about, f"storage format {stored} is not supported; this version uses format {STORAGE_FORMAT}", advice
        )
    elif cluster_id and node["cluster"] != cluster_id:
        advice = "replace the directory with this node's own data"
        yield problem(about, f"belongs to cluster {node['cluster']}, not to {cluster_id}", advice)
    elif node["node"] != name:
        yield problem(about, f"belongs to node {node['node']}", "replace the directory with this node's own data")
    else:
        yield good(about, f"{size}, storage format {stored}, opens without errors")


def port_finding(
    settings: ClusterSettings,
    running: frozenset[str],
    is_free: Callable[[str, int], bool],
    *,
    is_new: bool,
    option: str,
) -> DoctorFinding:
    """Check that the ports of all stopped processes are free. `is_new` means that the cluster has never started."""
    # A new cluster picks other ports if its own are in use, except for the HTTP port, which clients rely on.
    busy = [port for port in busy_ports(settings, running, is_free) if not is_new or port.key == "http_port"]
    if not busy:
        return good("ports", "free, or in use by this cluster")
    taken = ", ".join(f"{port} ({member}.{key}) by {holder_of(port)}" for member, key, port in busy)
    advice = f"stop that program, or choose another HTTP port with `{TRIZONE} up{option} --http-port N`"
    return problem("ports", f"in use: {taken}", advice)
