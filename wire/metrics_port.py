"""The port at which a storage node or a cache node serves its Prometheus metrics, and a node its readiness."""

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from concurrent.futures import CancelledError
from typing import Any, Final

from prometheus_client import CollectorRegistry, make_wsgi_app

from runtime import origins
from runtime.listening import bind_each
from runtime.wsgi import Application, ThreadedServer, requiring_role
from wire.tls import Certificates

READY_PATH: Final = "/ready"
READY_TIMEOUT_S: Final = 8.0

# Returns the reasons why the process is not ready.
ReadinessCheck = Callable[[], Coroutine[None, None, list[str]]]


def _with_readiness(application: Application, check: ReadinessCheck) -> Application:
    """Serve READY_PATH by running `check` on the current event loop."""
    loop = asyncio.get_running_loop()

    def serve(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if environ["PATH_INFO"] != READY_PATH:
            return application(environ, start_response)
        try:
            reasons = asyncio.run_coroutine_threadsafe(check(), loop).result(READY_TIMEOUT_S)
        except TimeoutError, CancelledError:
            reasons = ["the process is overloaded or stopping"]
        start_response("503 Service Unavailable" if reasons else "200 OK", [("Content-Type", "text/plain")])
        return [f"{'; '.join(reasons) or 'ready'}\n".encode()]

    return serve


def _requiring_origin(application: Application, allowed: tuple[str, ...]) -> Application:
    def serve(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if (reason := origins.refusal(environ.get("HTTP_ORIGIN"), allowed)) is None:
            return application(environ, start_response)
        start_response("403 Forbidden", [("Content-Type", "text/plain")])
        return [f"{reason}\n".encode()]

    return serve


def serve_metrics(
    registry: CollectorRegistry,
    host: str,
    port: int,
    certificates: Certificates | None,
    allowed_origins: tuple[str, ...],
    readiness: ReadinessCheck | None = None,
) -> Callable[[], None]:
    """Start serving, and return a function that stops it. Raises OSError if the port is taken."""
    servers = []
    application: Application = make_wsgi_app(registry)
    if readiness is not None:
        application = _with_readiness(application, readiness)
    application = _requiring_origin(application, allowed_origins)
    tls = certificates.server("http/1.1", "required") if certificates is not None else None
    if tls is not None:
        application = requiring_role(application)

    def bind(one: str) -> None:
        server = ThreadedServer(one, port, application, tls=tls)
        server.start()
        servers.append(server)

    bind_each(host, port, bind)

    def stop() -> None:
        for server in servers:
            server.stop()

    return stop
