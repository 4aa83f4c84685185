"""`trizone status`, `trizone health` and `trizone index lag`: report the state of a cluster and its processes.

Invariants: a cluster that cannot accept writes is never reported as healthy. The commands return within seconds,
however broken the cluster is.
"""

import json
from dataclasses import asdict
from typing import Annotated

import typer

from cli import raft
from cli.access import link_lines
from cli.background import access_warnings, background_warnings
from cli.backup_lines import warning_lines
from cli.completion import complete_partition
from cli.console import out, say, show
from cli.options import DataOption, JsonOption, NameArgument
from cli.regions.lifecycle import process_in
from local.base.errors import EXIT_FAILED, CommandError, unknown_name, usage_error
from local.base.invocation import TRIZONE
from local.clients.cache_nodes import query_cache_nodes
from local.clients.console_api import NoResponse
from local.clients.status_probe import NodeProbe, query_cluster
from local.clients.throttling import summary_line, summary_of
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.data_dir.member_record import local_nodes
from local.settings.security import link_rows
from local.start.one_cluster import running_in
from local.status.cluster_status import ClusterStatus, collect
from local.status.encryption import being_encrypted, may_encrypt, query_encryption, summary_lines
from local.status.inspection import Inspection, inspect_cluster
from local.status.text import (
    advice_lines,
    cache_lines,
    damage_lines,
    execution_mode_lines,
    family_table,
    history_lines,
    index_lag_table,
    injection_lines,
    leader_lines,
    loss_lines,
    move_lines,
    next_lines,
    partition_table,
    process_table,
    split_lines,
    summary,
    write_problem_lines,
)
from runtime.json_type import Json
from topology.base.addresses import is_loopback
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from topology.status.faults import DOWN
from topology.status.lost_writes import recovery_problems
from topology.status.problems import hung_disk_problems, link_problems, space_problems
from topology.status.slow_parts import slow_problems
from topology.status.waiting import waiting_jobs, waiting_lines
from wire.http2.client import TLS_ERROR
from wire.tls import CertificateProblem


def _warnings(folder: ClusterFolder, seen: Inspection) -> dict[str, list[str]]:
    """Collect the routers' warnings. Routers that are not serving are skipped, because they would delay the status."""
    settings, found = seen.settings, seen.status
    serving = [settings.router(router.router_id) for router in seen.routers if router.takes_writes]
    reports = background_warnings(settings, serving[0], found.cluster_id, folder.option) if serving else {}
    ready = [settings.router(router.id) for router in found.routers if router.ready]
    return reports | {"access": access_warnings(settings, ready, found.cluster_id)}


def _encryption(folder: ClusterFolder, seen: Inspection) -> tuple[Json, list[str], list[str], list[str]]:
    """Return the JSON, text lines and warnings about encryption, and the tables that are being encrypted."""
    settings, nodes, routers = seen.settings, seen.nodes, seen.routers
    if not (may_encrypt(settings, nodes) and any(router.takes_writes for router in routers)):
        return {}, [], [], []
    try:
        found = query_encryption(settings, folder.cluster_id(), nodes, routers)
    except NoResponse as error:
        return {}, [], [f"cannot get the status of encryption: {error}"], []
    command = f"{TRIZONE} encryption status{folder.option}"
    lines, warnings = summary_lines(found, command), warning_lines(found.problems, command)
    return {"encryption": found.to_json()}, lines, warnings, being_encrypted(found.tables)


def status(
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
    watch: Annotated[bool, typer.Option("--watch", help="Keep printing Raft events until Ctrl-C.")] = False,
    partitions: Annotated[
        list[int] | None,
        typer.Option(
            "--partition",
            min=0,
            metavar="N",
            help="With --watch: follow this partition and its logs. Can be repeated.",
            autocompletion=complete_partition,
        ),
    ] = None,
) -> None:
    """Show the status of all nodes, routers, cache nodes, partitions and replicas.

    The exit code is 1 if clients cannot write to every partition. Cache nodes do not affect it.

    The output lists the active faults, as `trizone fault list` does.

    It also warns about failed triggers, backups, exports, imports and replication between regions.

    It names each background job that waits for a failed node, link or disk.

    If the cluster uses encryption, the output shows which tables are encrypted, and under which key.

    Example: trizone status --json
    Example: trizone status --watch --partition 1
    """
    root = ClusterFolder(data)
    if watch:
        root.require_one_cluster()
        if not partitions and not as_json:
            _report(root, as_json=False)
        raft.watch(root, tuple(dict.fromkeys(partitions or ())), as_json=as_json)
    elif partitions:
        hint = f"to see the partition once, run: {TRIZONE} inspect raft {partitions[0]}{root.option}"
        raise usage_error("--partition requires --watch", hint)
    elif not _report(root, as_json=as_json):
        raise typer.Exit(EXIT_FAILED)


