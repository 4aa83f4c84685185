"""Background work that has failed or is stuck, found in the reports of a router's admin port. Pure.

Used by `trizone status` and the console's header, so that both show the same problems.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from runtime.json_type import Json
from topology.settings.cluster import DAY_MS
from wire import data_pb2

# A job that has failed cannot be repaired or dismissed, so it is reported for a limited time.
FAILED_JOB_SHOWN_MS: Final = DAY_MS
# Replication counts as stalled when its lag exceeds the link's configured delay by this much.
STALLED_LAG_MS: Final = 30_000


@dataclass(frozen=True, slots=True)
class Problem:
    # Problems of one kind share a line in a summary.
    kind: str
    # Stays the same for as long as the problem lasts; the detail may change.
    subject: str
    detail: str = ""

    @property
    def text(self) -> str:
        """The problem as one line, which may contain text from users and their functions."""
        return f"{self.subject}: {self.detail}" if self.detail else self.subject


def by_kind(problems: Iterable[Problem]) -> list[list[Problem]]:
    """Group problems by kind, in order of first occurrence."""
    groups: dict[str, list[Problem]] = {}
    for problem in problems:
        groups.setdefault(problem.kind, []).append(problem)
    return list(groups.values())


def table_of(row: Json) -> str:
    """Return the table name in a row of /api/backups."""
    return str(row["table_arn"].partition("/")[2])


def backup_problems(report: Json, time_text: Callable[[int], str]) -> Iterator[Problem]:
    """Yield damaged backups, unrestorable time spans and blocked work from an /api/backups report."""
    backups, recoveries = report["backups"], report["recoveries"]
    if ahead_ms := report.get("ahead_ms"):
        detail = f"by {ahead_ms // 1000:,} s, because a clock is or was wrong; restores to recent times are refused"
        yield Problem("time ahead", "the cluster's time is ahead of the router's clock", detail)
    for one in backups:
        if one["damage"]:
            yield Problem("damaged", f"backup {one['name']} of {table_of(one)} is damaged", one["damage"])
    for one in recoveries:
        for from_ms, to_ms in one["missing"]:
            times = f"from {time_text(from_ms)} to {time_text(to_ms + 999)}"
            yield Problem("missing", f"{table_of(one)} cannot be restored to times {times}")
    work = [
        *((f"backup {one['name']}", one) for one in backups),
        *(("recovery", one) for one in recoveries),
        *((one["kind"], one) for one in report["jobs"] if one["is_active"]),
        *((f"schedule {one['name']}", one) for one in report["schedules"]),
    ]
    for what, one in work:
        if one["problem"]:
            yield Problem("waiting", f"{what} of {table_of(one)} is waiting", one["problem"])
    if report.get("archive_problem"):
        yield Problem("waiting", "backups cannot be checked or deleted", report["archive_problem"])


def failed_jobs(report: Json, now_ms: int, time_text: Callable[[int], str]) -> Iterator[Problem]:
    """Restores, exports, imports and bulk operations that failed recently, newest first, from /api/backups.

    A failure is no longer reported once a later job of the same kind has succeeded for the same table.
    """
    succeeded = set()
    for job in sorted(report["jobs"], key=lambda one: one["id"], reverse=True):
        if not job["ended_ms"] or job["is_cancelled"]:
            continue
        work = job["kind"], job["table_arn"]
        if not job["failure"]:
            succeeded.add(work)
        elif work not in succeeded and now_ms - job["ended_ms"] < FAILED_JOB_SHOWN_MS:
            subject = f"{job['kind']} of {table_of(job)} failed at {time_text(job['ended_ms'])}"
            yield Problem(f"failed {job['kind']}", subject, job["failure"])


def trigger_problems(report: Json) -> Iterator[Problem]:
    """Triggers and Kinesis destinations that are enabled but deliver nothing, from /api/triggers."""
    for one in report["triggers"]:
        if one["state"] in ("Disabled", "Disabling"):
            continue
        stream = one["function"].removeprefix("kinesis:")
        what = f"trigger {stream}" if stream == one["function"] else f"Kinesis destination {stream}"
        if one.get("problem") or one["result"].startswith("PROBLEM"):
            reason = one.get("problem") or one["result"].removeprefix("PROBLEM: ")
            yield Problem(f"failing {one['kind']}", f"{what} on {one['table']} is failing", reason)
        elif one["state"] == "Enabled" and not one["worker"]:
            yield Problem("no worker", f"{what} on {one['table']} is not running", "no worker has claimed it")


def region_problems(report: Json) -> Iterator[Problem]:
    """Lost regions, paused links, stalled replication and replicas that could not be created, from /api/regions."""
    for one in report["regions"]:
        if one["is_lost"]:
            yield Problem("lost", f"region {one['name']} is lost", one["problem"])
    for link in report["links"]:
        name = f"the link between {link['first']} and {link['second']}"
        if link["is_paused"]:
            yield Problem("paused", f"{name} is paused")
        if link["is_uneven"]:
            yield Problem("uneven", f"{name} has different settings at its two ends", "repeat the last change")
    delays_ms = {frozenset((link["first"], link["second"])): link["delay_ms"] for link in report["links"]}
    for table in report["tables"]:
        for pair in table["pairs"]:
            subject = f"replication of {table['name']} from {pair['source']} to {pair['target']} is stalled"
            # The lag includes the return trip of the acknowledgement.
            usual_ms = 2 * delays_ms.get(frozenset((pair["source"], pair["target"])), 0)
            if pair["state"] == "waiting":
                yield Problem("stalled", subject, pair["problem"])
            elif pair["state"] == "replicating" and pair["lag_ms"] > usual_ms + STALLED_LAG_MS:
                yield Problem("stalled", subject, f"{pair['lag_ms'] // 1000} s behind")
    for one in report.get("failed_replicas", ()):
        yield Problem(
            "failed replica", f"the replica of {one['table']} in {one['region']} was not created", one["reason"]
        )


def table_key_problems(report: Json) -> Iterator[Problem]:
    """Tables that do not serve because of their KMS key, from /api/encryption."""
    for one in report["Tables"]:
        if reason := one.get("KeyProblem"):
            state = {"ARCHIVING": "being archived", "ARCHIVED": "archived"}.get(one["TableStatus"], "inaccessible")
            subject = f"table {one['TableName']} in {one['Region']} is {state}"
            yield Problem(state.removeprefix("being "), subject, reason)


def router_key_problems(title: str, report: Json) -> Iterator[Problem]:
    """Yield the root key problem, if any, of the router that sent this /api/encryption report."""
    if report["RouterProblem"]:
        yield Problem("router key", f"{title} has an encryption problem", report["RouterProblem"])


def space_problems(nodes: Iterable[data_pb2.NodeStatus]) -> Iterator[Problem]:
    """Yield the nodes' tasks that are waiting for disk space. Jobs on workers are reported separately."""
    for node in nodes:
        for job, shortage in sorted(node.waiting_for_space.items()):
            yield Problem("space", f"{job} on node {node.node_id} is waiting for disk space", shortage)


def link_problems(nodes: Iterable[data_pb2.NodeStatus]) -> Iterator[Problem]:
    """Yield each cut or slow link whose traffic takes a detour, once even if both of its ends report it."""
    links = {tuple(sorted((node.node_id, other))): via for node in nodes for other, via in node.detours.items()}
    for (one, other), via in sorted(links.items()):
        yield Problem("detour", f"the link between {one} and {other} is down or slow", f"requests pass through {via}")


def hung_disk_problems(nodes: Iterable[data_pb2.NodeStatus]) -> Iterator[Problem]:
    for node in nodes:
        if node.hung_disk_operation:
            detail = f"a {node.hung_disk_operation} has not completed, so the node gives up its leaderships"
            yield Problem("hung disk", f"the disk of node {node.node_id} hangs", detail)


def node_key_problems(nodes: Iterable[data_pb2.NodeStatus]) -> Iterator[Problem]:
    """Yield a problem for each node that cannot finish encrypting a table or rotating the root key."""
    for node in nodes:
        if node.encryption.problem:
            yield Problem("node key", f"node {node.node_id} cannot finish encrypting", node.encryption.problem)
