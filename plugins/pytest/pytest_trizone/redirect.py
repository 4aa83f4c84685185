"""Sends the requests of all botocore and aiobotocore DynamoDB clients in this process to the cluster during a test.

Environment variables do not reach a client that already exists, so two private methods of each library are replaced:
the one that chooses a request's URL, and the one that sends it. Everything between them is still the client's own, such
as its event handlers, retries and timeouts. Other services are not redirected. PynamoDB 5 uses only the first
method, and gives its requests directly to the connections of its client.

Requests are signed as root, unless the cluster checks signatures and the client's credentials are meant for it.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import socket
import sys
import threading
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakValueDictionary

import pytest
from botocore import UNSIGNED  # type: ignore[import-untyped]
from botocore.awsrequest import AWSHTTPConnection, AWSHTTPSConnection  # type: ignore[import-untyped]
from botocore.client import BaseClient  # type: ignore[import-untyped]
from botocore.credentials import Credentials, RefreshableCredentials  # type: ignore[import-untyped]
from botocore.endpoint import Endpoint  # type: ignore[import-untyped]
from botocore.exceptions import HTTPClientError  # type: ignore[import-untyped]
from botocore.httpsession import URLLib3Session  # type: ignore[import-untyped]
from botocore.session import Session  # type: ignore[import-untyped]
from urllib3.exceptions import ConnectTimeoutError, NewConnectionError

from .addresses import NOWHERE, Addresses
from .callers import CALLER_HEADER, INVOCATION_ID, Callers
from .clients import installed, is_botocore_before
from .races.stepping import CURRENT, complete
from .races.tables import IS_INTERNAL
from .sockets import connect, is_guarded

SERVICES: Final = ("dynamodb", "dynamodbstreams")
# Beyond this number, the oldest pool is evicted. It closes its connections when its last request has ended.
POOLS_MAX: Final = 16
KEYS_CACHED_MAX: Final = 256


def _new_socket(connection: Any) -> socket.socket:
    try:
        return connect(connection.host, connection.port, connection.timeout)
    except TimeoutError as error:
        raise ConnectTimeoutError(connection, str(error)) from error
    except OSError as error:
        raise NewConnectionError(connection, str(error)) from error


# The classes of the connections to the cluster, by scheme. They bypass the tools that block or record the network.
_UNGUARDED: Final = {
    scheme: type(base.__name__, (base,), {"_new_conn": _new_socket})
    for scheme, base in (("http", AWSHTTPConnection), ("https", AWSHTTPSConnection))
}


def _send_unguarded(send: Callable[[Any, Any], Any], connections: Any, request: Any) -> Any:
    # Each pool serves one host and port.
    pool = connections._manager.connection_from_url(request.url)
    pool.ConnectionCls = _UNGUARDED[pool.scheme]
    try:
        return send(connections, request)
    except HTTPClientError as error:
        # Network errors have subclasses. The base class wraps a foreign exception, such as that of a mock.
        if type(error) is not HTTPClientError:
            raise
        hint = f"if the test mocks HTTP, exempt the cluster's host, as with pook.enable_network({pool.host!r})"
        hint += ". HTTPretty and Mocket need a cluster without trizone_secure" if pool.scheme == "https" else ""
        raise HTTPClientError(error=f"{error.kwargs['error']}\nnext: {hint}") from error


def _note_endpoint(client: Any, arguments: dict[str, Any]) -> Any:
    # `meta.endpoint_url` does not distinguish an explicit endpoint from one found in the environment.
    client.meta.trizone_given_endpoint = (arguments.get("endpoint_url") or "").rstrip("/")
    return client


class Redirect:
    """Patches botocore and aiobotocore from its creation until it is closed."""

    def __init__(
        self,
        addresses: Addresses,
        connections: dict[tuple[object, ...], Any],
        uses_region: Callable[[str], None],
        knows_key: Callable[[str, str], bool],
        callers: Callers,
    ) -> None:
        """`connections` outlives this object. `knows_key` returns whether the cluster issued a key and token."""
        self._addresses = addresses
        self._callers = callers
        self._uses_region = uses_region
        self._knows_key = lru_cache(KEYS_CACHED_MAX)(knows_key)
        self._lock = threading.Lock()
        # The original credentials of the signers that now use the root key.
        self._own_credentials: WeakKeyDictionary[Any, Any] = WeakKeyDictionary()
        # Keyed by the Endpoint object of a client that was redirected.
        self._configs: WeakKeyDictionary[Any, Any] = WeakKeyDictionary()
        # The Endpoint objects of PynamoDB 5's clients, by the id of their own connections
        self._bypassed: WeakValueDictionary[int, Any] = WeakValueDictionary()
        # A client's own connections may use a proxy, and do not trust the cluster's certificate.
        self._connections = connections
        # An older botocore expects no endpoint properties.
        self._route_length = 2 if is_botocore_before(1, 33, 2) else 3
        self._patches = pytest.MonkeyPatch()
        try:
            self._patch_botocore()
            if installed("aiobotocore.session"):
                self._patch_aiobotocore()
        except BaseException:
            self._patches.undo()
            raise

    @property
    def has_cluster(self) -> bool:
        return self._addresses is not NOWHERE

    def renew(self, addresses: Addresses) -> None:
        """Switch to `addresses` without unpatching, so that no thread's request can escape to AWS."""
        if addresses != self._addresses or addresses.checks_signatures:
            self._addresses = addresses
            self._knows_key.cache_clear()
            self._restore_credentials()

    def _patch_botocore(self) -> None:
        create, resolve, send = Session.create_client, BaseClient._resolve_endpoint_ruleset, Endpoint._send
        send_directly = URLLib3Session.send

        def create_client(session: Any, *more: Any, **named: Any) -> Any:
            return _note_endpoint(create(session, *more, **named), named)

        def resolve_endpoint(
            client: Any, operation_model: Any, params: Any, request_context: Any, *more: Any, **named: Any
        ) -> Any:
            resolved = self._route(client, operation_model, params) or resolve(
                client, operation_model, params, request_context, *more, **named
            )
            self._choose_credentials(client, request_context, Credentials)
            if sys._getframe(1).f_globals.get("__name__") == "pynamodb.connection.base":
                self._bypassed[id(client._endpoint.http_session)] = client._endpoint
                # botocore adds this header, which ties a request to its origin and to its retries.
                resolved[1][INVOCATION_ID] = secrets.token_hex(16)
            return resolved

        def send_request(endpoint: Any, request: Any) -> Any:
            if endpoint not in self._configs:
                return send(endpoint, request)
            complete(self._before_send(endpoint, request, blocks=True))
            return self._connections_of(endpoint).send(request)

        def send_on(connections: Any, request: Any) -> Any:
            endpoint = self._bypassed.get(id(connections))
            if endpoint is not None:
                return send_request(endpoint, request)
            if self._is_endpoint("/".join(request.url.split("/")[:3])):
                return _send_unguarded(send_directly, connections, request)
            return send_directly(connections, request)

        self._patches.setattr(URLLib3Session, "send", send_on)
        self._patches.setattr(Endpoint, "_send", send_request)
        self._patches.setattr(BaseClient, "_resolve_endpoint_ruleset", resolve_endpoint)
        self._patches.setattr(Session, "create_client", create_client)

    def _patch_aiobotocore(self) -> None:
        session_type = installed("aiobotocore.session").AioSession
        client_type = installed("aiobotocore.client").AioBaseClient
        endpoint_type = installed("aiobotocore.endpoint").AioEndpoint
        create, resolve, send = session_type._create_client, client_type._resolve_endpoint_ruleset, endpoint_type._send
        credentials_type = installed("aiobotocore.credentials").AioCredentials
        response_type = installed("aiobotocore.awsrequest").AioAWSResponse

        async def create_client(session: Any, *more: Any, **named: Any) -> Any:
            return _note_endpoint(await create(session, *more, **named), named)

        async def resolve_endpoint(
            client: Any, operation_model: Any, params: Any, request_context: Any, *more: Any, **named: Any
        ) -> Any:
            resolved = self._route(client, operation_model, params) or await resolve(
                client, operation_model, params, request_context, *more, **named
            )
            self._choose_credentials(client, request_context, credentials_type)
            return resolved

        async def send_request(endpoint: Any, request: Any) -> Any:
            config, own = self._configs.get(endpoint), endpoint.http_session
            if config is not None:
                await self._before_send(endpoint, request, blocks=False)
                # aiohttp and httpx cannot be given a socket that the guard does not see.
                if is_guarded() and asyncio._get_running_loop():
                    sent = await asyncio.to_thread(self._connections_of(endpoint).send, request)
                    # aiobotocore 2 reads the headers from here.
                    sent.raw.raw_headers = [(name.encode(), value.encode()) for name, value in sent.headers.items()]
                    response = response_type(sent.url, sent.status_code, sent.headers, sent.raw)
                    response._content = sent.content
                    return response
            is_tls = request.url.startswith("https:")
            if config is None or not (is_tls or own._proxy_config.proxy_url_for(request.url)):
                return await send(endpoint, request)
            # Connections belong to an event loop, which may end before the test does, so these are not kept.
            verify, timeout = (
                is_tls and (self._addresses.ca_file or True),
                (config.connect_timeout, config.read_timeout),
            )
            async with type(own)(verify=verify, timeout=timeout) as connections:
                response = await connections.send(request)
                await response.content
                return response

        self._patches.setattr(endpoint_type, "_send", send_request)
        self._patches.setattr(client_type, "_resolve_endpoint_ruleset", resolve_endpoint)
        self._patches.setattr(session_type, "_create_client", create_client)

    async def _before_send(self, endpoint: Any, request: Any, *, blocks: bool) -> None:
        """Label a request with its calling line, and hold it back for as long as a race requires."""
        if IS_INTERNAL.get():
            request.headers[CALLER_HEADER] = "trizone"
        elif (call := CURRENT.get()) is not None:
            self._callers.label(request.headers, waiting=call.waiting_frames())
            await call.before_request(self._configs[endpoint].region_name, request, blocks=blocks)
        else:
            origin = self._callers.label(request.headers, request.body or b"")
            if origin and origin.call and self._callers.before_request:
                await self._callers.before_request(origin.call, blocks=blocks)

    def _route(self, client: Any, operation: Any, params: Any) -> tuple[Any, ...] | None:
        """Return the redirected URL, extra headers and properties, or None if the client is for another service."""
        if client.meta.service_model.service_name not in SERVICES:
            return None
        self._uses_region(client.meta.region_name)
        if (call := CURRENT.get()) is not None:
            call.on_parameters(operation.name, params)
        self._configs[client._endpoint] = client.meta.config
        endpoints, own = self._addresses.endpoints_of(client.meta.region_name), client.meta.endpoint_url
        return (own if own in endpoints else endpoints[0], {}, {})[: self._route_length]

    def _choose_credentials(self, client: Any, request_context: dict[str, Any], credentials_type: Any) -> None:
        is_redirected = client.meta.service_model.service_name in SERVICES
        is_unsigned = client.meta.config.signature_version is UNSIGNED
        if not is_redirected and not (is_unsigned and self._names_cluster(client)):
            return
        signer = client._request_signer
        with self._lock:
            if signer not in self._own_credentials and not self._keeps_credentials(client):
                # The client's own credentials may be missing, or would be refreshed by a call to AWS.
                self._own_credentials[signer] = signer._credentials
                signer._credentials = credentials_type(*self._addresses.root_key)
        if signer in self._own_credentials:
            # The cluster gets the region from the signature, so even an unsigned client must sign.
            request_context["auth_type"] = "v4"

    def _restore_credentials(self) -> None:
        with self._lock:
            for signer, own in self._own_credentials.items():
                signer._credentials = own
            self._own_credentials.clear()

    def _names_cluster(self, client: Any) -> bool:
        return self._is_endpoint(getattr(client.meta, "trizone_given_endpoint", ""))

    def _is_endpoint(self, url: str) -> bool:
        return url in self._addresses.urls

    def _keeps_credentials(self, client: Any) -> bool:
        if not self._addresses.checks_signatures:
            return False
        if self._names_cluster(client):
            return True
        own = client._request_signer._credentials
        # Even reading refreshable credentials can send a request to AWS.
        if own is None or isinstance(own, RefreshableCredentials):
            return False
        key = own.access_key, own.token or ""
        return key == (self._addresses.root_key[0], "") or self._knows_key(*key)

    def _connections_of(self, endpoint: Any) -> Any:
        config = self._configs[endpoint]
        # A process that a test has forked must not read the responses of its parent.
        key = os.getpid(), config.connect_timeout, config.read_timeout, config.max_pool_connections
        with self._lock:
            if key not in self._connections:
                if len(self._connections) >= POOLS_MAX:
                    del self._connections[next(iter(self._connections))]
                self._connections[key] = URLLib3Session(
                    verify=self._addresses.ca_file or True,
                    timeout=(config.connect_timeout, config.read_timeout),
                    max_pool_connections=config.max_pool_connections,
                )
            return self._connections[key]

    def close(self) -> None:
        """Undo the patches, and restore the clients' credentials."""
        self._patches.undo()
        self._restore_credentials()
