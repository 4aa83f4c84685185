"""Validates, stores and describes the configuration of an event source mapping. Pure.

Invariant: anything that Lambda accepts for a DynamoDB stream is either accepted and described, or rejected with a
message that names Trizone.
"""

import re
from typing import Final

from dynamo.arns import own_account
from dynamo.errors import DynamoError
from dynamo.filters import compile_pattern
from runtime.json_type import Json
from services.jobs.table import LEASE_S, Job
from services.triggers.names import name_in

# The job kinds of triggers.
MAPPING: Final = "mapping"
KINESIS: Final = "kinesis"
MAPPINGS_PATH: Final = "/2015-03-31/event-source-mappings"
STATUS_PATH: Final = "/triggers"
FILTERS_MAX: Final = 5
TAGS_MAX: Final = 50
DEFAULTS: Final[Json] = {
    "BatchSize": 100,
    "MaximumBatchingWindowInSeconds": 0,
    "ParallelizationFactor": 1,
    "MaximumRecordAgeInSeconds": -1,
    "MaximumRetryAttempts": -1,
    "BisectBatchOnFunctionError": False,
    "FunctionResponseTypes": [],
    "TumblingWindowInSeconds": 0,
    "DestinationConfig": {"OnFailure": {}},
}
# The initial value of the status that a worker saves with a trigger's checkpoints.
FIRST_STATUS: Final[Json] = {
    "result": "No records processed",
    **dict.fromkeys(("delivered", "filtered", "discarded", "calls", "errors", "lag_ms"), 0),
    **dict.fromkeys(("last_error_at_ms", "last_output_at_ms"), 0),
    **dict.fromkeys(("last_error", "last_output"), ""),
}
_STORED: Final = {*DEFAULTS, "EventSourceArn", "StartingPosition", "FilterCriteria", "MetricsConfig", "Tags"}
_FUNCTION: Final = re.compile(
    r"(?:arn:[^:]*:lambda:)?(?:(?P<region>[a-z]+(?:-[a-z]+)+-\d):)?(?:(?P<account>\d{12}):)?(?:function:)?(?P<name>.+)"
)
_STREAM: Final = re.compile(r"arn:[^:]+:dynamodb:[^:]+:(?P<account>\d+):table/[^/]+/stream/.+")
_OTHER_SOURCE: Final = re.compile(r"arn:[^:]+:(kinesis|sqs|kafka|mq|rds):.*")
_DESTINATION: Final = re.compile(r"arn:[^:]+:(sqs|sns|s3):[^:]*:[^:]*:[^:]+")


def invalid(message: str) -> DynamoError:
    return DynamoError("InvalidParameterValueException", message)


def function_arn(given: str, region: str) -> str:
    """Return the full ARN for a FunctionName. Raises InvalidParameterValueException."""
    parts = _FUNCTION.fullmatch(given)
    if parts is None or parts["region"] not in (None, region):
        raise invalid(f"The function must be in region {region}")
    return f"arn:aws:lambda:{region}:{parts['account'] or own_account()}:function:{parts['name']}"


def qualified_name(function_arn: str) -> str:
    """Return the function's name with its version or alias. This identifies a function; the account is ignored."""
    return function_arn.split(":", 6)[6]


def mapping_arn(region: str, job_id: str) -> str:
    return f"arn:aws:lambda:{region}:{own_account()}:event-source-mapping:{job_id}"


def mapping_id_in(request: Json) -> str:
    """Return the UUID of the mapping that a request names, or "" if it names none."""
    return str(request.get("UUID") or request.get("Resource", "").rpartition(":event-source-mapping:")[2])


def region_of(spec: Json) -> str:
    return str(spec["EventSourceArn"].split(":")[3])


def patterns_of(spec: Json) -> list[str]:
    return [one.get("Pattern", "") for one in spec.get("FilterCriteria", {}).get("Filters", ())]


def destination_of(spec: Json) -> str:
    return str(spec["DestinationConfig"].get("OnFailure", {}).get("Destination", ""))


def revised(before: Json, request: Json, region: str, now_ms: int) -> Json:
    """Apply a create or update request to a spec, and validate the result. Raises InvalidParameterValueException."""
    spec = before | {name: one for name, one in request.items() if name in _STORED}
    spec["LastModified"] = now_ms / 1000
    _check_source(spec.get("EventSourceArn", ""), request)
    if request.get("KMSKeyArn"):
        raise invalid("KMSKeyArn is not supported by this version of Trizone: it cannot encrypt filter criteria.")
    for name in sorted(request.keys() - _STORED - {"UUID", "FunctionName", "Enabled"}):
        # Infrastructure tools send empty values for parameters that they do not use.
        if not _is_empty(request[name]):
            raise invalid(f"Unsupported {name} parameter for given event source mapping type.")
    if "FunctionName" in request:
        spec["FunctionArn"] = function_arn(request["FunctionName"], region)
    _check(spec)
    if not patterns_of(spec):
        spec.pop("FilterCriteria", None)
    spec["DestinationConfig"] = {"OnFailure": {"Destination": destination_of(spec)} if destination_of(spec) else {}}
    return spec


