"""Serves another AWS service's JSON 1.1 protocol on the router's HTTP endpoint.

Invariants: every request that is accepted gets a response. Bodies may contain secrets, so they are never logged.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Final

import orjson

from access.callers import Caller
from dynamo.errors import DynamoError, serialization, validation
from dynamo.requests.constraints import violation_error, violations
from dynamo.requests.model import Shape
from dynamo.requests.reading import read
from router.http.answers import JSON_1_1_TYPE
from router.http.exchange import Exchange
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from services.jobs.client import Json

log = get_logger()

BODY_BYTES_MAX: Final = 256 * 1024
CALLS_MAX: Final = 256
_NAME_CHARACTERS_MAX: Final = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class JsonService:
    name: str
    # What precedes the operation's name in X-Amz-Target.
    target_prefix: bytes
    internal_error_code: str
    # Takes the caller, the region, the operation's name and the body. Returns the response, or raises DynamoError.
    run: Callable[[Caller, str, str, bytes], Awaitable[Json]]
    body_bytes_max: int = BODY_BYTES_MAX
    calls_max: int = CALLS_MAX


def parse_body(shape: Shape, body: bytes) -> Json:
    """A request that satisfies its shape, with its blobs as bytes. Raises DynamoError."""
    request = read_body(shape, body)
    check_constraints(shape, request)
    return request


def read_body(shape: Shape, body: bytes) -> Json:
    """A request whose members have the right types. Raises SerializationException."""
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
    """Raises ValidationException."""
    if found := violations(shape, request):
        raise violation_error(found)


def _encoded(value: bytes | datetime) -> str | float:
    return value.timestamp() if isinstance(value, datetime) else b64encode(value).decode()


class JsonEndpoint:
    """A service with another protocol overrides `operation_of`, `serve` and `fail`."""

    def __init__(self, service: JsonService, tasks: TaskOwner) -> None:
        self.service = service
        self._tasks = tasks
        self._calls = 0

    def take(self, exchange: Exchange, method: bytes, path: bytes) -> bool:
        """Start to respond to a request; False if it is not for this service."""
        service = self.service
        if method != b"POST" or (operation := self.operation_of(path, exchange.target)) is None:
            return False
        if len(exchange.body) > service.body_bytes_max:
            self.fail(exchange, validation(f"A {service.name} request can have at most {service.body_bytes_max} bytes"))
        elif self._calls >= service.calls_max:
            self.fail(exchange, DynamoError("ThrottlingException", "Rate exceeded"))
        else:
            self._calls += 1
            name = operation.decode("latin-1")[:_NAME_CHARACTERS_MAX]
            self._tasks.start(f"{service.name.lower()}-call", self._respond(exchange, name))
        return True

    def operation_of(self, path: bytes, target: bytes) -> bytes | None:
        """None if the request is not for this service."""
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

    async def _respond(self, exchange: Exchange, operation: str) -> None:
        try:
            await self.serve(exchange, operation)
        except DynamoError as error:
            self.fail(exchange, error)
        except Exception as error:
            log.error("operation_failed", target=operation, exc_info=error)
            self.fail(exchange, DynamoError(self.service.internal_error_code, "Internal server error", status=500))
        finally:
            self._calls -= 1
