"""Splits a partition on request, for `trizone partition split`, the pytest fixture and the test harness.

Invariant: the split point is chosen once, before anything is sent, so a retried request cannot split twice.
"""

from dataclasses import dataclass

from local.base.errors import EXIT_USAGE, CommandError
from local.clients.console_api import NoResponse, Refused, best_api
from local.data_dir.folder import ClusterFolder
from local.status.member_discovery import Survey, Surveyor
from local.status.node_changes import cluster_obstacle, move_obstacle
from runtime.texts import printable
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.moves import find
from topology.placement.partition_tree import family_of
from topology.placement.splits import child_at, middle_of, ring_of
from topology.status.node_progress import moves_in_progress
from wire import catalog_pb2

LOCATE_TIMEOUT_S = 15.0


@dataclass(frozen=True, slots=True)
class Split:
    parent: int
    child: int
    # The catalog already had the child, so nothing has changed.
    is_repeat: bool = False


@dataclass(frozen=True, slots=True)
class SplitProgress:
    # The catalog has the child, and the child has a leader.
    is_complete: bool
    waits_for_move: bool = False
    # What blocks the split. Empty if it is complete, or only waits for a move that is making progress.
    obstacle: str = ""


def hash_of_key(folder: ClusterFolder, region: str, table: str, key: str) -> bytes:
    """Have a router hash a partition key, because only routers know the hash secret of an encrypted table."""
    try:
        api = best_api(folder.settings(), folder.cluster_id(), LOCATE_TIMEOUT_S)
        return bytes.fromhex(api.post("key-hash", {"table": table, "key": key}, region)["hash"])
    except NoResponse as error:
        raise CommandError(printable(f"cannot look up the key: {error}"), hint=folder.commands.status) from error
    except Refused as error:
        hint = "name a table in this region, and a value of its partition key (in base64 if it is binary)"
        raise CommandError(printable(str(error)), hint=hint, exit_code=EXIT_USAGE) from error


def layout_to_split(surveyor: Surveyor) -> catalog_pb2.Catalog:
    """The current layout. Raises CommandError if the cluster is down, or still starting."""
    survey = surveyor.poll_running()
    if not survey.layout.nodes:
        hint = surveyor.folder.commands.status
        raise CommandError("cannot split a partition: the cluster is still starting", hint=hint)
    return survey.layout


def choose_point(layout: catalog_pb2.Catalog, partition: int | None, first_hash: bytes) -> tuple[int, bytes]:
    """Return the partition to split and the first hash of its child. Pure. Raises CommandError.

    `partition` defaults to the owner of `first_hash`, or to the widest partition. The hash defaults to the midpoint.
    """
    ring = ring_of(layout)
    if partition is not None and partition not in ring.ids:
        reason = "it holds the catalog" if partition == CATALOG_PARTITION else "it does not exist"
        hint = f"use a partition from 1 to {max(ring.ids)}" if len(ring.ids) > 1 else "use partition 1"
        if max(ring.ids) > len(ring.ids):  # a recovery of the catalog has skipped ids
            hint = f"use one of the partitions {', '.join(map(str, sorted(ring.ids)))}"
        raise CommandError(f"cannot split partition {partition}: {reason}", hint=hint, exit_code=EXIT_USAGE)
    if not first_hash:
        partition = partition or max(family_of(layout), key=lambda member: member.share).id
        return partition, middle_of(layout, partition)
    owner = ring.locate(first_hash)
    # If the split has already happened, the hash belongs to the child.
    parent = next((one for one in ring.ids if child_at(layout, one, first_hash)), owner)
    if partition not in (None, parent, owner):
        text = f"cannot split partition {partition} at this key, which is in partition {owner}"
        raise CommandError(text, hint="omit the partition number", exit_code=EXIT_USAGE)
    return parent, first_hash


def start_split(surveyor: Surveyor, layout: catalog_pb2.Catalog, partition: int | None, first_hash: bytes) -> Split:
    """Have the catalog plan a split at the point that `choose_point` selects. Raises CommandError."""
    parent, first_hash = choose_point(layout, partition, first_hash)
    with surveyor.operator() as operator:
        child = operator.split(parent, first_hash)
    return Split(parent, child, is_repeat=find(layout, child) is not None)


def split_progress(survey: Survey, split: Split) -> SplitProgress:
    if find(survey.layout, split.child) is not None:
        is_led = split.child in survey.leaders
        return SplitProgress(is_led, obstacle="" if is_led else f"partition {split.child} has no leader")
    parent = find(survey.layout, split.parent)
    if parent is not None and parent.split.child != split.child and not cluster_obstacle(survey):
        return SplitProgress(False, obstacle="the catalog no longer has this split, because it has lost recent writes")
    moves = [one for one in moves_in_progress(survey.layout, survey.statuses.values()) if one.partition == split.parent]
    if obstacle := cluster_obstacle(survey) or move_obstacle(survey, moves):
        return SplitProgress(False, obstacle=obstacle)
    if moves:
        return SplitProgress(False, waits_for_move=True)
    state = "is waiting for open transactions" if split.parent in survey.leaders else "has no leader"
    return SplitProgress(False, obstacle=f"partition {split.parent} {state}")
