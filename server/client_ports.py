"""The ports at which a router serves clients: its own HTTP and SDK ports, and those of its private links.

Invariant: a private link has its own connections, limits and counts, and offers nothing to other routers.
"""

import secrets
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from router.access.files import AccessFiles
from router.access.gate import Gate
from router.access.rate_limit import RateLimit
from router.access.recordings import Recordings
from router.counts import Counts
from router.http.listener import HttpListener
from router.http.refusals import wrong_port
from router.http.responses import ResponseWriter
from router.http.server import HealthSource, HttpServer
from router.http.special import OriginCheck
from router.regions.region_check import reject_remote_regions
from router.rpc.region_streams import RegionStreams
from router.rpc.server import RpcServer
from router.rpc.standard_services import Health
from runtime.clock import SystemClock
from runtime.tasks import TaskOwner
from server.core import region_hello
from services.interception.holdback import Holdback
from services.interception.injector import Injector
from services.interception.log import RequestLog
from services.interception.rules import error_rate_rules
from services.jobs.barrier import BehindBarrier
from services.jobs.feature import RestHandler
from services.router_core import RouterCore
from topology.base.addresses import join_address
from topology.settings.cluster import ClusterSettings, RouterSettings
from topology.settings.security import PrivateLink
from wire import api_pb2
from wire.tls import Certificates, ServerTls


@dataclass(frozen=True, slots=True)
class ClientPorts:
    """An HTTP port and an SDK port that do not listen yet. `link` is empty for the router's own."""

    link: str
    host: str
    http_port: int
    # 0 if there is no SDK port.
    grpc_port: int
    http: HttpListener
    rpc: RpcServer
    counts: Counts
    gate: Gate | None


def interception_of(
    core: RouterCore, holdback: Holdback, tasks: TaskOwner
) -> tuple[RequestLog, Injector] | tuple[None, None]:
    """Create the request log and fault injector that wrap the operations, if fault injection is enabled."""
    cluster = core.cluster
    if not cluster.settings.fault_injection.enabled:
        return None, None
    injector = Injector(cluster, core.operations, holdback, tasks)
    for rule_id, rule in error_rate_rules(cluster.settings.fault_injection, secrets.randbelow(10**6)).items():
        injector.add(rule_id, rule)
    operations = reject_remote_regions(core.operations, cluster.settings.regions)
    return RequestLog(injector.dispatch, operations, lambda: core.copy.tables, SystemClock()), injector


@dataclass(frozen=True, slots=True)
class PortBuilder:
    """Builds the client ports of a router from the parts that they share."""

    settings: ClusterSettings
    own: RouterSettings
    core: RouterCore
    rest: RestHandler
    responding_node: Callable[[], str]
    access: AccessFiles | None
    certificates: Certificates | None
    request_log: RequestLog | None

    def build(self) -> list[ClientPorts]:
        """Return the router's own ports, followed by the ports of its private links. Raises CertificateProblem."""
        recordings = Recordings(self.access, self.core.authorizer.require, SystemClock())
        return [self._ports(link, recordings) for link in (None, *self.settings.links_of(self.own.id))]

    def _ports(self, link: PrivateLink | None, recordings: Recordings) -> ClientPorts:
        settings, own, core, clock = self.settings, self.own, self.core, SystemClock()
        dispatcher, cluster_id, name = core.dispatcher, core.cluster.cluster_id, link.name if link else ""
        public, bind_host = (link.host, link.host) if link else (own.http_host, own.bind_host)
        ports = link or own
        counts = Counts(core.counts.operations, core.counts) if link else core.counts
        connections_max = (link or settings.limits).connections_max
        bytes_max = settings.limits.request_body_bytes_max
        gate, is_tls = None, self.certificates is not None
        if self.access is not None:
            warnings = core.authorizer.warnings
            gate = Gate(self.access, clock, is_tls=is_tls, link=name, recording_of=recordings.find, warnings=warnings)
        rate_limit = RateLimit(link.requests_per_s, clock.monotonic) if link and link.requests_per_s else None
        operations = (
            reject_remote_regions(core.operations, settings.regions)
            if self.request_log is None
            else BehindBarrier(core.cluster.barrier, self.request_log)
        )
        http = HttpServer(
            operations=operations,
            counts=counts,
            clock=clock,
            responses=ResponseWriter(secrets.token_bytes(32), clock.wall_ms()),
            health=HealthSource(
                ready=lambda: dispatcher.ready,
                reaches_majority=lambda: dispatcher.reaches_majority,
                write_check=core.write_check.run,
                identity=(own.id, cluster_id),
            ),
            body_bytes_max=bytes_max,
            connections_max=connections_max,
            memory=core.memory,
            sdk_address=join_address(public, ports.grpc_port) if ports.grpc_port else "",
            responding_node=self.responding_node,
            rest=self.rest,
            gate=gate,
            recordings=recordings,
            rate_limit=rate_limit,
            shared_region=settings.shared_region,
            rejects_ping=settings.dynamodb_local.reject_ping,
            keeps_heads=self.request_log is not None,
            origins=OriginCheck(settings.security.origins),
        )
        rpc = RpcServer(
            operations=operations,
            counts=counts,
            clock=clock,
            greeting=self._greeting(),
            cluster_time=lambda: dispatcher.cluster_time,
            request_bytes_max=bytes_max,
            sessions_max=connections_max,
            health=Health(lambda: dispatcher.ready, lambda: dispatcher.reaches_majority),
            http1_refusal=wrong_port(f"{settings.scheme}://{join_address(public, ports.http_port)}"),
            regions=None if link else RegionStreams(region_hello(settings, cluster_id), core.cluster.regions.serve),
            gate=gate,
            recordings=recordings,
            rate_limit=rate_limit,
            tls=self._tls(link, "h2"),
            shared_region=settings.shared_region,
        )
        listener = HttpListener(http, self._tls(link, "http/1.1"))
        return ClientPorts(name, bind_host, ports.http_port, ports.grpc_port, listener, rpc, counts, gate)

    def _greeting(self) -> api_pb2.Greeting:
        return api_pb2.Greeting(
            router_id=self.own.id,
            az=self.settings.read_az_of(self.own.id),
            cluster_id=self.core.cluster.cluster_id,
            request_bytes_max=self.settings.limits.request_body_bytes_max,
            operation_ms=self.settings.timeouts.operation_ms,
        )

    def _tls(self, link: PrivateLink | None, alpn: str) -> ServerTls | None:
        if (certificates := self.certificates) is None:
            return None
        if link is None:
            # Other routers present their certificates at the SDK port.
            return certificates.server(alpn, "optional" if alpn == "h2" else "none")
        make = partial(ServerTls, alpn=alpn, client_certificate="required")
        cert_file, key_file = link.cert_file or certificates.cert_file, link.key_file or certificates.key_file
        return make(*(Path(file).expanduser() for file in (cert_file, key_file, link.client_ca_file)))
