"""Formats the status of a cluster as tables and lines of text, for `trizone status` and `trizone up`."""

from collections.abc import Collection
from datetime import UTC, datetime

from rich.markup import escape

from local.base.invocation import TRIZONE
from local.base.text_tables import FittedTable, LongTable
from local.status.cluster_status import CacheNodeRow, ClusterStatus, NodeRow, RouterRow
from runtime.compiled import COMPILED, INTERPRETED
from runtime.plurals import listed
from topology.placement.partition_tree import CAUSES, branches
from topology.status import node_progress
from topology.status.health import describe_partitions
from topology.status.lost_writes import loss_time
from wire.channels import TIMED_OUT
from wire.router_health import SLOW_RESPONSES

HISTORY_WARNING_PERCENT = 80


def process_table(status: ClusterStatus) -> FittedTable:
    table = FittedTable(
        *("process", "AZ", "address", "pid", "state", "leads", "peers"),
        title=f"cluster {escape(status.cluster)}",
        numbers=("pid", "leads"),
        wraps=("state",),
        drops=("peers", "pid", "leads", "AZ"),
    )
    for node in status.nodes:
        state = _node_state(node)
        leads = str(node.leads) if node.up else ""
        table.add_row(f"node {node.id}", node.az, node.address, _text(node.pid), state, leads, " ".join(node.peers))
    for router in status.routers:
        state = "[green]serving[/]" if router.takes_writes else f"[red]{escape(_state(router))}[/]"
        az = router.az or "regional"
        table.add_row(f"router {router.id}", az, router.endpoint, _text(router.pid), state, "", "")
        if router.grpc_address:
            table.add_row("", "", f"{router.grpc_address} (SDK)", "", "", "", "")
    for cache in status.cache_nodes:
        table.add_row(f"cache {cache.id}", cache.az, cache.endpoint, _text(cache.pid), _cache_state(cache), "", "")
    return table


def unresponsive_state(reason: str) -> str:
    """Return `not responding` for a process that timed out, and `down` for any other failure."""
    return "not responding" if reason == TIMED_OUT else "down"


def _cache_state(node: CacheNodeRow) -> str:
    if node.caching:
        return f"[green]{node.role}[/]"
    state = "[yellow]not caching[/]" if node.up else f"[red]{unresponsive_state(node.reason)}[/]"
    return f"{state}: {escape(node.reason)}"


def _node_state(node: NodeRow) -> str:
    change = "" if node.state in ("", "active") else f"[yellow]{node.state}[/], "
    if node.up:
        return f"{change}[green]up[/]"
    state = unresponsive_state(node.reason)
    return f"{change}{state}" if node.retired else f"{change}[red]{state}[/]: {escape(node.reason)}"


def _state(router: RouterRow) -> str:
    """Describe a router's problem in words that follow its name."""
    return router.reason if router.responds else f"is {unresponsive_state(router.reason)}: {router.reason}"


def partition_table(status: ClusterStatus) -> FittedTable:
    """Return a table of the partitions and their leaders, with one row for each replica."""
    numbers = ("term", "commit", "applied", "last", "lag")
    table = LongTable(
        *("partition", "from hash", "leader", "term", "replica", "role", "commit", "applied", "last", "lag"),
        title="partitions",
        numbers=numbers,
        drops=("from hash", "commit", "last", "term", "applied"),
    )
    for partition in status.partitions:
        name = str(partition.id) if partition.id else "0 catalog"
        leader = partition.leader or "[red]none[/]"
        # Eight hex digits are enough to distinguish the ranges. --json shows all 32.
        head = (name, partition.first_hash[:8], leader, str(partition.term))
        for number, replica in enumerate(partition.replicas):
            table.add_row(
                *(head if number == 0 else ("", "", "", "")),
                replica.node,
                "[red]down[/]" if replica.role == "down" else replica.role,
                *map(_text, (replica.commit_index, replica.applied_index, replica.last_index, replica.lag)),
                end_section=number == len(partition.replicas) - 1,
            )
    return table


def family_table(status: ClusterStatus) -> FittedTable:
    """The data partitions as a tree, each below the one that it was split from."""
    table = LongTable(
        *("partition", "hashes", "share", "MiB", "ops/s", "split by", "split at"),
        title="hash ranges",
        numbers=("share", "MiB", "ops/s"),
        drops=("split at", "hashes", "split by"),
    )
    lines = branches(status.ranges)
    for one in status.ranges:
        table.add_row(
            "".join(f"{line} " for line in lines[one.id]) + str(one.id),
            one.range_text,
            one.share_text,
            "-" if one.size_bytes is None else f"{one.size_bytes / (1 << 20):.1f}",
            "-" if one.operations_per_s is None else f"{one.operations_per_s:.0f}",
            one.reason or "",
            "" if one.created_at_ms is None else _utc_text(one.created_at_ms),
        )
    return table


def split_lines(status: ClusterStatus) -> list[str]:
    """Return a line for each pending split."""
    return [
        f"partition {one.id} is being split {CAUSES[plan.reason]}: "
        f"partition {plan.child} will take the hashes {plan.first_hash[:8]}-{one.last_hash[:8]}"
        for one in status.ranges
        if (plan := one.pending_split)
    ]


def index_lag_table(status: ClusterStatus) -> FittedTable:
    """Return a table that shows how far the global indexes lag behind each data partition."""
    table = FittedTable(
        *("partition", "leader", "records", "oldest (ms)"),
        title="pending global index changes",
        numbers=("partition", "records", "oldest (ms)"),
    )
    for partition in status.partitions:
        if partition.id != 0:
            leader = partition.leader or "[red]none[/]"
            numbers = map(_text, (partition.index_backlog_records, partition.index_lag_ms))
            table.add_row(str(partition.id), leader, *numbers)
    return table


