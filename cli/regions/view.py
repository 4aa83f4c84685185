"""Formats the report on regions as tables and lines for `trizone region`. Pure.

Invariant: an unknown lag is shown as unknown, never as zero.
"""

from collections.abc import Collection

from rich.markup import escape

from local.base.text_tables import FittedTable
from runtime.json_type import Json
from runtime.texts import printable


def time_text(time_ms: int | None) -> str:
    if time_ms is None:
        return "unknown"
    return f"{time_ms} ms" if time_ms < 1000 else f"{time_ms / 1000:.1f} s"


def link_line(link: Json, lost: Collection[str] = ()) -> str:
    """Describe a link's state and delay. `lost` lists the regions that do not respond."""
    is_down = link["first"] in lost or link["second"] in lost
    parts = ["paused" if link["is_paused"] else "down" if is_down else "open"]
    if link["delay_ms"]:
        parts.append(f"delayed by {time_text(link['delay_ms'])} each way")
    uneven = "; one end missed a change, so repeat the command" if link["is_uneven"] else ""
    return f"the link between {link['first']} and {link['second']} is {', '.join(parts)}{uneven}"


def region_tables(report: Json) -> list[FittedTable]:
    """Build the tables of regions, global tables and region pairs, omitting any that are empty."""
    regions = FittedTable("region", "cluster", "state", wraps=("state",), drops=("cluster",))
    for one in report["regions"]:
        state = f"lost: {one['problem']}" if one["is_lost"] else "reachable"
        _add(regions, one["name"], "local" if one["is_local"] else "remote", state)
    tables = FittedTable("global table", "consistency", "regions", wraps=("regions",))
    for one in report["tables"]:
        members = [name if state == "ACTIVE" else f"{name} ({state.lower()})" for name, state in one["members"].items()]
        _add(tables, one["name"], one["consistency"].lower(), ", ".join(members))
    pairs = FittedTable("from", "to", "lag", "state", numbers=("lag",), wraps=("state",))
    for one in report["pairs"]:
        more = {"waiting": f": {one['problem']}", "copying": f": {one['copied_items']:,} items so far"}
        _add(pairs, one["source"], one["target"], time_text(one["lag_ms"]), one["state"] + more.get(one["state"], ""))
    return [table for table in (regions, tables, pairs) if table.row_count]


def _add(table: FittedTable, *cells: str) -> None:
    table.add_row(*(escape(printable(cell)) for cell in cells))
