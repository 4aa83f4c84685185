"""Sends the requests of all botocore DynamoDB clients in this process to the cluster while a test runs.

Environment variables do not reach a client that already exists, so two private methods of botocore are replaced: the
one that chooses a request's URL, and the one that sends it. Everything between them is still the client's own, such as
its event handlers, retries and timeouts. Other services are not affected.
"""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable
from typing import Any, Final
from weakref import WeakKeyDictionary

import pytest
from botocore.client import BaseClient  # type: ignore[import-untyped]
from botocore.credentials import Credentials  # type: ignore[import-untyped]
from botocore.endpoint import Endpoint  # type: ignore[import-untyped]
from botocore.httpsession import URLLib3Session  # type: ignore[import-untyped]

from trizone_server.testing.addresses import Addresses

SERVICES: Final = ("dynamodb", "dynamodbstreams")
# The key in a redirected request's context that holds the name of its operation.
_OPERATION: Final = "trizone_operation"

# Takes a request's region, operation and body, and a function that sends it. Returns the response.
Sender = Callable[[str, str, bytes, Callable[[], Any]], Any]


class Redirect:
    """In force from its creation until it is closed."""

    def __init__(self, addresses: Addresses, sender: Sender) -> None:
        self._addresses = addresses
        variables = addresses.variables
        self._credentials = Credentials(variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])
        self._lock = threading.Lock()
        # A client's own connections may use a proxy, and do not trust the cluster's certificate.
        self._connections: WeakKeyDictionary[Any, Any] = WeakKeyDictionary()
        resolve, send = BaseClient._resolve_endpoint_ruleset, Endpoint._send

        def resolve_endpoint(
            client: Any, operation_model: Any, params: Any, request_context: Any, *more: Any, **named: Any
        ) -> Any:
            if client.meta.service_model.service_name not in SERVICES:
                return resolve(client, operation_model, params, request_context, *more, **named)
            request_context[_OPERATION] = operation_model.name
            # The client's own credentials may be missing, or would be refreshed by a call to AWS.
            request_context.setdefault("signing", {})["request_credentials"] = self._credentials
            endpoints, own = addresses.endpoints_of(client.meta.region_name), client.meta.endpoint_url
            return own if own in endpoints else endpoints[0], {}, {}

        def send_request(endpoint: Any, request: Any) -> Any:
            context = request.context or {}
            if _OPERATION not in context:
                return send(endpoint, request)
            connections = self._connections_of(endpoint, context["client_config"])
            return sender(
                context["client_region"], context[_OPERATION], request.body, lambda: connections.send(request)
            )

        self._patches = pytest.MonkeyPatch()
        self._patches.setattr(Endpoint, "_send", send_request)
        self._patches.setattr(BaseClient, "_resolve_endpoint_ruleset", resolve_endpoint)

    def _connections_of(self, endpoint: Any, config: Any) -> Any:
        with self._lock:
            if endpoint not in self._connections:
                self._connections[endpoint] = URLLib3Session(
                    verify=self._addresses.variables.get("AWS_CA_BUNDLE", True),
                    timeout=(config.connect_timeout, config.read_timeout),
                    max_pool_connections=config.max_pool_connections,
                    # botocore sends headers and body separately, so Nagle's algorithm would add 40 ms to each request.
                    socket_options=[(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)],
                )
            return self._connections[endpoint]

    def close(self) -> None:
        """Give botocore its methods back."""
        self._patches.undo()
        with self._lock:
            for connections in list(self._connections.values()):
                connections.close()