def _report(root: ClusterFolder, *, as_json: bool) -> bool:
    """Print the status of every region, and return whether all are healthy."""
    regions = root.regions()
    documents = {}
    for region, folder in (regions or {"": root}).items():
        seen = inspect_cluster(folder, rechecks=True)
        settings, found, statuses = seen.settings, seen.status, seen.statuses
        encryption, notes, key_warnings, encrypting = _encryption(folder, seen)
        by_report = _warnings(folder, seen)
        warnings = [line for lines in by_report.values() for line in lines] + [*key_warnings, *seen.report.gaps]
        warnings += [problem.text for problem in (*space_problems(statuses), *link_problems(statuses))]
        warnings += [problem.text for problem in (*hung_disk_problems(statuses), *slow_problems(statuses))]
        warnings += [problem.text for problem in recovery_problems(statuses, folder.command)]
        advice = advice_lines(found, settings.membership.replace_after_ms, folder.option)
        documents[region] = found.to_json() | {"warnings": warnings, "advice": advice} | encryption
        faults = [] if found.is_stopped else seen.report.faults
        documents[region]["active_faults"] = [fault.to_json() for fault in faults]
        waiting = waiting_jobs(found.layout, statuses, encrypting) if found.layout is not None else []
        documents[region]["waiting_jobs"] = [asdict(job) | {"text": job.text} for job in waiting]
        # The warnings already cover the nodes' own tasks, and some delays of encryption.
        notes += [line for line in waiting_lines(job for job in waiting if job.subject) if line not in warnings]
        if by_report.get("backups"):
            documents[region]["backup_warnings"] = by_report["backups"]
        if throttling := summary_of(statuses, setting=settings.capacity.throttling):
            documents[region]["throttling"] = throttling
            notes.append(summary_line(throttling, f"{TRIZONE} throttle{folder.option}"))
        if settings.private_links:
            documents[region]["private_links"] = link_rows(settings)
        if as_json:
            continue
        if region:
            show(out, f"\n[bold]region {region}[/]")
        if region and not running_in(folder, settings):
            say(f"not running; start it with: {TRIZONE} start {region}{root.option}")
        else:
            texts = {fault.text for fault in faults}
            notes += [f"warning: {line}" for line in warnings if line not in texts]
            notes += [f"fault: {fault.line}" for fault in faults]
            _show_status(folder, settings, found, [*link_lines(settings), *notes])
            if any(fault.kind != DOWN for fault in faults):
                say(f"next: {folder.command('fault clear')}")
    if as_json:
        typer.echo(json.dumps({"regions": documents} if regions else documents[""], indent=2))
    return all(document["healthy"] for document in documents.values())


def _require_own_certificate(folder: ClusterFolder, settings: ClusterSettings) -> None:
    """Raise CommandError if the operator's certificate is unusable, which makes every process appear to be down."""
    try:
        if certificates := operator_certificates(settings):
            certificates.check()
    except CertificateProblem as error:
        text = f"the state of the cluster is unknown, because this command cannot use its certificate: {error}"
        raise CommandError(text, hint=f"{TRIZONE} certs show{folder.option}") from error


def _show_status(folder: ClusterFolder, settings: ClusterSettings, found: ClusterStatus, notes: list[str]) -> None:
    show(out, process_table(found))
    _require_own_certificate(folder, settings)
    show(out, partition_table(found))
    if any(one.parent for one in found.ranges):
        show(out, family_table(found))
    changes = (move_lines, split_lines)
    for lines in (execution_mode_lines, leader_lines, *changes, damage_lines, loss_lines, injection_lines, cache_lines):
        for line in lines(found):
            say(line)
    for line in (
        *notes,
        *history_lines(found, settings.streams.when_full),
        summary(found),
        *write_problem_lines(found),
    ):
        say(line)
    for line in advice_lines(found, settings.membership.replace_after_ms, folder.option):
        say(line)
    reasons = [one.reason for rows in (found.nodes, found.routers, found.cache_nodes) for one in rows]
    if any(TLS_ERROR in reason for reason in reasons):
        say(f"check the certificates with: {TRIZONE} certs show{folder.option}")
    # Suggest start commands only for a local cluster. Elsewhere, another tool starts the processes.
    nodes = local_nodes(settings)
    if all(is_loopback(node.host) for node in nodes):
        local = [one.id for members in (nodes, settings.routers, settings.dax.nodes) for one in members]
        for line in next_lines(found, local, folder.option, folder.up_option):
            say(line)