def leader_lines(status: ClusterStatus) -> list[str]:
    """Return a line that explains why all leaders are in one AZ, if that is configured."""
    return [f"leaders are preferred in {status.leaders_az} (partitions.leaders: one_az)"] if status.leaders_az else []


def cache_lines(status: ClusterStatus) -> list[str]:
    """Return a line with the number of cache nodes that are caching, or no line without DAX."""
    caching = sum(node.caching for node in status.cache_nodes)
    return [f"DAX: {caching} of {len(status.cache_nodes)} cache nodes caching"] if status.cache_nodes else []


def execution_mode_lines(status: ClusterStatus) -> list[str]:
    """Return lines that list which processes run compiled and which run interpreted."""
    answering = [(node.id, node.compiled) for node in status.nodes if node.up]
    answering += [(router.id, router.compiled) for router in status.routers if router.ready]
    by_form: dict[str, list[str]] = {}
    for name, is_compiled in answering:
        by_form.setdefault(COMPILED if is_compiled else INTERPRETED, []).append(name)
    return [f"{form}: {', '.join(names)}" for form, names in by_form.items()]


def damage_lines(status: ClusterStatus) -> list[str]:
    """Return a line for each node whose store was found damaged at startup."""
    return [
        f"store of {node.id} was damaged and rebuilt from its peers: {node.damage}"
        for node in status.nodes
        if node.damage
    ]


def loss_lines(status: ClusterStatus) -> list[str]:
    """Return a line for each partition whose replicas may all have lost acknowledged writes."""
    return [
        f"partition {partition.id}: writes since {loss_time(partition.missing_since_ms, _utc_text)} may be missing"
        " because no replica has them on disk"
        for partition in status.partitions
        if partition.missing_since_ms
    ]


def _utc_text(wall_ms: int) -> str:
    return datetime.fromtimestamp(wall_ms / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def move_lines(status: ClusterStatus) -> list[str]:
    """Return a line for each move in progress, and one line for the moves that have not started."""
    lines = [
        f"partition {move.partition} is being moved to {move.destination} from {move.source}: {move.progress}"
        for move in status.moves
    ]
    return [*lines, f"moves still planned: {status.planned_moves}"] if status.planned_moves else lines


def advice_lines(status: ClusterStatus, replace_after_ms: int, option: str) -> list[str]:
    """Return advice on nodes that are down or not serving. `option` is the `--data` option for suggested commands."""
    if status.layout is None:
        return []
    responding = {node.id for node in status.nodes if node.up}
    return node_progress.advice(status.layout, responding, replace_after_ms, lambda words: f"{TRIZONE} {words}{option}")


def injection_lines(status: ClusterStatus) -> list[str]:
    """Return a warning if fault injection is enabled."""
    able = [node.id for node in status.nodes if node.fault_injection]
    return [f"warning: fault injection is on in {', '.join(able)}"] if able else []


def history_lines(status: ClusterStatus, when_full: str) -> list[str]:
    """Return a warning for each partition with a replica at or near its size limit for stream records."""
    effect = (
        "writes to tables with a stream are rejected" if when_full == "throttle" else "the oldest are deleted early"
    )
    lines = []
    for partition in status.partitions:
        percents = {
            replica.node: 100 * replica.history_bytes // replica.history_bytes_max
            for replica in partition.replicas
            if replica.history_bytes and replica.history_bytes_max
        }
        near = [node for node, percent in percents.items() if percent >= HISTORY_WARNING_PERCENT]
        head = f"warning: stream records of partition {partition.id}"
        # The limit can differ between nodes, and only the leader's is enforced.
        if percents.get(partition.leader, 0) >= 100:
            lines.append(f"{head} have reached their limit; {effect}")
        elif near:
            lines.append(f"{head} use {max(percents.values())} % of their limit on {', '.join(near)}")
    if lines:
        lines.append(f"raise streams.node_bytes_max, or shorten the retention with `{TRIZONE} stream retention`")
    return lines


def next_lines(status: ClusterStatus, local: Collection[str], option: str, up_option: str) -> list[str]:
    """Suggest commands that start the `local` processes that are down. The options select the cluster."""
    silent: list[NodeRow | RouterRow | CacheNodeRow] = [node for node in status.nodes if not node.up]
    silent += [router for router in status.routers if not router.responds]
    silent += [node for node in status.cache_nodes if not node.up]
    # A process that has a pid or times out is paused or busy, so starting it would do nothing.
    down = [one.id for one in silent if one.pid is None and one.reason != TIMED_OUT]
    if status.is_stopped:
        return [f"next: {TRIZONE} up{up_option}"]
    retired = {node.id for node in status.nodes if node.retired}
    return [f"next: {TRIZONE} start {name}{option}" for name in down if name in local and name not in retired]


def write_problem_lines(status: ClusterStatus) -> list[str]:
    """Return the reason why clients cannot write, or no lines if they can."""
    if status.healthy:
        return []
    leaderless = [partition.id for partition in status.partitions if not partition.leader]
    if len(leaderless) == len(status.partitions):
        return ["clients cannot write: no partition has a leader"]
    if leaderless:
        return [f"clients cannot write to some partitions: no leader for {describe_partitions(leaderless)}"]
    is_slow = any(router.reason == SLOW_RESPONSES for router in status.routers)
    effect = "writes are slow, and may time out" if is_slow else "clients cannot write"
    return [f"{effect}: {listed([f'{router.id} {_state(router)}' for router in status.routers])}"]


def summary(status: ClusterStatus) -> str:
    return status.health.summary


def _text(value: int | None) -> str:
    return "-" if value is None else str(value)
