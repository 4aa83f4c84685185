"""The operations ExportTableToPointInTime, DescribeExport and ListExports.

Invariant: an ExportDescription is its job's `spec["asked"]`, with all defaults filled in, plus `progress["outcome"]`.
"""

from typing import Final

from dynamo.arns import table_arn
from dynamo.errors import DynamoError, limit_exceeded, validation
from router.operations.call import Call, owner_of
from router.operations.tables import check_key, find_any, split_table_name
from runtime.json_type import Json
from services.backups.recovery_api import RecoveryWindow, to_ms, window_of
from services.exports.export_filter import ExportFilter
from services.jobs.buckets import check_bucket
from services.jobs.cluster import Cluster, Handler
from services.jobs.listing import TokenClaim, job_id_in, jobs_in, page_of
from services.jobs.table import Job
from topology.base.job_kinds import EXPORT
from topology.settings.cluster import DAY_MS

EXPORTS_RUNNING_MAX: Final = 300
PERIOD_MS_MAX: Final = DAY_MS
# Leaves space for the rest of an object name, which can have at most 1,024 bytes.
PREFIX_BYTES_MAX: Final = 948
TOKEN_BYTES_MAX: Final = 1024
PERIOD: Final = "IncrementalExportSpecification"
_DEFAULTS: Final = {"ExportFormat": "DYNAMODB_JSON", "ExportType": "FULL_EXPORT"}


async def export_table(cluster: Cluster, call: Call, request: Json) -> Json:
    check_bucket(request, is_directory=not cluster.settings.s3.endpoint)
    _check_destination(request)
    _check_type(request)
    region, _ = split_table_name(request["TableArn"], call.region)
    claim = TokenClaim.of(request, region, cluster.clock.wall_ms(), "ExportConflictException", owner_of(call))
    # A retry gets the original export, even if the table or the export time is no longer available.
    job = claim.existing_job(await cluster.jobs.all_of(EXPORT))
    if job is None:
        job = await claim.add(cluster.jobs, await _new_job(cluster, call, request, claim), _check_quota)
    return {"ExportDescription": _description(job)}


async def describe_export(cluster: Cluster, _call: Call, request: Json) -> Json:
    arn = request["ExportArn"]
    export_id = job_id_in(arn)
    job = await cluster.jobs.get(EXPORT, export_id)
    if job is None or _arn_of(job) != arn:
        raise DynamoError("ExportNotFoundException", f"Export not found: {arn}")
    return {"ExportDescription": _description(job)}


async def list_exports(cluster: Cluster, call: Call, request: Json) -> Json:
    region, name = split_table_name(request.get("TableArn", ""), call.region)
    jobs = jobs_in(await cluster.jobs.all_of(EXPORT), region, table_arn(region, name) if name else None)
    page, more = page_of(jobs, request.get("MaxResults"), request.get("NextToken"), _arn_of)
    members = "ExportArn", "ExportStatus", "ExportType"
    return {"ExportSummaries": [{member: one[member] for member in members} for one in map(_description, page)], **more}


def _arn_of(job: Job) -> str:
    return str(job.spec["asked"]["ExportArn"])


def _description(job: Job) -> Json:
    return {**job.spec["asked"], "ExportStatus": "IN_PROGRESS", **job.progress.get("outcome", {})}


def _check_destination(request: Json) -> None:
    for name, bytes_max in (("S3Prefix", PREFIX_BYTES_MAX), ("ClientToken", TOKEN_BYTES_MAX)):
        if len(request.get(name, "").encode()) > bytes_max:
            raise validation(f"{name} must not be longer than {bytes_max} bytes in Trizone")


def _check_type(request: Json) -> None:
    if request.get("ExportType") != "INCREMENTAL_EXPORT":
        if PERIOD in request:
            raise validation(f"{PERIOD} can only be specified when ExportType is INCREMENTAL_EXPORT")
    elif "ExportFromTime" not in request.get(PERIOD, {}):
        raise validation(f"{PERIOD} with an ExportFromTime must be specified when ExportType is INCREMENTAL_EXPORT")
    elif "ExportTime" in request:
        raise validation("ExportTime cannot be specified when ExportType is INCREMENTAL_EXPORT")


