"""UpdateContinuousBackups and DescribeContinuousBackups (API reference), and the times that can be restored.

The table's settings name its recording. Invariant: switching recovery off only takes that name away; the recording's
worker ends it when no restore or export needs it any more.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from dynamo.arns import table_arn
from dynamo.errors import DynamoError, service_unavailable, validation
from router.operations.call import Call
from router.operations.change_table import TableChange
from router.operations.tables import find_any
from runtime.json_type import Json
from services.archive.chain import Chain, end_of_ms
from services.backups.start_recording import begin_recording, new_recording, recording_name
from services.jobs.cluster import Cluster, Handler
from services.jobs.table import Job
from topology.base.job_kinds import RECOVERY
from topology.catalog.tables import TableInfo
from topology.settings.cluster import DAY_MS

# {"Id": of the job, "Days": the period, "NotBeforeMs": what a shorter period has given up}
SETTING: Final = "Recovery"
DAYS_MAX: Final = 35
# The end of the year 9999.
_SECONDS_MAX: Final = 253_402_300_799


def to_ms(seconds: float) -> int:
    """A timestamp of a request, however large. A double may lie a little below the millisecond that it stands for."""
    return math.floor(max(0, min(seconds, _SECONDS_MAX)) * 1000 + 0.001)


def _format_time(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def kept_since_ms(setting: Json, now_ms: int) -> int:
    """Where the recovery period begins."""
    return int(max(setting["NotBeforeMs"], now_ms - setting["Days"] * DAY_MS))


@dataclass(frozen=True, slots=True)
class RecoveryWindow:
    """The times of a table that can be restored, both ends included."""

    recording_id: str
    earliest_ms: int
    latest_ms: int
    # Without a base while the first one is being copied.
    chain: Chain

    @property
    def earliest_second_ms(self) -> int:
        """What clients are told: those that drop fractions must be able to give it back."""
        return math.ceil(self.earliest_ms / 1000) * 1000

    @property
    def missing(self) -> list[tuple[int, int]]:
        """First and last millisecond of what damage has taken."""
        spans = [(first >> 16, ((last + 1) >> 16) - 1) for first, last in self.chain.missing()]
        spans = [(max(first, self.earliest_ms), min(last, self.latest_ms)) for first, last in spans]
        return [(first, last) for first, last in spans if first <= last]

    def refusal(self, time_ms: int, since_ms: int | None = None) -> str:
        """Why a time, or the changes from `since_ms` to it, cannot be had; empty: it can."""
        first_ms = time_ms if since_ms is None else since_ms
        if first_ms < self.earliest_ms or time_ms > max(self.latest_ms, self.earliest_second_ms):
            return f"the time must be between {_format_time(self.earliest_ms)} and {_format_time(self.latest_ms)}"
        if self.chain.bases and self.chain.covering(end_of_ms(first_ms), end_of_ms(time_ms)) is None:
            spans = ", ".join(f"from {_format_time(first)} to {_format_time(last)}" for first, last in self.missing)
            return f"archive objects are lost or damaged, so changes are missing {spans}".rstrip()
        return ""

    def source(self, time_ms: int, since_ms: int | None = None) -> Json:
        """For the spec of a job that reads it."""
        return {"kind": RECOVERY, "id": self.recording_id, "time_ms": time_ms, "since_ms": since_ms}


def recovery_root(cluster: Cluster, job_id: str) -> str:
    """The prefix of the objects that a recovery job writes to the archive."""
    return f"recovery/{cluster.cluster_id}/{job_id}/"


def find_table(cluster: Cluster, call: Call, given: str) -> TableInfo:
    """Raises TableNotFoundException."""
    not_found = DynamoError("TableNotFoundException", f"Table not found: {given.rpartition('/')[2]}")
    return find_any(cluster.services, call, given, not_found)


def has_recovery(table: TableInfo) -> bool:
    """Whether its times can be restored."""
    return SETTING in table.settings and table.is_active


async def window_of(cluster: Cluster, table: TableInfo) -> RecoveryWindow:
    """Raises PointInTimeRecoveryUnavailableException."""
    setting = table.settings.get(SETTING, {})
    stream = cluster.copy.recordings.get(recording_name(RECOVERY, setting["Id"])) if has_recovery(table) else None
    if stream is None:
        text = f"Point in time recovery is not enabled for table '{table.name}'"
        raise DynamoError("PointInTimeRecoveryUnavailableException", text)
    states = (await cluster.recording_states(stream.stream_id)).values()
    if not all(state.opened_time for state in states):
        raise service_unavailable(f"Point in time recovery is being enabled for table '{table.name}'")
    job = await cluster.jobs.get(RECOVERY, setting["Id"])
    chain = Chain.from_json(job.progress["chain"]) if job is not None and "chain" in job.progress else Chain("")
    first = chain.bases[0].valid_time if chain.bases else max(state.opened_time for state in states)
    # By the nodes' clocks too: the latest time has every acknowledged write.
    now_ms = max(cluster.clock.wall_ms(), *(state.applied_time >> 16 for state in states))
    earliest_ms = max(first >> 16, kept_since_ms(setting, now_ms))
    return RecoveryWindow(
        setting["Id"], earliest_ms, max(earliest_ms, now_ms - cluster.settings.archive.latest_lag_ms), chain
    )


async def describe_continuous_backups(cluster: Cluster, call: Call, request: Json) -> Json:
    """Raises TableNotFoundException."""
    table = find_table(cluster, call, request["TableName"])
    recovery: Json = {"PointInTimeRecoveryStatus": "DISABLED"}
    if has_recovery(table):
        window = await window_of(cluster, table)
        recovery = {
            "PointInTimeRecoveryStatus": "ENABLED",
            "RecoveryPeriodInDays": table.settings[SETTING]["Days"],
            "EarliestRestorableDateTime": window.earliest_second_ms / 1000,
            "LatestRestorableDateTime": max(window.latest_ms, window.earliest_second_ms) / 1000,
        }
    status = {"ContinuousBackupsStatus": "ENABLED", "PointInTimeRecoveryDescription": recovery}
    return {"ContinuousBackupsDescription": status}


async def update_continuous_backups(cluster: Cluster, call: Call, request: Json) -> Json:
    """Raises ValidationException, TableNotFoundException, ContinuousBackupsUnavailableException."""
    wanted = request["PointInTimeRecoverySpecification"]
    is_enabled, days = wanted["PointInTimeRecoveryEnabled"], wanted.get("RecoveryPeriodInDays")
    if days is not None and not is_enabled:
        raise validation("Invalid Request: Cannot specify RecoveryPeriodInDays when disabling point-in-time recovery.")
    table = find_table(cluster, call, request["TableName"])
    if not table.is_active:
        text = f"Backups are being enabled for the table: {table.name}. Please retry later"
        raise DynamoError("ContinuousBackupsUnavailableException", text)
    job = Job(RECOVERY, cluster.new_id(), {"table_arn": table_arn(table.region, table.name)})

    def plan(table: TableInfo) -> TableChange | None:
        change = TableChange(settings := dict(table.settings))
        before = settings.pop(SETTING, None)
        if is_enabled and before is None:
            settings[SETTING] = {"Id": job.id, "Days": days or DAYS_MAX, "NotBeforeMs": 0}
            change.enable_streams.append(new_recording(cluster, table, job))
        elif is_enabled:
            given_up_ms = kept_since_ms(before, cluster.steady_clock.wall_ms())
            settings[SETTING] = before | {"Days": days or DAYS_MAX, "NotBeforeMs": given_up_ms}
        return change if is_enabled or before is not None else None

    await (begin_recording(cluster, table, job, plan) if is_enabled else cluster.change_table(table, plan))
    return await describe_continuous_backups(cluster, call, request)


HANDLERS: Final[dict[str, Handler]] = {
    "DescribeContinuousBackups": describe_continuous_backups,
    "UpdateContinuousBackups": update_continuous_backups,
}
