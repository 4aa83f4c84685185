"""Parses and dispatches the Application Auto Scaling requests on the router's HTTP endpoint."""

from functools import partial
from typing import Final

from access.callers import Caller
from dynamo.errors import DynamoError, validation
from runtime.json_type import Json
from services.auto_scaling import describe_api, policy_api, target_api
from services.auto_scaling.calls import Handler, ScalingCall
from services.auto_scaling.targets import NAMESPACE
from services.jobs.cluster import Cluster
from services.jobs.json_endpoint import JsonService, parse_call

HANDLERS: Final[dict[str, Handler]] = target_api.HANDLERS | policy_api.HANDLERS | describe_api.HANDLERS
_INTERNAL_ERROR: Final = "InternalServiceException"


def auto_scaling_service(cluster: Cluster) -> JsonService:
    return JsonService(
        name="ApplicationAutoScaling",
        target_prefix=b"AnyScaleFrontendService.",
        internal_error_code=_INTERNAL_ERROR,
        run=partial(_run, cluster),
    )


async def _run(cluster: Cluster, caller: Caller, region: str, operation: str, body: bytes) -> Json:
    request = await parse_call("application-autoscaling", "Application Auto Scaling", HANDLERS, operation, body)
    if request.get("ServiceNamespace", NAMESPACE) != NAMESPACE:
        raise validation(f"Trizone supports only the service namespace {NAMESPACE}, not {request['ServiceNamespace']}")
    try:
        await cluster.confirm()
        return await HANDLERS[operation](ScalingCall(cluster, caller, region, operation, request))
    except DynamoError as error:
        if error.status < 500:
            raise
        raise DynamoError(_INTERNAL_ERROR, error.message, status=500) from error