def _is_empty(value: object) -> bool:
    return all(map(_is_empty, value.values())) if isinstance(value, dict) else not value


def _check_source(arn: str, request: Json) -> None:
    if _OTHER_SOURCE.fullmatch(arn) or not _is_empty(request.get("SelfManagedEventSource")):
        raise invalid("This event source is not supported by Trizone: only DynamoDB streams are.")
    stream = _STREAM.fullmatch(arn)
    if stream is None:
        raise invalid("Unrecognized event source, must be a DynamoDB stream.")
    if stream["account"] != own_account():
        raise invalid(f"Streams of other accounts are not supported by Trizone: its only account is {own_account()}.")


def _check(spec: Json) -> None:
    if "StartingPosition" not in spec:
        raise invalid(
            "1 validation error detected: Value null at 'startingPosition' failed to satisfy constraint: "
            "Member must not be null."
        )
    if spec["StartingPosition"] == "AT_TIMESTAMP":
        raise invalid(f"Unsupported starting position for arn type: {spec['EventSourceArn']}")
    if 0 <= spec["MaximumRecordAgeInSeconds"] < 60:
        raise invalid("MaximumRecordAgeInSeconds must be -1, or from 60 to 604800.")
    if spec.get("TumblingWindowInSeconds") and spec["ParallelizationFactor"] > 1:
        raise invalid("ParallelizationFactor must be 1 when TumblingWindowInSeconds is set.")
    if set(spec.get("MetricsConfig", {}).get("Metrics", ())) - {"EventCount"}:
        raise invalid("Unsupported MetricsConfig parameter for given event source mapping type: use EventCount.")
    if not _is_empty(spec["DestinationConfig"].get("OnSuccess")):
        raise invalid("Unsupported DestinationConfig parameter for given event source mapping type.")
    if destination_of(spec) and not _DESTINATION.fullmatch(destination_of(spec)):
        raise invalid("The failure destination must be the ARN of a queue, a topic or a bucket.")
    tags = spec.get("Tags", {})
    if len(tags) > TAGS_MAX or any(len(key) > 128 or len(value or "") > 256 for key, value in tags.items()):
        raise invalid(f"At most {TAGS_MAX} tags are allowed, with keys of 128 and values of 256 characters.")
    if len(patterns_of(spec)) > FILTERS_MAX:
        raise invalid(f"At most {FILTERS_MAX} filters are allowed: Lambda's default quota, which Trizone cannot raise.")
    for pattern in patterns_of(spec):
        try:
            compile_pattern(pattern)
        except ValueError as error:
            raise invalid(f"Invalid filter pattern definition: {error}") from error


def state_of(job: Job) -> str:
    """Return the mapping's State. It is transitional until a worker has applied the last change."""
    if not job.is_active:
        return "Disabling" if job.owner else "Disabled"
    if job.started_revision == job.revision:
        return "Enabled"
    return "Creating" if job.revision == 1 else "Updating" if job.owner else "Enabling"


def configuration(job: Job) -> Json:
    return {name: value for name, value in job.spec.items() if name != "Tags"} | {
        "UUID": job.id,
        "EventSourceMappingArn": mapping_arn(region_of(job.spec), job.id),
        "TumblingWindowInSeconds": job.spec.get("TumblingWindowInSeconds", 0),
        "State": state_of(job),
        "StateTransitionReason": "User action",
        "LastProcessingResult": job.progress.get("status", FIRST_STATUS)["result"],
    }


def status_row(job: Job, now_ms: int) -> Json:
    """Describe a mapping or Kinesis destination for `trizone trigger` and the console. Lag is None without a worker."""
    spec = job.spec
    status = FIRST_STATUS | job.progress.get("status", {})
    worker = job.owner if now_ms - job.renewed_at_ms < LEASE_S * 1000 else ""
    # Hide the output of a failed call, such as its traceback, once the function works again.
    output = (
        "" if status["errors"] and status["last_output_at_ms"] <= status["last_error_at_ms"] else status["last_output"]
    )
    return {
        "id": job.id,
        "kind": job.kind,
        "region": region_of(spec),
        "table": spec["EventSourceArn"].split("/")[1],
        "function": name_in(spec["FunctionArn"]) if job.kind == MAPPING else f"kinesis:{name_in(spec['StreamArn'])}",
        "state": state_of(job),
        "worker": worker,
        # A failure of the worker itself, not of the function.
        "problem": job.progress.get("problem", ""),
        **status,
        "lag_ms": status["lag_ms"] if worker else None,
        "last_error_age_ms": max(0, now_ms - status["last_error_at_ms"]) if status["errors"] else None,
        "last_message": output or "OK" if status["result"] == "OK" else status["result"],
        "settings": spec,
    }
