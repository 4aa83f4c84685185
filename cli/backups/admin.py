"""The client that `trizone backup` uses to call the admin port of a router.

Invariant: every failure is a CommandError with a hint for the next step.
"""

from collections.abc import Mapping, Sequence
from functools import partial

from cli.backup_lines import local_time, table_of
from cli.backups.names import check_table_name, no_such_table
from cli.name_lookup import table_names
from dynamo.arns import in_own_account, table_arn, use_account
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.clients.console_api import ConsoleApi, NoResponse, Refused, best_api
from local.data_dir.folder import ClusterFolder
from runtime.json_type import Json
from runtime.spelling import did_you_mean
from runtime.texts import printable

REQUEST_TIMEOUT_S = 60.0
CHOICES_SHOWN_MAX = 10


def id_of(backup: Json) -> str:
    """Return the backup's id, which is the last part of its ARN."""
    return str(backup["arn"].rpartition("/")[2])


def region_of(row: Json) -> str:
    return str(row["table_arn"].split(":")[3])


def rows_of_table(rows: Sequence[Json], region: str, table: str) -> list[Json]:
    """Return the rows that belong to `table`, which is a name or an ARN."""
    return [
        row for row in rows if table == row["table_arn"] or table_arn(region, table) == in_own_account(row["table_arn"])
    ]


def find_backup(backups: Sequence[Json], given: str, hint: str) -> Json:
    """Return the only backup with this name, id or ARN. Raises CommandError, with `hint` if none matches."""
    found = [one for one in backups if given in (one["name"], one["arn"], id_of(one))]
    if not found:
        nearest = did_you_mean(given, [one["name"] for one in backups])
        raise CommandError(printable(f"backup {given!r} not found{nearest}"), hint=hint, exit_code=EXIT_USAGE)
    if len(found) > 1:
        newest = sorted(found, key=id_of)[-CHOICES_SHOWN_MAX:]
        lines = [printable(f"  {id_of(one)}  {local_time(one['created_ms'])}  {table_of(one)}") for one in newest]
        text = "\n".join([f"{len(found)} backups are named {given!r}", *lines])
        raise CommandError(text, hint="specify the backup by its ID instead of its name", exit_code=EXIT_USAGE)
    return found[0]


class BackupOperator:
    def __init__(self, folder: ClusterFolder) -> None:
        self.folder = folder
        self.settings = folder.settings()
        use_account(self.settings.account_id)
        self.list_command = f"{TRIZONE} backup list{folder.option}"
        self._api: ConsoleApi | None = None

    def post(
        self, path: str, request: Json | None = None, region: str = "", *, hints: Mapping[str, str] | None = None
    ) -> Json:
        """Send one request. `hints` maps a phrase in a refusal's message to the hint for it; "" matches any message."""
        try:
            self._api = self._api or best_api(self.settings, self.folder.cluster_id(), REQUEST_TIMEOUT_S)
            return self._api.post(path, request, region)
        except Refused as error:
            fitting = (hint for words, hint in (hints or {}).items() if words in str(error))
            hint = next(fitting, f"fix the error and try again; `{self.list_command}` shows the current state")
            raise CommandError(printable(str(error)), hint=hint, exit_code=EXIT_USAGE) from error
        except NoResponse as error:
            self._api = None
            raise CommandError(printable(str(error)), hint=self.folder.commands.status) from error

    def call(self, operation: str, region: str, **request: object) -> Json:
        return self.post(f"dynamodb/{operation}", request, region)

    def table_names(self, region: str) -> list[str]:
        return list(table_names(partial(self.post, "dynamodb/ListTables", region=region)))

    def require_table(self, table: str, region: str, hint: str = "") -> None:
        """Raise CommandError, suggesting the nearest name, if the table does not exist. ARNs are not checked."""
        check_table_name(table)
        if not table.startswith("arn:") and table not in self.table_names(region):
            list_tables = partial(self.post, "dynamodb/ListTables", region=region)
            raise no_such_table(table, region, list_tables, hint or "check the table name and --region")

    def report(self) -> Json:
        """Return the backups, recovery windows, jobs and schedules of all regions."""
        return self.post("backups")

    def fresh_report(self) -> Json:
        """Return the report after the cluster has adopted any backups that were copied into its archive."""
        self.call("ListBackups", "", Limit=1)
        return self.report()
