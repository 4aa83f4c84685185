"""`trizone partition`: split a partition, or move its replicas."""

import json
from dataclasses import asdict
from typing import Annotated

import typer

from cli.completion import complete_node_list, complete_partition
from cli.console import note, say
from cli.members.waiting import POLL_S, until_complete
from cli.options import DataOption, JsonOption, names_in
from cli.region_option import RegionOption, region_in
from local.base.errors import EXIT_USAGE, CommandError, InterruptedByUser, unknown_name
from local.base.invocation import TRIZONE
from local.base.processes import wait_for_end
from local.base.signals import StopRequests
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.scaling.splits import Split, hash_of_key, layout_to_split, split_progress, start_split
from local.status.member_discovery import Surveyor, operator_for
from runtime.clock import SystemClock
from topology.placement.partition_tree import family_of
from wire.catalog_pb2 import Catalog

partition = typer.Typer(no_args_is_help=True, help="Split partitions, and move their replicas.")


@partition.command("move")
def move(
    number: Annotated[
        int,
        typer.Argument(
            metavar="PARTITION",
            min=0,
            help="Partition number, as shown by `trizone status` (0 is the catalog).",
            autocompletion=complete_partition,
        ),
    ],
    to: Annotated[
        list[str],
        typer.Option(
            "--to",
            metavar="NODES",
            help="Three comma-separated target nodes, each in a different AZ. Can be repeated.",
            autocompletion=complete_node_list,
        ),
    ],
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Move the replicas of a partition to other nodes while it keeps serving requests.

    To cancel a move in progress, move the partition back to its original nodes.

    Example: trizone partition move 3 --to n1,n2,n4
    """
    target = names_in(to)
    folder = ClusterFolder(data)
    with operator_for(folder) as operator:
        operator.move(number, target)
    say(f"moving partition {number} to {', '.join(target)}; `{TRIZONE} status{folder.option}` shows the progress")


@partition.command("split")
def split(
    number: Annotated[
        int | None,
        typer.Argument(
            metavar="PARTITION",
            min=0,
            help="Partition number, as shown by `trizone status`. Optional with --at.",
            autocompletion=complete_partition,
        ),
    ] = None,
    at: Annotated[
        tuple[str, str] | None,
        typer.Option(
            metavar="TABLE KEY",
            help="Start the new partition at this partition key value (base64 if binary) instead of in the middle.",
        ),
    ] = None,
    region: RegionOption = "",
    as_json: JsonOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Split a partition in two while it keeps serving requests, and wait until that is done.

    The partition keeps the lower part of its hash range, and a new partition takes the rest.

    A split affects all tables, and cannot be undone.

    Example: trizone partition split 3
    Example: trizone partition split --at Orders customer-17
    """
    if number is None and at is None:
        hint = "pass a partition number, or --at TABLE KEY to split the partition that holds a key"
        raise CommandError("no partition was specified", hint=hint, exit_code=EXIT_USAGE)
    folder = ClusterFolder(data)
    if region and (regions := folder.regions()):
        if region not in regions:
            raise unknown_name("region", region, regions)
        folder = regions[region]
    surveyor = Surveyor(folder)
    region = region_in(folder, region) if at or region else ""
    layout = layout_to_split(surveyor)
    first_hash = hash_of_key(folder, region, *at) if at else b""
    with StopRequests() as stops:
        started = request_split(surveyor, layout, number, first_hash, stops)
        await_split(surveyor, started, stops)
    _show_split(surveyor, started, as_json=as_json)


def request_split(
    surveyor: Surveyor, layout: Catalog, number: int | None, first_hash: bytes, stops: StopRequests
) -> Split:
    """Call `start_split`. Ctrl-C stops the retries at once, because an unwanted split cannot be undone."""
    try:
        with stops.interrupting():
            return start_split(surveyor, layout, number, first_hash)
    except KeyboardInterrupt:
        note(f"stopped before the cluster responded; `{surveyor.folder.commands.status}` shows whether it will split")
        raise InterruptedByUser from None


def await_split(surveyor: Surveyor, started: Split, stops: StopRequests) -> None:
    """Wait for a split to finish. Raises CommandError or InterruptedByUser, neither of which cancels the split."""
    status, has_noted = surveyor.folder.commands.status, False
    hint = f"a planned split happens once that is resolved; see `{status}`"
    for state in until_complete(lambda: split_progress(surveyor.poll(), started), SystemClock.monotonic, hint):
        if state.is_complete:
            return
        if state.waits_for_move and not has_noted:
            note(f"waiting until partition {started.parent} has finished moving")
            has_noted = True
        wait_for_end([], POLL_S, stops.wake)
        if stops.take():
            note(f"stopped waiting; partition {started.parent} will still be split, and `{status}` shows the progress")
            raise InterruptedByUser


def _show_split(surveyor: Surveyor, done: Split, *, as_json: bool) -> None:
    survey = surveyor.poll()
    members = {one.id: one for one in family_of(survey.layout, survey.statuses.values())}
    parent, child = members[done.parent], members[done.child]
    if as_json:
        document = {"changed": not done.is_repeat, "parent": asdict(parent), "child": asdict(child)}
        typer.echo(json.dumps(document, indent=2))
    elif done.is_repeat:
        say(f"partition {child.id} already starts at this key; nothing was changed")
    else:
        say(f"partition {parent.id} was split")
        for one, verb in ((parent, "keeps"), (child, "takes")):
            say(f"partition {one.id} {verb} the hashes {one.range_text} ({one.share_text} of all keys)")
