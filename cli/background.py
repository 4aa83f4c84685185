"""Queries a router about background work, for the warnings of `trizone status`.

A report that does not arrive in time also causes a warning, so that a timeout is never shown as good health.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from cli.backup_lines import backup_warnings, warning_lines
from local.base.invocation import TRIZONE
from local.clients.console_api import ConsoleApi, NoResponse, Refused
from runtime.clock import SystemClock
from runtime.json_type import Json
from topology.settings.archive import S3_SCHEME
from topology.settings.cluster import ClusterSettings, RouterSettings
from topology.status.problems import region_problems, trigger_problems

# Longer than a router waits for a region that does not respond.
REPORT_TIMEOUT_S = 3.5
ARCHIVE_TIMEOUT_S = 1.0


def background_warnings(
    settings: ClusterSettings, router: RouterSettings, cluster_id: str, option: str
) -> dict[str, list[str]]:
    """Return the warnings about `triggers`, `backups` and `regions`. `option` is the `--data` option for hints."""
    try:
        api = ConsoleApi(settings, router, cluster_id, REPORT_TIMEOUT_S)
    except NoResponse, Refused:
        # The router's admin port is not reachable from this machine.
        return {}
    now_ms = SystemClock().wall_ms()
    readers: dict[str, Callable[[Json], list[str]]] = {
        "triggers": lambda report: warning_lines(trigger_problems(report), f"{TRIZONE} trigger list{option}"),
        "backups": lambda report: [
            *backup_warnings(report, f"{TRIZONE} backup list{option}", now_ms),
            *archive_warnings(report, settings, cluster_id),
        ],
        "regions": lambda report: warning_lines(region_problems(report), f"{TRIZONE} region list{option}"),
    }

    def fetch_warnings(name: str) -> list[str]:
        try:
            return readers[name](api.post(name))
        except (NoResponse, Refused) as error:
            return [f"cannot get the status of {name}: {error}"]

    pool = ThreadPoolExecutor(len(readers))
    try:
        return dict(zip(readers, pool.map(fetch_warnings, readers), strict=True))
    finally:
        pool.shutdown(wait=False)


def archive_warnings(report: Json, settings: ClusterSettings, cluster_id: str) -> list[str]:
    """Return a warning if the archive is in use according to the backup `report`, and the routers do not share it."""
    is_used = any(report[key] for key in ("backups", "recoveries", "schedules"))
    if not is_used or len(settings.routers) < 2 or settings.archive.url.startswith(S3_SCHEME):
        return []

    def fingerprint_at(router: RouterSettings) -> str | None:
        try:
            return str(ConsoleApi(settings, router, cluster_id, ARCHIVE_TIMEOUT_S).post("archive")["fingerprint"])
        except NoResponse, Refused:
            return None

    with ThreadPoolExecutor(len(settings.routers)) as pool:
        # Ask again after a difference, because a backup may have changed the archive between two responses.
        if any(len(set(pool.map(fingerprint_at, settings.routers)) - {None}) < 2 for _ in range(2)):
            return []
    return [
        "the routers see different files in the archive directory;"
        " share it between all of them, or set archive.url to an s3:// URL"
    ]


def access_warnings(settings: ClusterSettings, routers: Sequence[RouterSettings], cluster_id: str) -> list[str]:
    """Return the routers' policy warnings, and a line for each router that rejected an access or policy change."""
    if not (settings.security.access_file and routers):
        return []

    def fetch_warnings(router: RouterSettings) -> list[str]:
        try:
            report = ConsoleApi(settings, router, cluster_id, REPORT_TIMEOUT_S).post("access")
        except (NoResponse, Refused) as error:
            return [f"cannot get the status of the access file: {error}"]
        refusal = f"router {router.id} refused a change and keeps the last valid version: {report['problem']}"
        return ([refusal] if report["problem"] else []) + list(report["warnings"])

    with ThreadPoolExecutor(len(routers)) as pool:
        return list(dict.fromkeys(line for lines in pool.map(fetch_warnings, routers) for line in lines))
