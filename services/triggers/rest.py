"""Serves Lambda's REST API on the router's HTTP endpoint, by mapping methods and paths to operations.

Invariant: every accepted request gets a response, and errors use Lambda's format.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final
from urllib.parse import parse_qs, unquote

import orjson

from dynamo.errors import DynamoError, serialization
from dynamo.requests.model import service_input_shape
from dynamo.requests.reading import read
from router.http.exchange import Exchange
from router.http.responses import REST_TYPE, error_status
from runtime.json_type import Json
from runtime.tasks import TaskOwner
from services.jobs.cluster import Cluster
from services.jobs.json_endpoint import CallRunner, check_constraints
from services.triggers import permissions
from services.triggers.mappings import Mappings
from services.triggers.specs import MAPPINGS_PATH, STATUS_PATH

BODY_BYTES_MAX: Final = 512 * 1024
CALLS_MAX: Final = 64
_PATH: Final = re.compile(
    rf"{MAPPINGS_PATH}/?|{MAPPINGS_PATH}/(?P<UUID>[^/]+)|/2017-03-31/tags/(?P<Resource>[^/]+)|{STATUS_PATH}"
)
# Every other path of Lambda's API starts with a date.
_OTHER_PATH: Final = re.compile(r"/20\d\d-\d\d-\d\d/")
# Maps the HTTP method and path parameter to the operation's name, its success status, and its handler.
_ROUTES: Final[dict[tuple[bytes, str | None], tuple[str, int, Callable[[Mappings, str, Json], Awaitable[Json]]]]] = {
    (b"POST", None): ("CreateEventSourceMapping", 202, Mappings.create),
    (b"GET", None): ("ListEventSourceMappings", 200, Mappings.page),
    (b"GET", "UUID"): ("GetEventSourceMapping", 200, Mappings.get),
    (b"PUT", "UUID"): ("UpdateEventSourceMapping", 202, Mappings.update),
    (b"DELETE", "UUID"): ("DeleteEventSourceMapping", 202, Mappings.delete),
    (b"GET", "Resource"): ("ListTags", 200, Mappings.tags),
    (b"POST", "Resource"): ("TagResource", 204, Mappings.change_tags),
    (b"DELETE", "Resource"): ("UntagResource", 204, Mappings.change_tags),
}


class RestApi:
    def __init__(self, cluster: Cluster, mappings: Mappings, tasks: TaskOwner) -> None:
        self._cluster = cluster
        self._mappings = mappings
        self._calls = CallRunner("Lambda", "ServiceException", _fail, tasks, cluster.barrier)

    def take(self, exchange: Exchange, method: bytes, target: bytes) -> bool:
        """Start handling a request. Returns False if the request is not for this API."""
        path, _, query = target.decode("latin-1").partition("?")
        found = _PATH.fullmatch(path)
        if found is None and _OTHER_PATH.match(path) and method != b"HEAD":
            text = "This Lambda operation is not supported by Trizone: only event source mappings and their tags are"
            _fail(exchange, DynamoError("UnknownOperationException", text, status=404))
            return True
        if found is None or (method, found.lastgroup) not in _ROUTES or (path == STATUS_PATH and method != b"GET"):
            return False
        if len(exchange.body) > BODY_BYTES_MAX:
            text = f"Request must be smaller than {BODY_BYTES_MAX} bytes"
            _fail(exchange, DynamoError("RequestTooLargeException", text, status=413))
        elif self._calls.in_flight >= CALLS_MAX:
            _fail(exchange, DynamoError("TooManyRequestsException", "Rate exceeded", status=429))
        else:
            name = _ROUTES[method, found.lastgroup][0]
            self._calls.start(exchange, name, partial(self._serve, exchange, method, found, query))
        return True

    async def _serve(self, exchange: Exchange, method: bytes, path: re.Match[str], query: str) -> None:
        name, status, run = _ROUTES[method, path.lastgroup]
        if path[0] == STATUS_PATH:
            await permissions.authorize(self._cluster, exchange.caller, exchange.region, permissions.STATUS, {})
            response = await self._mappings.status()
        else:
            # Use a thread, because the first call loads the service model from disk.
            request = await asyncio.to_thread(_request, name, path, query, exchange.body)
            await permissions.authorize(self._cluster, exchange.caller, exchange.region, name, request)
            response = await run(self._mappings, exchange.region, request)
        _respond(exchange, status, b"" if status == 204 else orjson.dumps(response))


def _request(operation: str, path: re.Match[str], query: str, body: bytes) -> Json:
    """Combine body, query and path into one request, and validate it against the service model. Raises DynamoError."""
    try:
        given = {**orjson.loads(body or b"{}")}
        for name, values in parse_qs(query).items():
            if name == "tagKeys":
                given["TagKeys"] = values
            else:
                given[name] = int(values[0]) if name == "MaxItems" else values[0]
    except (ValueError, TypeError) as error:
        raise serialization("The body must be a JSON object, and MaxItems a number") from error
    if path.lastgroup:
        given[path.lastgroup] = unquote(path[path.lastgroup])
    shape = service_input_shape("lambda", operation)
    request: Json = read(shape, given)
    check_constraints(shape, request)
    return request


def _fail(exchange: Exchange, error: DynamoError) -> None:
    is_ours = error.status >= 500
    code = "ServiceException" if is_ours else error.code
    # The service model capitalizes this member only for some errors.
    member = (
        "Message" if code in ("ServiceException", "ResourceNotFoundException", "ResourceInUseException") else "message"
    )
    body = orjson.dumps({"Type": "Service" if is_ours else "User", member: error.message})
    _respond(exchange, 500 if is_ours else error_status(error), body, b"x-amzn-ErrorType: %b\r\n" % code.encode())


def _respond(exchange: Exchange, status: int, body: bytes, headers: bytes = b"") -> None:
    """Send a response without CORS headers, so that pages of other sites cannot read what functions print."""
    server = exchange.connection.server
    exchange.encoded = server.responses.any(
        status, body, keep_alive=exchange.keep_alive, content_type=REST_TYPE, headers=headers
    )
    server.send(exchange)