def _check_quota(others: list[Job]) -> None:
    if sum(job.is_active for job in others) >= EXPORTS_RUNNING_MAX:
        raise limit_exceeded(f"At most {EXPORTS_RUNNING_MAX} exports can be in progress at once")


async def _new_job(cluster: Cluster, call: Call, request: Json, claim: TokenClaim) -> Job:
    not_found = DynamoError("TableNotFoundException", f"Table not found: {request['TableArn']}")
    cluster.authorize_again(call, request)
    table = find_any(cluster.services, call, request["TableArn"], not_found)
    check_key(table)
    key_range = ExportFilter(request.get("FilterSpecification", {}), table.key_schema).keys
    cluster.require_archive()
    window = await window_of(cluster, table)
    if PERIOD in request:
        times, source = _period(request[PERIOD], window, cluster.settings.archive.incremental_export_ms_min)
    else:
        time_ms = _time_ms(request, "ExportTime", window.latest_ms)
        times, source = {"ExportTime": time_ms / 1000}, _source(window, time_ms)
    export_id, arn = cluster.new_id(), table_arn(table.region, table.name)
    names = {"ExportArn": f"{arn}/export/{export_id}", "TableArn": arn, "TableId": table.uuid}
    description = {**_DEFAULTS, **request, **times, **names, "StartTime": cluster.clock.wall_ms() / 1000}
    keys = [[attribute.name, attribute.type] for attribute in table.key_schema.attributes]
    spec = {"table_arn": arn, "source": source, "asked": description, "keys": keys, **claim.spec_members}
    if table.key_schema.hash_key:
        # Store the key range, because the table and its hash key may be deleted before the worker could compute it.
        spec["key_range"] = [bound.hex() for bound in key_range]
    return Job(EXPORT, export_id, spec)


def _period(given: Json, window: RecoveryWindow, period_ms_min: int) -> tuple[Json, Json]:
    """For an incremental export, return the members to add to its description, and the source that its job reads."""
    from_ms, to_ms = _time_ms(given, "ExportFromTime", 0), _time_ms(given, "ExportToTime", window.latest_ms + 1)
    if not max(period_ms_min, 1) <= to_ms - from_ms <= PERIOD_MS_MAX:
        text = f"ExportToTime must be between {period_ms_min / 1000:g} seconds and 24 hours after ExportFromTime"
        raise DynamoError("InvalidExportTimeException", text)
    # A source covers the times (since, time], whereas an export period covers [from, to).
    since_ms = from_ms if from_ms == window.earliest_ms else from_ms - 1
    times = {"ExportFromTime": from_ms / 1000, "ExportToTime": to_ms / 1000}
    return {PERIOD: {"ExportViewType": "NEW_AND_OLD_IMAGES", **given, **times}}, _source(window, to_ms - 1, since_ms)


def _time_ms(given: Json, name: str, default_ms: int) -> int:
    return to_ms(given[name]) if name in given else default_ms


def _source(window: RecoveryWindow, time_ms: int, since_ms: int | None = None) -> Json:
    refusal = window.clock_refusal(time_ms)
    if not refusal and not (window.contains(time_ms) and (since_ms is None or window.contains(since_ms))):
        raise DynamoError("InvalidExportTimeException", "Export Time is invalid")
    if refusal := refusal or window.refusal(time_ms, since_ms):
        raise DynamoError("InvalidExportTimeException", f"Invalid export time: {refusal}")
    return window.source(time_ms, since_ms)


HANDLERS: Final[dict[str, Handler]] = {
    "ExportTableToPointInTime": export_table,
    "DescribeExport": describe_export,
    "ListExports": list_exports,
}
