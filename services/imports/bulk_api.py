"""The operations StartBulkPutItems, DescribeBulkOperation, ListBulkOperations and CancelBulkOperation.

Invariants: a table has one bulk operation at a time. The worker sets CANCELLED only after it has stopped writing.
"""

import re
from functools import partial
from typing import Final

from dynamo.arns import own_account, table_arn
from dynamo.errors import resource_in_use, resource_not_found, validation
from dynamo.indexes import IndexState
from dynamo.limits import WRITE_UNIT_BYTES
from router.operations.call import Call, owner_of
from router.operations.tables import check_key, find_any, split_table_name
from runtime.json_type import Json
from services.imports.api import check_quota, check_request
from services.jobs.cluster import Cluster, Handler
from services.jobs.listing import TokenClaim, jobs_in, page_of
from services.jobs.table import Job
from services.jobs.table_requests import picked
from topology.base.job_kinds import BULK_PUT

PAGE_JOBS: Final = 10
# Leaves space for the rest of a report's name, which can have at most 1,024 bytes.
OUTPUT_PREFIX_BYTES_MAX: Final = 900
_ARN: Final = re.compile(r"arn:[^:]+:dynamodb:[^:]*:[^:]*:bulk-operation/([0-9]{14}-[0-9a-z]{8})")
_COUNTS: Final = {"ProcessedItemCount": "processed", "ProcessedInputBytes": "read_bytes", "FailedItemCount": "errors"}
_SUMMARY: Final = ("BulkOperationArn", "BulkOperationStatus", "StartTime", "EndTime")


async def start_bulk_put_items(cluster: Cluster, call: Call, request: Json) -> Json:
    check_request(cluster, request, request["InputS3Configuration"], request["OutputS3Configuration"])
    _check_output(request["OutputS3Configuration"])
    region, _ = split_table_name(request["TableName"], call.region)
    claim = TokenClaim.of(
        request, region, cluster.clock.wall_ms(), "IdempotentParameterMismatchException", owner_of(call)
    )
    if (job := claim.existing_job(await cluster.jobs.all_of(BULK_PUT))) is None:
        new = _new_job(cluster, call, request, claim)
        job = await claim.add(cluster.jobs, new, partial(_check_can_start, new))
    return {"BulkOperationDescription": _description(job)}


async def describe_bulk_operation(cluster: Cluster, _call: Call, request: Json) -> Json:
    return {"BulkOperationDescription": _description(await _find(cluster, request["BulkOperationArn"]))}


async def list_bulk_operations(cluster: Cluster, call: Call, request: Json) -> Json:
    jobs = jobs_in(await cluster.jobs.all_of(BULK_PUT), call.region)
    page, more = page_of(jobs, request.get("MaxResults", PAGE_JOBS), request.get("NextToken"))
    summaries = [picked(one, *_SUMMARY) for one in map(_description, page)]
    return {"BulkOperationsSummaryList": summaries, **more}


async def cancel_bulk_operation(cluster: Cluster, _call: Call, request: Json) -> Json:
    job = await _find(cluster, request["BulkOperationArn"])
    if "outcome" in job.progress:
        raise validation(f"The bulk operation cannot be cancelled: it is {job.progress['status']}")
    if "is_cancelled" not in job.spec:
        # A conflict can be ignored, because only another cancellation changes the revision.
        await cluster.jobs.revise(job, job.spec | {"is_cancelled": True}, is_active=True)
    return {"BulkOperationArn": request["BulkOperationArn"], "BulkOperationStatus": "CANCELLING"}


def _check_output(output: Json) -> None:
    if "S3Bucket" not in output:
        raise validation("OutputS3Configuration must have an S3Bucket")
    if not output["OutputType"] or None in output["OutputType"]:
        raise validation("OutputType must contain ERROR, CONDITION_CHECK_FAILURE or both")
    if len(output.get("S3KeyPrefix", "").encode()) > OUTPUT_PREFIX_BYTES_MAX:
        raise validation(
            f"S3KeyPrefix of the output must not be longer than {OUTPUT_PREFIX_BYTES_MAX} bytes in Trizone"
        )


def _new_job(cluster: Cluster, call: Call, request: Json, claim: TokenClaim) -> Job:
    description = {"PerformanceTier": "STANDARD", **request}
    name = description.pop("TableName")
    cluster.authorize_again(call, request)
    table, job_id = find_any(cluster.services, call, name), cluster.new_id()
    check_key(table)
    if (table.region, table.name) not in cluster.copy.tables.active:
        raise resource_in_use(f"Table {table.name} is being created or deleted")
    if table.global_table is not None:
        raise validation(f"Bulk operations are not supported on global tables: {table.name}")
    if any(index.state in (IndexState.CREATING, IndexState.BACKFILLING) for index in table.indexes):
        raise resource_in_use(f"An index of table {table.name} is being created")
    description |= {
        "BulkOperationArn": f"arn:aws:dynamodb:{table.region}:{own_account()}:bulk-operation/{job_id}",
        "TableDetails": [{"TableName": name, "TableId": table.uuid}],
        "StartTime": claim.now_ms / 1000,
    }
    return Job(
        BULK_PUT, job_id, {"table_arn": table_arn(table.region, table.name), "asked": description, **claim.spec_members}
    )


def _check_can_start(job: Job, others: list[Job]) -> None:
    for other in others:
        if "outcome" not in other.progress and other.spec["table_arn"] == job.spec["table_arn"]:
            raise resource_in_use(f"The table has an operation in progress: {other.spec['asked']['BulkOperationArn']}")
    check_quota(others, "bulk operations")


async def _find(cluster: Cluster, arn: str) -> Job:
    if (parts := _ARN.fullmatch(arn)) is None:
        raise validation(f"Invalid BulkOperationArn: {arn}")
    job = await cluster.jobs.get(BULK_PUT, parts[1])
    if job is None or job.spec["asked"]["BulkOperationArn"] != arn:
        raise resource_not_found(f"Requested resource not found: Bulk operation: {arn} not found")
    return job


def _description(job: Job) -> Json:
    progress, description = job.progress, job.spec["asked"]
    return {
        **description,
        "InputS3Configuration": {"InputCompressionType": "NONE", **description["InputS3Configuration"]},
        "BulkOperationStatus": progress.get("status", "CANCELLING" if "is_cancelled" in job.spec else "IN_PROGRESS"),
        "BulkOperationUsage": [_usage(description["TableDetails"][0]["TableName"], progress)],
        **{member: progress.get(name, 0) for member, name in _COUNTS.items()},
        **({"TotalInputBytes": progress["total_bytes"]} if "total_bytes" in progress else {}),
        **progress.get("outcome", {}),
    }


def _usage(table_name: str, progress: Json) -> Json:
    units = progress.get("units", {})
    usage: Json = {"TableName": table_name, "BulkPutBytes": sum(units.values()) * WRITE_UNIT_BYTES}
    for path, count in {"Table": 0, **units}.items():
        member, _, index = path.partition("/")
        used = {"BulkPutBytes": count * WRITE_UNIT_BYTES}
        usage.setdefault(member, {}).update({index: used} if index else used)
    if vector_bytes := progress.get("vector_bytes"):
        usage["VectorIndexes"] = {name: {"BulkPutVectorBytes": size} for name, size in vector_bytes.items()}
    return usage


HANDLERS: Final[dict[str, Handler]] = {
    "StartBulkPutItems": start_bulk_put_items,
    "DescribeBulkOperation": describe_bulk_operation,
    "ListBulkOperations": list_bulk_operations,
    "CancelBulkOperation": cancel_bulk_operation,
}
