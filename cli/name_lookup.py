"""Determines why a table or region was not found, so that the error can give the cause and the nearest name.

It queries a router's admin port, and only after a command has found nothing. If the router does not respond, nothing is
raised and the caller reports its original error.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial

from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.clients.console_api import ConsoleApi, NoResponse, Refused, best_api
from local.data_dir.folder import ClusterFolder
from router.http.authorization import DEFAULT_REGION
from runtime.json_type import Json
from runtime.pages import Pages
from runtime.spelling import did_you_mean

REQUEST_TIMEOUT_S = 5.0
NAMES_SHOWN_MAX = 10


def require_region(folder: ClusterFolder, region: str) -> None:
    """Raise CommandError if the region is not the default one, is not configured and has no tables."""
    if region not in (DEFAULT_REGION, folder.settings().regions.own):
        with suppress(NoResponse, Refused):
            _check_region(folder, region, _local_regions(_connect(folder)))


def require_table(folder: ClusterFolder, region: str, table: str, exit_code: int = EXIT_FAILED) -> None:
    with suppress(NoResponse, Refused):
        api = _connect(folder)
        names = _table_names(api, region)
        if table in names:
            return
        text, regions = f"table {table!r} not found in {region}", _local_regions(api)
        for other in regions:
            if other != region and table in _table_names(api, other):
                hint = f"use --region {other}"
                raise CommandError(f"{text}, but it exists in {other}", hint=hint, exit_code=exit_code)
        _check_region(folder, region, regions)
        more = ", ..." if len(names) > NAMES_SHOWN_MAX else ""
        hint = f"use one of: {', '.join(names[:NAMES_SHOWN_MAX])}{more}" if names else "create the table first"
        raise CommandError(text + did_you_mean(table, names), hint=hint, exit_code=exit_code)


def _connect(folder: ClusterFolder) -> ConsoleApi:
    return best_api(folder.settings(), folder.cluster_id(), REQUEST_TIMEOUT_S)


def _local_regions(api: ConsoleApi) -> list[str]:
    return [one["name"] for one in api.post("regions")["regions"] if one["is_local"]]


def _check_region(folder: ClusterFolder, region: str, regions: list[str]) -> None:
    known = {DEFAULT_REGION, *regions}
    if region not in known:
        raise CommandError(
            f"region {region!r} is not configured and has no tables{did_you_mean(region, known)}",
            hint=f"list the regions with `{TRIZONE} region list{folder.option}`",
            exit_code=EXIT_USAGE,
        )


def _table_names(api: ConsoleApi, region: str) -> list[str]:
    return list(table_names(partial(api.post, "dynamodb/ListTables", region=region)))


def table_names(list_tables: Callable[[Json], Json]) -> Iterator[str]:
    """Yield the table names from all pages. `list_tables` sends one ListTables request."""
    for page in Pages(lambda **start: list_tables(start), "LastEvaluatedTableName"):
        yield from page["TableNames"]
