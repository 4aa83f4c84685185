"""Queries a router about background work, for the warnings of `trizone status`.

A report that does not arrive in time also causes a warning, so that a timeout is never shown as good health.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from cli.backup_lines import backup_warnings, warning_lines
from local.base.invocation import TRIZONE
from local.clients.console_api import ConsoleApi, NoResponse, Refused
from runtime.clock import SystemClock
from runtime.json_type import Json
from topology.settings.cluster import ClusterSettings, RouterSettings
from topology.status.problems import region_problems, trigger_problems

# Longer than a router waits for a region that does not respond.
REPORT_TIMEOUT_S = 3.5


def background_warnings(
    settings: ClusterSettings, router: RouterSettings, cluster_id: str, option: str
) -> dict[str, list[str]]:
    """Return the warnings about `triggers`, `backups` and `regions`. `option` is the `--data` option for hints."""
    try:
        api = ConsoleApi(settings, router, cluster_id, REPORT_TIMEOUT_S)
    except (NoResponse, Refused):
        # The router is an older version, or its admin port is not reachable from this machine.
        return {}
    now_ms = SystemClock().wall_ms()
    readers: dict[str, Callable[[Json], list[str]]] = {
        "triggers": lambda report: warning_lines(trigger_problems(report), f"{TRIZONE} trigger list{option}"),
        "backups": lambda report: backup_warnings(report, settings, f"{TRIZONE} backup list{option}", now_ms),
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
        # An older router reports no warnings.
        return ([refusal] if report["problem"] else []) + list(report.get("warnings", ()))

    with ThreadPoolExecutor(len(routers)) as pool:
        return list(dict.fromkeys(line for lines in pool.map(fetch_warnings, routers) for line in lines))
