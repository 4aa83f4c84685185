"""Serves other AWS services, such as KMS, on the router's HTTP endpoint.

Invariants: every request that is accepted gets a response. Bodies may contain secrets, so they are never logged.
"""

import asyncio
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Container
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Final

import orjson

from access.callers import Caller
from dynamo.errors import DynamoError, serialization, validation
from dynamo.requests.constraints import violation_error, violations
from dynamo.requests.model import Service, Shape, service_input_shape
from dynamo.requests.reading import read
from router.http.exchange import Exchange
from router.http.responses import JSON_1_1_TYPE
from runtime.json_type import Json
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from services.jobs.barrier import ResetBarrier

log = get_logger()

BODY_BYTES_MAX: Final = 256 * 1024
CALLS_MAX: Final = 256
_NAME_CHARACTERS_MAX: Final = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class JsonService:
    name: str
    # The text that precedes the operation's name in X-Amz-Target.
    target_prefix: bytes
    internal_error_code: str
    # Takes the caller, the region, the operation's name and the body. Returns the response, or raises DynamoError.
    run: Callable[[Caller, str, str, bytes], Awaitable[Json]]
    body_bytes_max: int = BODY_BYTES_MAX
    calls_max: int = CALLS_MAX


async def parse_call(service: Service, title: str, supported: Container[str], operation: str, body: bytes) -> Json:
    """Parse a request. Raises DynamoError if the operation is unsupported or the request is invalid.

    Parsing runs in a thread, because the service model may first have to be read from disk.
    """
    if operation not in supported:
        message = f"The {title} operation {operation} is not supported by this version of Trizone"
        raise DynamoError("UnknownOperationException", message)
    return await asyncio.to_thread(parse_body, service, operation, body)


def parse_body(service: Service, operation: str, body: bytes) -> Json:
    """Return a request that satisfies the service model, with its blobs as bytes. Raises DynamoError."""
    shape = service_input_shape(service, operation)
    request = read_body(shape, body)
    check_constraints(shape, request)
    return request


def read_body(shape: Shape, body: bytes) -> Json:
    """Parse a JSON body, and check the types of its members. Raises SerializationException."""
    try:
        given = orjson.loads(body or b"{}")
    except ValueError:
        given = None
    if not isinstance(given, dict):
        raise serialization("The body must be a JSON object")
    request: Json = read(shape, given)
    for member in shape.members:
        if member.shape.kind == "Blob" and member.name in request:
            request[member.name] = b64decode(request[member.name])
    return request


def check_constraints(shape: Shape, request: Json) -> None:
    if found := violations(shape, request):
        raise violation_error(found)


def _encoded(value: bytes | datetime) -> str | float:
    return value.timestamp() if isinstance(value, datetime) else b64encode(value).decode()


@dataclass(slots=True)
class CallRunner:
    """Runs each call of a service as a task, counts the calls in flight, and responds with `fail` if one raises."""

    service_name: str
    internal_error_code: str
    fail: Callable[[Exchange, DynamoError], None]
    tasks: TaskOwner
    barrier: ResetBarrier
    in_flight: int = 0

    def start(self, exchange: Exchange, operation: str, serve: Callable[[], Awaitable[None]]) -> None:
        self.in_flight += 1
        self.tasks.start(f"{self.service_name.lower()}-call", self._run(exchange, operation, serve))

    async def _run(self, exchange: Exchange, operation: str, serve: Callable[[], Awaitable[None]]) -> None:
        try:
            await self.barrier.wait()
            await serve()
        except DynamoError as error:
            self.fail(exchange, error)
        except Exception as error:
            log.error("operation_failed", target=operation, exc_info=error)
            self.fail(exchange, DynamoError(self.internal_error_code, "Internal server error", status=500))
        finally:
            self.in_flight -= 1


class JsonEndpoint:
    """Serves one AWS JSON service. For another protocol, override `operation_of`, `serve` and `fail`."""

    def __init__(self, service: JsonService, tasks: TaskOwner, barrier: ResetBarrier) -> None:
        self.service = service
        self._calls = CallRunner(service.name, service.internal_error_code, self.fail, tasks, barrier)

    def take(self, exchange: Exchange, method: bytes, path: bytes) -> bool:
        """Start handling a request. Returns False if the request is not for this service."""
        service = self.service
        if method != b"POST" or (operation := self.operation_of(path, exchange.target)) is None:
            return False
        if len(exchange.body) > service.body_bytes_max:
            self.fail(exchange, validation(f"A {service.name} request can have at most {service.body_bytes_max} bytes"))
        elif self._calls.in_flight >= service.calls_max:
            self.fail(exchange, DynamoError("ThrottlingException", "Rate exceeded"))
        else:
            name = operation.decode("latin-1")[:_NAME_CHARACTERS_MAX]
            self._calls.start(exchange, name, partial(self.serve, exchange, name))
        return True

    def operation_of(self, path: bytes, target: bytes) -> bytes | None:
        """Return the name of the requested operation, or None if the request is not for this service."""
        prefix = self.service.target_prefix
        return target.removeprefix(prefix) if path == b"/" and target.startswith(prefix) else None

    async def serve(self, exchange: Exchange, operation: str) -> None:
        """Run an operation and send its response. Raises DynamoError."""
        response = await self.service.run(exchange.caller, exchange.region, operation, exchange.body)
        body = orjson.dumps(response, default=_encoded, option=orjson.OPT_PASSTHROUGH_DATETIME)
        exchange.respond(200, body, content_type=JSON_1_1_TYPE)

    def fail(self, exchange: Exchange, error: DynamoError) -> None:
        body = orjson.dumps({"__type": error.code, "message": error.message})
        exchange.respond(500 if error.status >= 500 else 400, body, content_type=JSON_1_1_TYPE)
