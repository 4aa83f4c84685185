"""Backups, recovery and schedules for the console, `trizone backup` and `trizone status`.

Invariant: if the cluster never had a job, the report comes from the router's copy of the catalog and queries no node.
"""

import os
from collections.abc import Callable
from hashlib import sha256
from http import HTTPStatus

import orjson

from console.loop_bridge import LoopBridge
from console.replies import Refusal
from runtime.json_type import Json
from services.archive.stores import StoreUnavailable
from services.backups.clock_lead import lead_ms
from services.backups.schedule_api import change_schedule, schedule_rows
from services.backups.status import overview
from services.jobs.cluster import Cluster
from services.jobs.supervisor import work_indicators
from topology.base.job_kinds import UPKEEP


async def backup_report(cluster: Cluster) -> Json:
    """Return the backups, recovery windows, jobs and schedules of all regions. Raises DynamoError."""
    ahead = {"ahead_ms": lead_ms(cluster.hybrid_time() >> 16, cluster.clock.wall_ms())}
    if not work_indicators(cluster.copy):
        return {"backups": [], "recoveries": [], "jobs": [], "schedules": [], "archive_problem": ""} | ahead
    upkeep = await cluster.jobs.get(UPKEEP, UPKEEP)
    problem = upkeep.progress.get("problem", "") if upkeep else ""
    return await overview(cluster) | {"schedules": await schedule_rows(cluster), "archive_problem": problem} | ahead


class BackupBridge(LoopBridge):
    """Serves the backup endpoints. Every method can raise Refusal."""

    def report(self) -> Json:
        """Return the report that `trizone backup list --json` prints."""
        return self._run(backup_report(self._cluster))

    def archive_fingerprint(self) -> str:
        """Return a hash of the first object's name. Names are unique, so only routers that share an archive agree."""
        try:
            first = next(self._cluster.stores.archive.list(""), None)
        except StoreUnavailable as error:
            raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, str(error)) from error
        return sha256(os.fsencode(first.name)).hexdigest() if first else ""

    def schedule(self, request: Json, region: str, authorize: Callable[[], None] | None) -> bytes:
        """Add, change or remove a schedule, unless `authorize` raises."""
        if authorize is not None:
            # The table's resource policy may have just changed.
            self._run(self._confirm())
            authorize()
        return orjson.dumps(self._run(change_schedule(self._cluster, region, request)))

    async def _confirm(self) -> Json:
        await self._cluster.confirm()
        return {}
