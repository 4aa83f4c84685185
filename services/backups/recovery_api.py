"""The operations UpdateContinuousBackups and DescribeContinuousBackups, and the window of restorable times.

The table's settings hold the id of its recording. Invariant: disabling recovery only removes that setting. The worker
ends the recording once no restore or export needs it.
"""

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
from services.archive.manifest import RECOVERY_PREFIX
from services.backups.clock_lead import lead_ms, with_current_span
from services.backups.start_recording import begin_recording, new_recording, recording_name, until_open
from services.jobs.cluster import Cluster, Handler
from services.jobs.table import Job
from topology.base.job_kinds import RECOVERY
from topology.catalog.tables import TableInfo
from topology.settings.cluster import DAY_MS

# The table setting: {"Id": job id, "Days": recovery period, "NotBeforeMs": cutoff left by an earlier, shorter period}
SETTING: Final = "Recovery"
DAYS_MAX: Final = 35
# The end of the year 9999.
_SECONDS_MAX: Final = 253_402_300_799


def to_ms(seconds: float) -> int:
    """Convert a request's timestamp to milliseconds, clamped to the valid range. Tolerates floating-point error."""
    return math.floor(max(0, min(seconds, _SECONDS_MAX)) * 1000 + 0.001)


def _format_time(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def kept_since_ms(setting: Json, now_ms: int) -> int:
    return int(max(setting["NotBeforeMs"], now_ms - setting["Days"] * DAY_MS))


@dataclass(frozen=True, slots=True)
class RecoveryWindow:
    """The range of times to which a table can be restored, including both ends."""

    recording_id: str
    earliest_ms: int
    latest_ms: int
    # The chain has no base while the first one is still being copied.
    chain: Chain

    @property
    def earliest_second_ms(self) -> int:
        """The earliest time as reported to clients. It is rounded up, because some clients drop fractional seconds."""
        return math.ceil(self.earliest_ms / 1000) * 1000

    @property
    def missing(self) -> list[tuple[int, int]]:
        """The first and last millisecond of each span in the window that cannot be restored."""
        spans = [(first >> 16, ((last + 1) >> 16) - 1) for first, last in self.chain.missing()]
        spans = [
            (max(first, self.earliest_ms), min(last, self.latest_ms)) for first, last in [*spans, *self.chain.ahead]
        ]
        return [(first, last) for first, last in spans if first <= last]

    def contains(self, time_ms: int) -> bool:
        return self.earliest_ms <= time_ms <= max(self.latest_ms, self.earliest_second_ms)

    def clock_refusal(self, time_ms: int) -> str:
        """Return why the table as of a time may lack writes that were acknowledged before it, or "" if it cannot."""
        for first_ms, last_ms in self.chain.ahead:
            if first_ms <= time_ms <= last_ms:
                return (
                    f"the cluster's time was ahead of the clock from {_format_time(first_ms)} to "
                    f"{_format_time(last_ms)}, so writes in that period have later timestamps and would be missing. "
                    "Use an earlier time, a later time or the latest restorable time"
                )
        return ""

    def outside_message(self, time_ms: int, table_name: str) -> str:
        """Return DynamoDB's message for a restore to a time that the window does not contain."""
        asked, earliest, latest = map(_format_time, (time_ms, self.earliest_second_ms, self.latest_ms))
        return (
            f"RestoreDateTime '{asked}' must be within EarliestRestorableDateTime '{earliest}' and "
            f"LatestRestorableDateTime '{latest}' for table '{table_name}'"
        )

    def refusal(self, time_ms: int, since_ms: int | None = None) -> str:
        """Return why a time in the window, or the changes from `since_ms` to it, cannot be read, or "" if they can."""
        first_ms = time_ms if since_ms is None else since_ms
        if self.chain.bases and self.chain.covering(end_of_ms(first_ms), end_of_ms(time_ms)) is None:
            spans = ", ".join(f"from {_format_time(first)} to {_format_time(last)}" for first, last in self.missing)
            return f"archive objects are lost or damaged, so changes are missing {spans}".rstrip()
        return ""

    def source(self, time_ms: int, since_ms: int | None = None) -> Json:
        """Build `spec["source"]` for a restore or an export that reads this recording."""
        return {"kind": RECOVERY, "id": self.recording_id, "time_ms": time_ms, "since_ms": since_ms}


def recovery_root(cluster: Cluster, job_id: str) -> str:
    return f"{RECOVERY_PREFIX}{cluster.cluster_id}/{job_id}/"


def find_table(cluster: Cluster, call: Call, given: str) -> TableInfo:
    """Find a table by name or ARN. Raises TableNotFoundException."""
    not_found = DynamoError("TableNotFoundException", f"Table not found: {given.rpartition('/')[2]}")
    return find_any(cluster.services, call, given, not_found)


def has_recovery(table: TableInfo) -> bool:
    return SETTING in table.settings and table.is_active


async def window_of(cluster: Cluster, table: TableInfo) -> RecoveryWindow:
    """Compute the table's current recovery window. Raises PointInTimeRecoveryUnavailableException."""
    setting = table.settings.get(SETTING, {})
    stream = cluster.copy.recordings.get(recording_name(RECOVERY, setting["Id"])) if has_recovery(table) else None
    if stream is None:
        text = f"Point in time recovery is not enabled for table '{table.name}'"
        raise DynamoError("PointInTimeRecoveryUnavailableException", text)
    states = (await cluster.recording_states(stream.stream_id)).values()
    if not all(state.opened_time for state in states):
        raise service_unavailable(f"Point in time recovery is being enabled for table '{table.name}'")
    job = await cluster.jobs.get(RECOVERY, setting["Id"])
    progress, wall_ms = job.progress if job is not None else {}, cluster.clock.wall_ms()
    chain = Chain.from_json(progress["chain"]) if "chain" in progress else Chain("")
    first = chain.bases[0].valid_time if chain.bases else max(state.opened_time for state in states)
    # Consider the nodes' clocks too, so that the latest restorable time includes every acknowledged write.
    now_ms = max(wall_ms, *(state.applied_time >> 16 for state in states))
    earliest_ms = max(first >> 16, kept_since_ms(setting, now_ms))
    latest_ms = now_ms - cluster.settings.archive.latest_lag_ms
    if lead_ms(now_ms, wall_ms):
        # Round up, because the time is refused if a client drops its fractional seconds.
        chain.ahead, latest_ms = with_current_span(chain, progress, now_ms, wall_ms), now_ms + -now_ms % 1000
    return RecoveryWindow(setting["Id"], earliest_ms, max(earliest_ms, latest_ms), chain)


async def describe_continuous_backups(cluster: Cluster, call: Call, request: Json) -> Json:
    table = find_table(cluster, call, request["TableName"])
    recovery: Json = {"PointInTimeRecoveryStatus": "DISABLED"}
    if has_recovery(table):
        # Another request may be enabling recovery right now.
        await until_open(cluster, Job(RECOVERY, table.settings[SETTING]["Id"], {}))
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
    """Enable or disable point-in-time recovery, or change the recovery period."""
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
            cluster.require_archive()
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
