"""The client for a router's admin port, which uses the same API as the web console.

Invariant: the client checks the cluster id first, so it never sends a request to another cluster's router on that port.
"""

import json
import ssl
from urllib.parse import quote

from access.signing import Credentials
from local.base.errors import CommandError
from local.clients.status_probe import no_router_text, query_routers
from local.security.credentials import client_tls, required_credentials, signed_headers
from runtime.json_type import Json
from runtime.wsgi import KEEP_ALIVE
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings, RouterSettings
from wire.http_client import HttpClient, HttpError, http_url
from wire.tls import CertificateProblem
from wire.tls_roles import NODE, ROUTER


class NoResponse(Exception):
    """The router, or the cluster behind it, did not respond. The request may still have taken effect."""


class Refused(Exception):
    """The request was invalid or not authorized."""


def _identity(settings: ClusterSettings, given: Credentials | None) -> tuple[ssl.SSLContext | None, Credentials | None]:
    """Choose the TLS context and credentials: the given key, else the operator certificate, else the default key.

    Raises Refused if none is usable.
    """
    certificates = operator_certificates(settings)
    if given is None and certificates is not None and certificates.role != NODE:
        try:
            return certificates.client_context("http/1.1"), None
        except CertificateProblem as error:
            if not settings.security.access_file:
                raise Refused(str(error)) from error
    try:
        return client_tls(settings), given or required_credentials(settings)
    except CommandError as error:
        raise Refused(f"{error}; {error.hint}") from error


class ConsoleApi:
    """A client that is valid until the router restarts. The constructor and `post` raise NoResponse and Refused."""

    def __init__(
        self,
        settings: ClusterSettings,
        router: RouterSettings,
        cluster_id: str,
        timeout_s: float,
        credentials: Credentials | None = None,
        *,
        keeps_connection: bool = False,
    ) -> None:
        """If `keeps_connection` is set, the caller must call `close`."""
        self._headers = {KEEP_ALIVE: "true"} if keeps_connection else {}
        self._router = router
        self._url = http_url(router.http_host, router.metrics_port, settings.scheme)
        tls, self._credentials = _identity(settings, credentials)
        self._client = HttpClient(self._url, timeout_s, tls=tls, role=ROUTER, idle_max=int(keeps_connection))
        self._refusals = (400, 401, 403, 413) if tls or self._credentials else (400, 413)
        greeting = self._request("GET", "token", None, {})
        if greeting.get("cluster_id") != cluster_id:
            raise NoResponse(f"the admin port of {router.id} is in use by another cluster")
        self._token: str = greeting["token"]

    def post(self, path: str, request: Json | None = None, region: str = "") -> Json:
        """Send a request to /api/`path` and return the response."""
        try:
            headers = {"X-Trizone-Console": self._token, "X-Trizone-Region": quote(region)}
            body = None if request is None else json.dumps(request, ensure_ascii=False).encode()
        except UnicodeEncodeError as error:
            raise Refused("an argument is not valid UTF-8") from error
        return self._request("POST", path, body, headers)

    def close(self) -> None:
        self._client.close()

    def _request(self, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> Json:
        path = f"/api/{path}"
        if self._credentials is not None:
            headers = signed_headers(self._credentials, self._url, method, path, body or b"", headers)
        try:
            response = self._client.request(method, path, body, headers | self._headers)
            members: Json = dict(json.loads(response.body))
        except (HttpError, ValueError, TypeError) as error:
            raise NoResponse(f"no response from the admin port of {self._router.id}: {error}") from error
        if response.status == 200:
            return members
        text = members.get("error") or members.get("message") or members.get("Message")
        raise Refused(text) if response.status in self._refusals else NoResponse(text)


def best_api(
    settings: ClusterSettings, cluster_id: str, timeout_s: float, *, keeps_connection: bool = False
) -> ConsoleApi:
    """Connect to a router, preferring one that accepts writes. Raises NoResponse and Refused."""
    responses = query_routers(settings.routers, cluster_id, certificates=operator_certificates(settings))
    best = max(responses, key=lambda one: (one.takes_writes, one.ready))
    if not best.ready:
        raise NoResponse(no_router_text(responses))
    return ConsoleApi(
        settings, settings.router(best.router_id), cluster_id, timeout_s, keeps_connection=keeps_connection
    )
