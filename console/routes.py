"""Every route of the admin port's API, with the permissions that it needs on a secure cluster. Pure.

Invariants: a path without an entry is not served. Some reports reveal facts about all tables. Their caller must also be
allowed, on every table, the DynamoDB actions that reveal the same facts. A denial on one table denies the report.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from access.callers import Need
from dynamo.arns import table_arn
from topology.status.faults import REQUEST

METRICS: Final = "/metrics"
STATE: Final = "/api/state"
COUNTERS: Final = "/api/counters"
SIGN_IN: Final = "/api/sign-in"
LOAD: Final = "/api/load"
RESET: Final = "/api/reset"
# This prefix is followed by the name of an operation.
DYNAMODB: Final = "/api/dynamodb/"


@dataclass(frozen=True, slots=True)
class Route:
    method: str
    # The action that is required on the resource `*`. If it is empty, any principal may use the route.
    action: str
    # Further actions on `*`.
    lists: tuple[str, ...] = ()
    # Actions that are required on every table, each with the suffix that its resource adds to the table's ARN.
    reads: tuple[tuple[str, str], ...] = ()


_DESCRIBE: Final = (("dynamodb:DescribeTable", ""),)
ROUTES: Final[Mapping[str, Route]] = {
    METRICS: Route("GET", "trizone:GetMetrics"),
    COUNTERS: Route("GET", "trizone:GetMetrics"),
    STATE: Route("GET", "trizone:DescribeCluster"),
    "/api/access": Route("POST", "trizone:DescribeCluster"),
    "/api/console-link": Route("POST", "trizone:SignInToConsole"),
    # The credential for this route is the code of a sign-in link.
    SIGN_IN: Route("POST", ""),
    "/api/sign-out": Route("POST", ""),
    "/api/session": Route("GET", ""),
    "/api/token": Route("GET", ""),
    # The operation itself is authorized like any other.
    DYNAMODB: Route("POST", ""),
    "/api/archive": Route("POST", "trizone:DescribeBackups"),
    "/api/backups": Route(
        "POST",
        "trizone:DescribeBackups",
        reads=(("dynamodb:ListBackups", "/backup/*"), ("dynamodb:DescribeContinuousBackups", "")),
    ),
    "/api/dax": Route("POST", "trizone:DescribeDax"),
    "/api/encryption": Route("POST", "trizone:DescribeEncryption", reads=_DESCRIBE),
    # The handler checks the permissions on the one table and its keys.
    "/api/keys": Route("POST", "trizone:DescribeHotKeys"),
    # The hashes of an encrypted table would confirm a guessed key.
    "/api/key-hash": Route("POST", "trizone:SplitPartition", reads=(("dynamodb:Scan", ""),)),
    "/api/raft": Route("POST", "trizone:DescribeCluster"),
    "/api/regions": Route("POST", "trizone:DescribeRegions", reads=_DESCRIBE),
    "/api/request-faults": Route("POST", "trizone:InjectFault"),
    # The handler checks the permissions on the tables of each entry.
    "/api/requests": Route("POST", "trizone:DescribeRequests"),
    # The report shows the keys of items.
    "/api/transactions": Route("POST", "trizone:DescribeTransactions", reads=(("dynamodb:Scan", ""),)),
    # The report quotes the output of functions, which may contain records.
    "/api/triggers": Route(
        "POST",
        "trizone:DescribeTriggers",
        lists=("lambda:ListEventSourceMappings",),
        reads=(
            ("dynamodb:DescribeStream", "/stream/*"),
            ("dynamodb:GetRecords", "/stream/*"),
            ("dynamodb:DescribeKinesisStreamingDestination", ""),
        ),
    ),
    "/api/dax-flush": Route("POST", "trizone:FlushDax"),
    "/api/dax-ttls": Route("POST", "trizone:UpdateDaxTtls"),
    "/api/faults": Route("POST", "trizone:InjectFault"),
    "/api/hold-write": Route("POST", "trizone:InjectFault"),
    "/api/links": Route("POST", "trizone:UpdateRegionLink"),
    # Each request of the load is authorized like any other.
    LOAD: Route("POST", "trizone:RunLoad"),
    # A reset overrides deletion protection, so it requires UpdateTable, which could disable that protection.
    RESET: Route(
        "POST",
        "trizone:ResetCluster",
        lists=("lambda:DeleteEventSourceMapping",),
        reads=(("dynamodb:DeleteTable", ""), ("dynamodb:UpdateTable", "")),
    ),
    "/api/reset-result": Route("POST", "trizone:ResetCluster", reads=_DESCRIBE),
    "/api/root-key": Route("POST", "trizone:RotateRootKey"),
    "/api/schedules": Route("POST", "trizone:UpdateBackupSchedule"),
    "/api/split": Route("POST", "trizone:SplitPartition"),
    "/api/table-revisions": Route("POST", "trizone:ResetCluster", reads=_DESCRIBE),
    "/api/throttle": Route("POST", "trizone:UpdateThrottling", reads=_DESCRIBE),
    "/api/throttling": Route("POST", "trizone:DescribeThrottling", reads=_DESCRIBE),
}
# The route for metrics that name tables. A caller that may only use METRICS gets the other metrics.
TABLE_METRICS: Final = Route("GET", "trizone:GetMetrics", reads=_DESCRIBE)
# A snapshot of the cluster summarizes these reports.
SUMMARIZED: Final = ("/api/backups", "/api/encryption", "/api/regions", "/api/triggers")
_WHOLE_ITEMS: Final = {"dynamodb:select": ("ALL_ATTRIBUTES",)}
_JOB_ACTIONS: Final = {"export": "dynamodb:DescribeExport", "import": "dynamodb:DescribeImport"}


def route_name(path: str) -> str:
    """Return the key under which `path` is looked up in ROUTES."""
    return DYNAMODB if path.startswith(DYNAMODB) else path


def own_needs(route: Route) -> list[Need]:
    """Return the permissions that a route requires on the resource `*`."""
    return [Need(action, "*") for action in (route.action, *route.lists) if action]


def table_needs(route: Route, tables: Iterable[tuple[str, str]], own_region: str) -> Iterator[Need]:
    """Yield the permissions that a route requires on `tables`, which are pairs of region and name.

    ListTables is yielded first, because the denial of any other permission would reveal a table's name.
    """
    if not route.reads:
        return
    tables = list(tables)
    regions = sorted({own_region, *(region for region, _ in tables)})
    yield from (Need("dynamodb:ListTables", table_arn(region, "*")) for region in regions)
    # The wildcard stands for tables that have been deleted, which reports may still mention.
    for region, name in (*((region, "*") for region in regions), *tables):
        for action, suffix in route.reads:
            yield Need(action, table_arn(region, name) + suffix, _WHOLE_ITEMS if action == "dynamodb:Scan" else {})


def backup_needs(report: Mapping[str, Any]) -> Iterator[Need]:
    """Yield the permissions to see the rows of a backup report. Backups and jobs can outlive their tables."""
    yield from (Need("dynamodb:DescribeBackup", backup["arn"]) for backup in report["backups"])
    for job in report["jobs"]:
        if action := _JOB_ACTIONS.get(job["kind"]):
            yield Need(action, f"{job['table_arn']}/{job['kind']}/{job['id']}")
        else:
            yield Need("dynamodb:DescribeTable", job["table_arn"])


def schedule_needs(request: Mapping[str, Any], region: str) -> list[Need]:
    """Return the permissions needed to change a backup schedule. A schedule both creates and deletes backups."""
    arn = table_arn(region, str(request.get("table")))
    return [Need("dynamodb:CreateBackup", arn), Need("dynamodb:DeleteBackup", f"{arn}/backup/*")]


def without_tables(snapshot: dict[str, Any]) -> dict[str, Any]:
    """Remove all table names from a snapshot, for a principal that may not read every report that it summarizes."""
    history = snapshot["history"]
    return snapshot | {
        "problems": [one for one in snapshot["problems"] if one["page"] in ("cluster", "dax")],
        "active_faults": [
            one | {"text": "some requests get a fault"} if one["kind"] == REQUEST else one
            for one in snapshot["active_faults"]
        ],
        "history": history | {"events": [one for one in history["events"] if not one.get("is_problem")]},
        "streams": snapshot["streams"] | {"largest": [], "is_hidden": True},
    }
