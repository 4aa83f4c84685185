"""Shows Raft in a terminal: the table of a partition's logs, the events as sentences, and `trizone status --watch`."""

import json
from collections.abc import Collection, Sequence
from dataclasses import asdict
from typing import Any, Final

from rich.console import Group
from rich.live import Live
from rich.markup import escape
from rich.table import Table

from cli.console import clock_time, note, out, pause_while_read, say
from local.base.errors import unknown_name
from local.clients.status_probe import NodeProbe
from local.data_dir.folder import ClusterFolder
from runtime.clock import SystemClock
from topology.settings.certificates import operator_certificates
from topology.status.raft_events import EventLine, RaftHistory
from topology.status.raft_logs import partition_view
from wire.catalog_pb2 import Catalog

POLL_MS: Final = 300
# Short, so that a paused node does not hold up the events of the others for long.
RESPONSE_TIMEOUT_S: Final = 0.5
PAST_EVENTS: Final = 20
_TERM_COLORS: Final = ("cyan", "green", "magenta", "blue", "yellow")


def members_of(layout: Catalog, partition: int) -> Collection[str]:
    """Return a partition's nodes, or none if the layout is unknown. Raises CommandError for an unknown partition."""
    known = {str(one.id): one.replicas for one in layout.partitions}
    if known and str(partition) not in known:
        raise unknown_name("partition", str(partition), known)
    return known.get(str(partition), ())


def _cell_text(cell: dict[str, Any] | None, *, is_commit_index: bool) -> str:
    if cell is None:
        return ""
    term = cell["term"]
    text = "[dim]older entries[/]" if term is None else f"[{_TERM_COLORS[term % len(_TERM_COLORS)]}]term {term}[/]"
    if is_commit_index:
        return f"{text} [bold]commit index[/]"
    return text + {"committed": "", "uncommitted": " uncommitted", "conflicting": " [red]conflicting[/]"}[cell["state"]]


def log_table(view: dict[str, Any]) -> Table:
    """Show the replicas of a `partition_view` side by side."""
    replicas = view["replicas"]
    table = Table(f"partition {view['partition']}", *(one["node"] for one in replicas), header_style="bold")
    table.add_row("role", *(one.get("role") or f"[red]{escape(one['problem'])}[/]" for one in replicas))
    table.add_row("term", *(str(one.get("term", "")) for one in replicas))
    table.add_row("voted for", *(one.get("voted_for", "") for one in replicas), end_section=True)
    for row in view["log"]:
        first, last, cells = row["first"], row["last"], row["cells"]
        table.add_row(
            f"entry {last:,}" if first == last else f"{first:,} to {last:,}",
            *(_cell_text(cells.get(one["node"]), is_commit_index=one.get("commit_index") == last) for one in replicas),
        )
    return table


def watch(folder: ClusterFolder, partitions: Sequence[int], *, as_json: bool) -> None:
    """Print Raft events until interrupted. On a terminal, the logs of `partitions` stay in view below them."""
    settings = folder.settings()
    history = RaftHistory(partitions, events_max=500)
    printed: set[tuple[float, int, str]] | None = None
    silent: set[str] = set()
    with (
        NodeProbe(settings.nodes, folder.cluster_id(), operator_certificates(settings)) as probe,
        Live(console=out, auto_refresh=False, transient=True) as live,
    ):
        while True:
            probe.query_members(RESPONSE_TIMEOUT_S)
            replies = probe.query_raft(history, RESPONSE_TIMEOUT_S)
            views = [partition_view(number, members_of(probe.layout, number), replies, ()) for number in partitions]
            if views and not as_json:
                live.update(Group(*map(log_table, views)), refresh=True)
            before, silent = silent, {node for node, reply in replies.items() if isinstance(reply, str)}
            for node in sorted((before ^ silent) & replies.keys()):
                state = f"is not responding: {replies[node]}" if node in silent else "is responding again"
                note(f"{clock_time(SystemClock.wall_ms() / 1000)}  {node} {state}")
            lines = {(line.at_s, line.partition, line.node): line for line in history.lines()}
            new = list(lines)[-PAST_EVENTS:] if printed is None else [key for key in lines if key not in printed]
            # The events of one election stay together, although many partitions may hold one at the same time.
            for line in sorted((lines[key] for key in new), key=lambda line: line.partition):
                say(json.dumps(asdict(line)) if as_json else _event_text(line))
            printed = set(lines)
            pause_while_read(POLL_MS)


def _event_text(line: EventLine) -> str:
    return f"{clock_time(line.at_s)}  partition {line.partition}: {line.text}"
