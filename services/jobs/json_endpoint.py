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
from dynamo.errors import DynamoError, serialization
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


def parse_body(shape: Shape, body: bytes) -> Json:
    """A request that satisfies its shape, with its blobs as bytes. Raises DynamoError."""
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
    if found := violations(shape, request):
        raise violation_error(found)
    return request


def _encoded(value: bytes | datetime) -> str | float:
    return value.timestamp() if isinstance(value, datetime) else b64encode(value).decode()


class JsonEndpoint:
    def __init__(self, service: JsonService, tasks: TaskOwner) -> None:
        self._service = service
        self._tasks = tasks
        self._calls = 0

    def take(self, exchange: Exchange, method: bytes, path: bytes) -> bool:
        """Start to respond to a request; False if it is not for this service."""
        name = self._service.name
        if (method, path) != (b"POST", b"/") or not exchange.target.startswith(self._service.target_prefix):
            return False
        if len(exchange.body) > BODY_BYTES_MAX:
            _fail(exchange, 400, "ValidationException", f"A {name} request can have at most {BODY_BYTES_MAX} bytes")
        elif self._calls >= CALLS_MAX:
            _fail(exchange, 400, "ThrottlingException", "Rate exceeded")
        else:
            self._calls += 1
            self._tasks.start(f"{name.lower()}-call", self._respond(exchange))
        return True

    async def _respond(self, exchange: Exchange) -> None:
        service = self._service
        operation = exchange.target.removeprefix(service.target_prefix).decode("latin-1")[:_NAME_CHARACTERS_MAX]
        try:
            response = await service.run(exchange.caller, exchange.region, operation, exchange.body)
            body = orjson.dumps(response, default=_encoded, option=orjson.OPT_PASSTHROUGH_DATETIME)
            exchange.respond(200, body, content_type=JSON_1_1_TYPE)
        except DynamoError as error:
            _fail(exchange, 500 if error.status >= 500 else 400, error.code, error.message)
        except Exception as error:
            log.error("operation_failed", target=operation, exc_info=error)
            _fail(exchange, 500, service.internal_error_code, "Internal server error")
        finally:
            self._calls -= 1


def _fail(exchange: Exchange, status: int, code: str, message: str) -> None:
    exchange.respond(status, orjson.dumps({"__type": code, "message": message}), content_type=JSON_1_1_TYPE)
