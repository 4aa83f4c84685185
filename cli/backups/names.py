"""Validates the table and backup names that users pass to `trizone backup`, `import` and `export`."""

import re
from collections.abc import Callable
from typing import Final

from cli.name_lookup import table_names
from local.base.errors import EXIT_USAGE, CommandError
from runtime.json_type import Json
from runtime.spelling import did_you_mean
from runtime.texts import printable

_NAME: Final = re.compile(r"[a-zA-Z0-9_.-]{3,255}")


def check_name(kind: str, given: str) -> None:
    if not _NAME.fullmatch(given):
        hint = "use 3 to 255 characters: ASCII letters, digits, _ - and ."
        raise CommandError(f"{given!r} is not a valid {kind} name", hint=hint, exit_code=EXIT_USAGE)


def check_table_name(given: str) -> None:
    if not given.startswith("arn:"):
        check_name("table", given)


def no_such_table(given: str, region: str, list_tables: Callable[[Json], Json], hint: str) -> CommandError:
    """Build the error for a missing table, suggesting the nearest name. `list_tables` sends a ListTables request."""
    nearest = did_you_mean(given.rpartition("/")[2], table_names(list_tables))
    where = "" if given.startswith("arn:") else f" in {region}"
    return CommandError(printable(f"Table not found: {given}{where}{nearest}"), hint=hint, exit_code=EXIT_USAGE)
