"""The permissions that requests about event source mappings need.

The worker reads a mapping's stream with the cluster's own permissions. A caller that creates or changes a mapping must
therefore be allowed to read that stream.
"""

from collections.abc import Iterator
from typing import Final

from access.callers import UNRESTRICTED, Caller, Need
from dynamo.arns import canonical_arn, own_account
from dynamo.errors import DynamoError
from router.access.needs import request_tag_keys, resource_tag_keys, tag_name_keys
from runtime.json_type import Json
from services.jobs.cluster import Cluster
from services.triggers import specs
from services.triggers.names import name_in

# The status of triggers quotes what functions print, which may be items of any table.
STATUS: Final = "trizone:DescribeTriggers"
_STREAM_READS: Final = ("dynamodb:DescribeStream", "dynamodb:GetShardIterator", "dynamodb:GetRecords")
_CREATE: Final = "CreateEventSourceMapping"
_UPDATE: Final = "UpdateEventSourceMapping"


async def authorize(cluster: Cluster, caller: Caller, region: str, operation: str, request: Json) -> None:
    """Authorize a Lambda operation or STATUS. Raises AccessDeniedException with HTTP status 403, as Lambda does."""
    if caller is UNRESTRICTED:
        return
    if operation in (_CREATE, _UPDATE):
        await cluster.confirm()
    job = None
    if job_id := specs.mapping_id_in(request):
        job = await cluster.jobs.get(specs.MAPPING, job_id)
    stored = job.spec if job is not None and specs.region_of(job.spec) == region else {}
    needs = list(needs_of(operation, region, request, stored))
    try:
        cluster.authorizer.require(caller, needs, region)
    except DynamoError as error:
        raise DynamoError(error.code, error.message, status=403) from None


def needs_of(operation: str, region: str, request: Json, stored: Json) -> Iterator[Need]:
    """Yield the permissions that a request needs. `stored` is the spec of the mapping that it names, or empty."""
    if operation == STATUS:
        yield Need(STATUS, "*")
        return
    job_id = specs.mapping_id_in(request)
    resource = specs.mapping_arn(region, job_id) if job_id else "*"
    keys = {
        **tag_name_keys(request.get("TagKeys", ())),
        **request_tag_keys((name, value or "") for name, value in request.get("Tags", {}).items()),
        **resource_tag_keys((name, value or "") for name, value in stored.get("Tags", {}).items()),
    }
    functions = [stored["FunctionArn"]] if stored else []
    if operation in (_CREATE, _UPDATE) and "FunctionName" in request:
        functions.append(specs.function_arn(request["FunctionName"], region))
    # A function ARN refers to this cluster's function of that name, regardless of its account, version or alias.
    for name in dict.fromkeys(name for one in functions for name in (specs.qualified_name(one), name_in(one))):
        arn = f"arn:aws:lambda:{region}:{own_account()}:function:{name}"
        yield Need(f"lambda:{operation}", resource, keys | {"lambda:functionarn": (arn,)})
    if not functions:
        yield Need(f"lambda:{operation}", resource, keys)
    if operation == _CREATE and request.get("Tags"):
        yield Need("lambda:TagResource", specs.mapping_arn(region, "*"), keys)
    if operation in (_CREATE, _UPDATE) and (stream := (stored or request).get("EventSourceArn")):
        yield from (Need(action, canonical_arn(stream)) for action in _STREAM_READS)
