"""The port at which a storage node or a cache node serves its Prometheus metrics."""

from __future__ import annotations

from collections.abc import Callable

from prometheus_client import CollectorRegistry, make_wsgi_app

from runtime.listening import bind_each
from runtime.wsgi import Application, ThreadedServer, requiring_role
from wire.tls import Certificates


def serve_metrics(
    registry: CollectorRegistry, host: str, port: int, certificates: Certificates | None
) -> Callable[[], None]:
    """Start serving, and return a function that stops it. Raises OSError if the port is taken."""
    servers = []
    application: Application = make_wsgi_app(registry)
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
