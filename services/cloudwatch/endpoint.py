"""Parses, authorizes and dispatches the CloudWatch requests on the router's HTTP endpoint."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from access.callers import Caller, Need
from dynamo.arns import own_account
from dynamo.errors import DynamoError
from dynamo.requests.model import service_input_shape
from router.http import cloudwatch
from router.http.exchange import Exchange
from runtime.json_type import Json
from runtime.tasks import TaskOwner
from services.cloudwatch import metric_data_api, metrics_api, rules_api
from services.cloudwatch.errors import missing_parameter
from services.jobs.cluster import Cluster
from services.jobs.json_endpoint import JsonEndpoint, JsonService, check_constraints, read_body

HANDLERS: Final[dict[str, Callable[[Cluster, Caller, str, Json], Awaitable[Json]]]] = {
    "ListMetrics": metrics_api.list_metrics,
    "GetMetricStatistics": metrics_api.get_metric_statistics,
    "GetMetricData": metric_data_api.get_metric_data,
    "DescribeInsightRules": rules_api.describe_insight_rules,
    "GetInsightRuleReport": rules_api.get_insight_rule_report,
}
# Enough for the 500 queries of GetMetricData with the longest names.
BODY_BYTES_MAX: Final = 512 * 1024
CALLS_MAX: Final = 64
# Further requests wait, because each one can hold a long history in memory and occupy a thread for seconds.
RUNNING_MAX: Final = 2


class CloudWatchEndpoint(JsonEndpoint):
    """The CloudWatch endpoint, which speaks JSON 1.0 and CBOR instead of JSON 1.1."""

    def __init__(self, cluster: Cluster, tasks: TaskOwner) -> None:
        service = JsonService(
            name="CloudWatch",
            target_prefix=cloudwatch.TARGET_PREFIX,
            internal_error_code="InternalServiceFault",
            run=partial(_run, cluster, asyncio.Semaphore(RUNNING_MAX)),
            body_bytes_max=BODY_BYTES_MAX,
            calls_max=CALLS_MAX,
        )
        super().__init__(service, tasks, cluster.barrier)
        self._offload = cluster.offload

    def operation_of(self, path: bytes, target: bytes) -> bytes | None:
        return cloudwatch.operation_of(path, target)

    async def serve(self, exchange: Exchange, operation: str) -> None:
        if operation not in HANDLERS:
            raise cloudwatch.unsupported(operation)
        is_cbor = cloudwatch.is_cbor(exchange)
        body = await self._offload(cloudwatch.json_of_cbor, exchange.body) if is_cbor else exchange.body
        response = await self.service.run(exchange.caller, exchange.region, operation, body)
        cloudwatch.respond(exchange, 200, await self._offload(partial(cloudwatch.encode, response, as_cbor=is_cbor)))

    def fail(self, exchange: Exchange, error: DynamoError) -> None:
        cloudwatch.fail(exchange, error)


def parse_request(operation: str, body: bytes) -> Json:
    """Parse a request and validate it against the service model, which is loaded on first use. Raises DynamoError."""
    shape = service_input_shape("cloudwatch", operation)
    request = read_body(shape, body)
    for member in shape.members:
        if member.required and member.name not in request:
            raise missing_parameter(member.name)
    check_constraints(shape, request)
    return request


async def _run(
    cluster: Cluster, slots: asyncio.Semaphore, caller: Caller, region: str, operation: str, body: bytes
) -> Json:
    request = await cluster.offload(parse_request, operation, body)
    resource = "*"
    if "RuleName" in request:
        resource = f"arn:aws:cloudwatch:{region}:{own_account()}:insight-rule/{request['RuleName']}"
    cluster.authorizer.require(caller, [Need(f"cloudwatch:{operation}", resource)], region)
    await cluster.confirm()
    async with slots:
        return await HANDLERS[operation](cluster, caller, region, request)
