"""Builds the overview of regions, global tables and replication lag from the regions' reports. Pure.

Invariant: a lag comes from a recent report of the sending region. Without one it is unknown (None), never zero.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from runtime.json_type import Json
from services.jobs.table import Job
from topology.catalog.global_tables import peers_of
from wire import catalog_pb2 as pb

# Workers save their progress every second.
STALE_AFTER_MS: Final = 5000
NO_WORKER: Final = "no worker is reporting its status"


def replica_row(table_name: str, region: str, group: pb.GlobalTable, job: Job | None, now_ms: int) -> Json:
    """Return one replica's view of its global table, including how far each peer lags behind it."""
    progress = job.progress if job else {}
    # Use the absolute difference, so that the last report of a worker with a fast clock also goes stale.
    is_fresh = job is not None and bool(job.owner) and abs(now_ms - job.renewed_at_ms) <= STALE_AFTER_MS
    reported = {int(member_id, 16): one for member_id, one in progress.get("peers", {}).items()} if is_fresh else {}
    peers = {}
    for member in peers_of(group):
        one = reported.get(member.id, {})
        peers[member.region] = {
            "lag_ms": one.get("lag_ms"),
            "is_copying": one.get("is_copying", False),
            "copied_items": one.get("copied_items", 0),
            "problem": one.get("problem", "") if one else progress.get("problem") or NO_WORKER,
        }
    members = {
        one.region: "WITNESS" if one.is_witness else pb.MemberState.Name(one.state).removeprefix("MEMBER_")
        for one in group.members
        if one.state != pb.MEMBER_GONE
    }
    table = {"name": table_name, "id": group.id, "consistency": "STRONG" if group.is_strong else "EVENTUAL"}
    return {"table": table, "region": region, "members": members, "peers": peers}


def link_row(link: pb.RegionLink) -> Json:
    return {"first": link.first, "second": link.second, "delay_ms": link.delay_ms, "is_paused": link.is_paused}


def joined_link(first: str, second: str, ends: Sequence[Json]) -> Json:
    """Combine the rows that the two regions of a link reported. `is_uneven` means that one of them missed a change."""
    return {
        "first": first,
        "second": second,
        "delay_ms": max((end["delay_ms"] for end in ends), default=0),
        "is_paused": any(end["is_paused"] for end in ends),
        "is_uneven": any(end != ends[0] for end in ends),
    }


def overview(reports: Mapping[str, Json], local: Collection[str]) -> Json:
    """Build the output of `trizone region --json` from each region's `replicas`, `links` and `problem`."""
    lost = {region for region, report in reports.items() if report["problem"]}
    links = _links(reports, lost)
    paused = {frozenset((link["first"], link["second"])) for link in links if link["is_paused"]}
    groups: dict[tuple[str, str], dict[str, Json]] = defaultdict(dict)
    for region, report in reports.items():
        for replica in report["replicas"]:
            groups[replica["table"]["name"], replica["table"]["id"]][region] = replica
    tables = [_table(replicas) for _, replicas in sorted(groups.items())]
    table_pairs = [pair for table in tables for pair in table["pairs"]]
    pairs = _worst_pairs(table_pairs)
    for pair in (*table_pairs, *pairs):
        pair["state"] = _state(pair, lost, paused)
    regions = [
        {"name": name, "is_local": name in local, "is_lost": name in lost, "problem": reports[name]["problem"]}
        for name in sorted(reports)
    ]
    return {"regions": regions, "tables": tables, "links": links, "pairs": pairs}


def _links(reports: Mapping[str, Json], lost: Collection[str]) -> list[Json]:
    rows = {(region, one["first"], one["second"]): one for region, report in reports.items() for one in report["links"]}
    links = []
    for first, second in sorted({key[1:] for key in rows}):
        plain = link_row(pb.RegionLink(first=first, second=second))
        responding = [
            end for end in (first, second) if (end, first, second) in rows or (end in reports and end not in lost)
        ]
        links.append(joined_link(first, second, [rows.get((end, first, second), plain) for end in responding]))
    return links


def _table(replicas: Mapping[str, Json]) -> Json:
    members = {region: state for one in replicas.values() for region, state in one["members"].items()}
    # Each replica is the authority on its own state.
    members |= {region: one["members"][region] for region, one in replicas.items() if region in one["members"]}
    holders = sorted(region for region, state in members.items() if state != "WITNESS")
    no_report = {"lag_ms": None, "is_copying": False, "copied_items": 0, "problem": ""}
    pairs = [
        {"source": source, "target": target, **replicas.get(source, {}).get("peers", {}).get(target, no_report)}
        for source in holders
        for target in holders
        if source != target
    ]
    return {**next(iter(replicas.values()))["table"], "members": dict(sorted(members.items())), "pairs": pairs}


def _worst_pairs(table_pairs: Iterable[Json]) -> list[Json]:
    by_ends: dict[tuple[str, str], list[Json]] = defaultdict(list)
    for pair in table_pairs:
        by_ends[pair["source"], pair["target"]].append(pair)
    pairs = []
    for (source, target), own in sorted(by_ends.items()):
        lags_ms = [one["lag_ms"] for one in own]
        pairs.append(
            {
                "source": source,
                "target": target,
                "lag_ms": None if None in lags_ms else max(lags_ms),
                "is_copying": any(one["is_copying"] for one in own),
                "copied_items": sum(one["copied_items"] for one in own if one["is_copying"]),
                "problem": next((one["problem"] for one in own if one["problem"]), ""),
            }
        )
    return pairs


def _state(pair: Json, lost: set[str], paused: Collection[frozenset[str]]) -> str:
    ends = frozenset((pair["source"], pair["target"]))
    if ends & lost:
        return "lost"
    if ends in paused:
        return "paused"
    if pair["problem"]:
        return "waiting"
    if pair["is_copying"]:
        return "copying"
    return "unknown" if pair["lag_ms"] is None else "replicating"
