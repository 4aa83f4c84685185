"""Reads the request logs of all routers in a data directory.

Invariant: a router that is down is skipped, and one that has restarted is read from its first request.
"""

from collections.abc import Iterator
from typing import Final

from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.clients.console_api import NoResponse, Refused
from local.clients.router_apis import RouterApis, apis_by_region
from local.data_dir.folder import ClusterFolder
from runtime.json_type import Json
from runtime.texts import printable
from topology.settings.cluster import RouterSettings

# The most pages in one read of a router's log. This exceeds a full log, but ends a read that load would prolong.
PAGES_MAX: Final = 50

# For each router: the id of its process, and the number of the last request that was read.
Cursor = dict[str, str]
POSITION_PATTERN: Final = r"^[0-9a-f]{1,32}:[0-9]{1,18}$"


def _pages(cluster: RouterApis, router: RouterSettings, position: str, last: int | None) -> Iterator[Json]:
    """Yield the pages of a router's log after `position`. Raises NoResponse and Refused."""
    process, _, number = position.partition(":")
    after = int(number or 0)
    for _ in range(PAGES_MAX):
        page = cluster.post(router, "requests", {"after": after, "last": last})
        if page["process"] != process and after:
            process, after = page["process"], 0
            continue
        yield page
        if not page["has_more"]:
            return
        process, after, last = page["process"], page["cursor"], None


class RequestLogs:
    """The request logs of all clusters in a data directory. Must be closed. Methods raise CommandError."""

    def __init__(self, folder: ClusterFolder) -> None:
        self._clusters = apis_by_region(folder)

    def close(self) -> None:
        for cluster in self._clusters.values():
            cluster.close()

    def read(self, after: Cursor | None = None, last: int | None = None) -> Json:
        """Return the requests after a cursor in order of completion, or only the newest `last` of them.

        The result's `unreachable` member gives the reason for each router that was skipped.
        """
        cursor, dropped, hidden, unreachable = dict(after or {}), 0, 0, {}
        ordered: list[tuple[float, Json]] = []
        for name, cluster, router in self._routers():
            ended_ms = 0.0
            try:
                for page in _pages(cluster, router, cursor.get(name, ""), last):
                    cursor[name] = f"{page['process']}:{page['cursor']}"
                    dropped, hidden = dropped + page["dropped"], hidden + page["hidden"]
                    for entry in page["requests"]:
                        # Times are rounded, so they must not override the order of one router's log.
                        ended_ms = max(ended_ms, entry["time_ms"] + entry["duration_ms"])
                        ordered.append((ended_ms, entry))
            except NoResponse as error:
                unreachable[name] = printable(str(error))
            except Refused as error:
                hint = "check that your credentials allow trizone:DescribeRequests"
                raise CommandError(printable(f"cannot read the request log: {error}"), hint=hint) from error
        entries = [entry for _, entry in sorted(ordered, key=lambda one: one[0])]
        entries = entries if last is None else entries[max(0, len(entries) - last) :]
        return {"requests": entries, "cursor": cursor, "dropped": dropped, "hidden": hidden, "unreachable": unreachable}

    def _routers(self) -> Iterator[tuple[str, RouterApis, RouterSettings]]:
        for region, cluster in self._clusters.items():
            settings = cluster.settings()
            if not settings.fault_injection.enabled:
                hint = f"restart the cluster with `{TRIZONE} up{cluster.folder.option} --fault-injection`"
                text = "the cluster keeps no request log, because fault injection is off"
                raise CommandError(text, hint=hint, exit_code=EXIT_USAGE)
            yield from ((f"{region}/{router.id}".lstrip("/"), cluster, router) for router in settings.routers)
