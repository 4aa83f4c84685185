"""The operations ImportTable, DescribeImport and ListImports.

Invariant: an import's description is built from its job alone: from the request in `spec["asked"]`, the counts in
`progress`, and `progress["outcome"]`.
"""

from typing import Final

import orjson

from access.callers import Need
from dynamo.arns import table_arn
from dynamo.errors import DynamoError, limit_exceeded, validation
from router.access.rules_buckets import owner_keys
from router.operations.call import Call, owner_of
from router.operations.tables import split_table_name
from runtime.json_type import Json
from services.backups.target_table import create_loading_table
from services.jobs.buckets import check_bucket
from services.jobs.cluster import Cluster, Handler
from services.jobs.listing import TokenClaim, job_id_in, jobs_in, page_of
from services.jobs.table import Job, begun_jobs
from services.jobs.table_requests import picked
from topology.base.job_kinds import IMPORT

RUNNING_MAX: Final = 50
# The request is stored in the job's item, which limits its size.
REQUEST_BYTES_MAX: Final = 128 * 1024
_COUNTS: Final = {
    "ProcessedSizeBytes": "read_bytes",
    "ProcessedItemCount": "processed",
    "ImportedItemCount": "items",
    "ErrorCount": "errors",
}
_SUMMARY: Final = ("ImportArn", "ImportStatus", "TableArn", "S3BucketSource", "InputFormat", "StartTime", "EndTime")


async def import_table(cluster: Cluster, call: Call, request: Json) -> Json:
    check_request(cluster, request, request["S3BucketSource"])
    _check_csv(request)
    claim = TokenClaim.of(request, call.region, cluster.clock.wall_ms(), "ImportConflictException", owner_of(call))
    others = await _imports(cluster)
    if (job := claim.existing_job(others)) is None:
        check_quota(others, "imports")
        job = await _begin(cluster, call, request, claim)
    return {"ImportTableDescription": _description(job)}


async def describe_import(cluster: Cluster, _call: Call, request: Json) -> Json:
    arn = request["ImportArn"]
    import_id = job_id_in(arn)
    job = begun_jobs(cluster.copy, IMPORT).get(import_id)
    job = await cluster.jobs.get(IMPORT, import_id) or job
    if job is None or job.spec["asked"]["ImportArn"] != arn:
        raise DynamoError("ImportNotFoundException", f"Import not found: Import with arn: {arn} doesn't exist")
    return {"ImportTableDescription": _description(job)}


async def list_imports(cluster: Cluster, call: Call, request: Json) -> Json:
    region, name = split_table_name(request.get("TableArn", ""), call.region)
    jobs = jobs_in(await _imports(cluster), region, table_arn(region, name) if name else None)
    page, more = page_of(jobs, request.get("PageSize"), request.get("NextToken"))
    summaries = [picked(one, *_SUMMARY) for one in map(_description, page)]
    return {"ImportSummaryList": summaries, **more}


def check_request(cluster: Cluster, request: Json, *buckets: Json) -> None:
    """Run the validation that imports and bulk puts share. `buckets` are the request members that name a bucket."""
    if not (cluster.settings.s3.endpoint or cluster.settings.s3.buckets_folder):
        # The default directory of the buckets is on the archive's volume.
        cluster.require_archive()
    for bucket in buckets:
        check_bucket(bucket, is_directory=not cluster.settings.s3.endpoint)
    sizes = {name: len(orjson.dumps(member)) for name, member in request.items()}
    if sum(sizes.values()) > REQUEST_BYTES_MAX:
        largest = max(sizes, key=sizes.__getitem__)
        raise validation(f"{largest} is too long: Trizone accepts requests of at most {REQUEST_BYTES_MAX} bytes")


def check_quota(others: list[Job], what: str) -> None:
    """Raise LimitExceededException if too many of the other jobs are still in progress."""
    if sum("outcome" not in job.progress for job in others) >= RUNNING_MAX:
        raise limit_exceeded(f"At most {RUNNING_MAX} {what} can be in progress at once")


async def _imports(cluster: Cluster) -> list[Job]:
    return list(
        (begun_jobs(cluster.copy, IMPORT) | {job.id: job for job in await cluster.jobs.all_of(IMPORT)}).values()
    )


def _check_csv(request: Json) -> None:
    csv = request.get("InputFormatOptions", {}).get("Csv", {})
    if csv and request["InputFormat"] != "CSV":
        raise validation("InputFormatOptions.Csv can only be specified when InputFormat is CSV")
    if names := csv.get("HeaderList"):
        if len(set(names) - {None}) < len(names):
            raise validation("HeaderList must have a different name for each column")
        for key in request["TableCreationParameters"]["KeySchema"]:
            if key and key["AttributeName"] not in names:
                raise validation(f"HeaderList is missing the key attribute {key['AttributeName']}")


async def _begin(cluster: Cluster, call: Call, request: Json, claim: TokenClaim) -> Job:
    parameters, import_id, uuid = request["TableCreationParameters"], cluster.new_id(), cluster.services.new_uuid()
    arn = table_arn(call.region, parameters["TableName"])
    names = {"ImportArn": f"{arn}/import/{import_id}", "TableArn": arn, "TableId": uuid}
    description = {**request, **names, "StartTime": claim.now_ms / 1000}
    job = Job(IMPORT, import_id, {"table_arn": arn, "asked": description, **claim.spec_members})
    errors = f"arn:aws:s3:::{request['S3BucketSource']['S3Bucket']}/AWSDynamoDB/Import/{import_id}/*"
    if not cluster.authorizer.allows(
        call.caller, Need("s3:PutObject", errors, owner_keys(request["S3BucketSource"])), call.region
    ):
        job.spec["is_bucket_read_only"] = True
    try:
        await create_loading_table(cluster, call, parameters, job, uuid)
    except DynamoError as error:
        # A concurrent retry of this request may have created the table first.
        if error.code == "ResourceInUseException":
            await cluster.confirm()
            if existing_job := claim.existing_job(await _imports(cluster)):
                return existing_job
        raise
    return job


def _description(job: Job) -> Json:
    counts = {member: job.progress.get(name, 0) for member, name in _COUNTS.items()}
    state = {"ImportStatus": job.progress.get("status", "IN_PROGRESS"), **job.progress.get("outcome", {})}
    return {"InputCompressionType": "NONE", **job.spec["asked"], **counts, **state}


HANDLERS: Final[dict[str, Handler]] = {
    "ImportTable": import_table,
    "DescribeImport": describe_import,
    "ListImports": list_imports,
}
