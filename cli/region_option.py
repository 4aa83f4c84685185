"""The `--region` option of commands that address one table."""

import re
from typing import Annotated

import typer

from local.base.errors import EXIT_USAGE, CommandError
from local.data_dir.folder import ClusterFolder
from router.http.authorization import DEFAULT_REGION


def _checked_region(name: str) -> str:
    if name and not re.fullmatch(r"[a-z0-9-]{1,32}", name):
        raise typer.BadParameter(f"invalid region {name!r}; expected a name such as {DEFAULT_REGION}")
    return name


RegionOption = Annotated[
    str,
    typer.Option(
        "--region",
        help=f"Region of the table (default: {DEFAULT_REGION}, or the cluster's own region in a multi-region setup).",
        callback=_checked_region,
    ),
]


def region_in(folder: ClusterFolder, given: str) -> str:
    """Return the region to send requests for. Raises CommandError if another cluster serves it."""
    regions = folder.settings().regions
    if any(other.name == given for other in regions.others):
        root = folder.regions_root
        option = root.region(given).option if root else " --data and that cluster's data directory"
        text = f"region {given} is served by another cluster; this one serves {regions.own}"
        raise CommandError(text, hint=f"run the command with{option}", exit_code=EXIT_USAGE)
    return given or (regions.own if regions.others else DEFAULT_REGION)