def health(name: NameArgument, data: DataOption = DEFAULT_FOLDER) -> None:
    """Check the health of a process on this machine or in this container.

    The exit code is 1 if the process is unhealthy.

    A router is healthy if it can write to every partition. A node is healthy if it responds, even if others are down.

    A cache node is healthy if it is caching.

    Example: trizone health n1
    """
    folder, name = process_in(ClusterFolder(data), name)
    settings = folder.settings().with_router_replicas([name])
    router = next((one for one in settings.routers if one.id == name), None)
    cache_nodes = [one.model_copy(update={"host": one.bind_host}) for one in settings.dax.nodes if one.id == name]
    # Connect to the bind address rather than the host name, whose network may be cut off while the process is healthy.
    if router is not None:
        own = router.model_copy(update={"http_host": router.bind_host})
        _, (response,) = query_cluster(settings.model_copy(update={"routers": (own,)}), folder.cluster_id())
        if response.reason:
            raise CommandError(f"{name} is unhealthy: {response.reason}", hint=f"{TRIZONE} status{folder.option}")
    elif cache_nodes:
        (cache,) = query_cache_nodes(cache_nodes, folder.cluster_id(), operator_certificates(settings))
        if cache.problem:
            raise CommandError(f"{name} is unhealthy: {cache.problem}", hint=f"{TRIZONE} status{folder.option}")
    else:
        _check_node(folder, settings, name)
    say(f"{name} is healthy")


def _check_node(folder: ClusterFolder, settings: ClusterSettings, name: str) -> None:
    """Raise CommandError unless the node responds. Other nodes are queried only if the direct query fails."""
    cluster_id = folder.cluster_id()
    own = [node.model_copy(update={"host": node.bind_host}) for node in local_nodes(settings) if node.id == name]
    with NodeProbe(own, cluster_id, operator_certificates(settings)) as probe:
        responses = probe.query()
    if responses and responses[0].status is not None:
        return
    with NodeProbe(settings.nodes, cluster_id, operator_certificates(settings)) as probe:
        responses = [*probe.query_members(), *responses]
    found = collect(settings, cluster_id, responses, (), {})
    if found.layout is not None and name in found.layout.former_nodes:
        raise CommandError(f"{name} was removed from the cluster", hint=f"{TRIZONE} node list{folder.option}")
    node = next((node for node in found.nodes if node.id == name), None)
    if node is None:
        known = [one.id for members in (found.nodes, found.routers, settings.dax.nodes) for one in members]
        raise unknown_name("process", name, known)
    if not node.up:
        reason = {response.node_id: response.reason for response in responses}[name]
        note = f"; it is {node.state} and holds no replicas" if node.retired else ""
        command = f"node remove {name}" if node.retired else "status"
        raise CommandError(f"{name} is unhealthy: {reason}{note}", hint=f"{TRIZONE} {command}{folder.option}")


def index_lag(data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Show each partition's backlog of global index changes and the age of the oldest change.

    Example: trizone index lag
    """
    folder = ClusterFolder(data)
    settings = folder.settings()
    # The partition leaders report the lag, so the routers are not queried.
    with NodeProbe(settings.nodes, folder.cluster_id(), operator_certificates(settings)) as probe:
        found = collect(settings, folder.cluster_id(), probe.query_members(), (), {})
    if as_json:
        lags = [
            {"partition": row.id, "backlog_records": row.index_backlog_records, "lag_ms": row.index_lag_ms}
            for row in found.partitions
            if row.id != 0
        ]
        typer.echo(json.dumps(lags, indent=2))
    else:
        show(out, index_lag_table(found))
    if not found.is_led:
        raise typer.Exit(EXIT_FAILED)
