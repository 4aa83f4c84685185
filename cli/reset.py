"""`trizone reset`: empties a running cluster, or restores its seed.

Invariant: nothing is deleted before the seed has been validated and, unless the cluster is temporary, the user has
agreed.
"""

import json
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from cli.console import note, say
from cli.options import DataOption, JsonOption
from cli.start_options import SeedParameterOption
from dynamo.arns import use_account
from local.base.errors import EXIT_USAGE, CommandError
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.reset.resetter import Resetter
from local.seed.reading import read_source
from local.seed.remembered import Source, parse_parameters, remembered_region, remembered_source
from runtime.texts import printable


def reset(
    seeds: Annotated[
        list[Path] | None,
        typer.Option(
            "--seed", metavar="PATH", help="Load this file or directory instead of the cluster's seed. Repeatable."
        ),
    ] = None,
    seed_parameter: SeedParameterOption = None,
    is_empty: Annotated[bool, typer.Option("--empty", help="Do not load the cluster's seed.")] = False,
    force: Annotated[bool, typer.Option("--force", help="Do not ask for confirmation.")] = False,
    as_json: JsonOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Delete all tables of a running cluster, and load its seed again.

    This also deletes tables with deletion protection, streams and triggers, in all regions, and ends all delays.
    A cluster that is not temporary keeps its backups and KMS keys, and asks for confirmation.

    Example: trizone reset
    Example: trizone reset --empty --force
    """
    if is_empty and seeds:
        raise CommandError("--empty and --seed cannot be combined", hint="omit one of them", exit_code=EXIT_USAGE)
    folder = ClusterFolder(data)
    use_account(folder.account_id())
    source = Source(tuple(seeds or ())) if is_empty or seeds else _own_seed(folder)
    source = replace(source, region=remembered_region(folder)).overridden(parse_parameters(seed_parameter or ()))
    seed = read_source(source) if source.paths else None
    with closing(Resetter(folder)) as resetter:
        resetter.connect()
        if not (force or folder.is_temporary):
            _confirm(folder)
        report = resetter.reset(seed)
    for warning in (*(seed.warnings if seed else ()), *report.warnings):
        note(f"warning: {printable(warning)}")
    if as_json:
        deleted = [{"region": region, "table": name} for region, name in report.deleted]
        typer.echo(json.dumps({"deleted": deleted, "seed": list(map(str, source.paths))}, indent=2))
    else:
        say(str(report))


def _own_seed(folder: ClusterFolder) -> Source:
    """Return the cluster's saved seed. With several regions, the seed belongs to the first one."""
    root = folder.regions_root
    return remembered_source(root if root is not None and root.first_cluster().path == folder.path else folder)


def _confirm(folder: ClusterFolder) -> None:
    """Ask for confirmation. Raises CommandError unless a user at a terminal agrees."""
    if not sys.stdin.isatty():
        raise CommandError(
            f"the cluster in {folder.path} is not temporary, and a reset would delete all of its tables",
            hint="pass --force to confirm",
            exit_code=EXIT_USAGE,
        )
    note(f"Delete all tables of the cluster in {folder.path}? [y/N]")
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CommandError("the reset was not confirmed, so nothing was deleted", hint="answer yes, or pass --force")
