"""Wires up a router's console: snapshots, requests, fault injection and the server of the admin port.

Invariants: the function that `serve` returns closes everything that is opened here. The event loop runs only the
console's requests and its checks of background work.
"""

import asyncio
import math
import secrets
from collections.abc import Callable, Collection, Generator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any

import orjson
from prometheus_client import CollectorRegistry, make_wsgi_app

from access.callers import Caller
from console import limits
from console.app import Application
from console.backups import BackupBridge
from console.calls import LoopCalls
from console.dax import DaxBridge
from console.delays import DelayBridge
from console.encryption import EncryptionBridge
from console.fault_list import FaultList
from console.faults import apply_fault, clear_faults, require_fault_token
from console.keys import KeysBridge
from console.load import Load, prepare_table
from console.nodes import WRONG_TOKEN
from console.peers import SocketAddress, is_own_user
from console.problems import ProblemReader, checks_of
from console.raft import RaftReports
from console.regions import RegionBridge
from console.replies import Refusal, Reply
from console.request_faults import RequestFaultBridge
from console.requests import RequestsBridge
from console.reset import ResetBridge
from console.restarts import Restarter
from console.rights import Rights
from console.routers import RouterCredentials, forward_rule_command
from console.routes import LOAD, backup_needs, schedule_needs
from console.server import AdminServer
from console.sign_in import ROUTER_HEADER, SignIn, Visitor, router_proof
from console.snapshots import ClusterSnapshots, RouterContext
from console.splits import SplitBridge
from console.throttling import ThrottlingBridge
from console.traffic import read_counters
from console.transactions import TransactionReports
from console.triggers import trigger_status
from console.watcher import Feed
from console.write_hold import WriteHoldBridge
from router.access.gate import Gate
from router.access.resources import resource_policy_warnings
from router.capacity.metrics import CapacityCollector
from router.http.authorization import DEFAULT_REGION, scope_of
from router.http.server import HttpServer
from router.regions.region_check import reject_remote_regions
from runtime.clock import Clock, SystemClock
from runtime.listening import bind_each
from runtime.logs import get_logger
from services.capacity.recorder import Recorder
from services.global_tables.status import SET_TIMEOUT_S
from services.interception.injector import Injector
from services.interception.log import RequestLog
from services.router_core import RouterCore
from services.triggers.mappings import Mappings
from services.triggers.names import Names
from topology.base.addresses import is_loopback
from topology.base.faults import InvalidFault, find_fault, request_rule
from topology.settings.certificates import certificates_of
from topology.settings.cluster import ClusterSettings
from topology.status.node_progress import node_states, retired_nodes
from wire.tls_roles import ROUTER

log = get_logger()

# Extra waiting time, so that an operation hits its own timeout first and reports the reason.
CALL_MARGIN_S = 2.0
# A rotation of the root key also waits for the nodes, and rewraps the keys of the built-in KMS.
ROTATE_MARGIN_S = 30.0


@dataclass(frozen=True, slots=True)
class RouterIdentity:
    """The ids of this router and its cluster, and the cluster's directory."""

    router_id: str
    cluster_id: str
    folder: Path
    # Empty if fault injection is off or this router cannot read the token.
    fault_token: str = ""
    is_temporary: bool = False


class RouterConsole:
    """Implements console.app.Console. Must be created on the router's running event loop."""

    def __init__(
        self,
        settings: ClusterSettings,
        identity: RouterIdentity,
        core: RouterCore,
        responding_node: Callable[[], str],
        clock: Clock | None = None,
        *,
        gate: Gate | None = None,
        http_servers: Sequence[HttpServer] = (),
        request_log: RequestLog | None = None,
        injector: Injector | None = None,
    ) -> None:
        self._gate, self._copy = gate, core.copy
        self.token = secrets.token_urlsafe(24)
        own = settings.router(identity.router_id)
        self.host_names = frozenset({own.http_host, own.bind_host})
        self.allowed_origins = settings.security.origins
        self._counts = core.counts
        self.certificates = certificates_of(settings, ROUTER, identity.router_id)
        credentials = RouterCredentials(self.certificates, self._router_headers)
        self._context = RouterContext(settings, identity.router_id, core, identity.folder, credentials)
        self.cluster_id = identity.cluster_id
        self.own_region = settings.regions.own or DEFAULT_REGION
        # The token is supplied only over loopback and to the router's own user, who alone can read the token file.
        self._fault_token, self._supplies_token = identity.fault_token, is_loopback(own.bind_host)
        self._process_id = secrets.token_hex(8)
        self._clock = clock or SystemClock()
        cookie_name = f"trizone-{identity.cluster_id[:8]}-{identity.router_id}"
        self.sign_in = SignIn(gate, cookie_name, self._clock, is_tls=self.certificates is not None)
        self.rights = Rights(core.authorizer.require, lambda: core.copy.tables, self.own_region)
        self._transactions = TransactionReports(identity.cluster_id, self._clock.monotonic, self.certificates)
        self._raft = RaftReports(identity.cluster_id, self._clock.monotonic, self.certificates)
        wait_s = settings.timeouts.operation_ms / 1000 + settings.timeouts.table_activation_ms / 1000 + CALL_MARGIN_S
        operations = reject_remote_regions(core.operations, settings.regions)
        self._calls = LoopCalls(operations, asyncio.get_running_loop(), responding_node, wait_s)
        mappings = Mappings(core.cluster, Names(settings, identity.folder))
        self._triggers = partial(trigger_status, mappings, asyncio.get_running_loop(), wait_s)
        self.dax = DaxBridge(core.cluster, wait_s)
        self.keys = KeysBridge(core.cluster, self.own_region, wait_s)
        self.requests = RequestsBridge(core.cluster, wait_s, request_log, identity.router_id)
        self.request_faults = RequestFaultBridge(core.cluster, wait_s, injector, identity.fault_token)
        self.resets = ResetBridge(core.cluster, self.rights, wait_s, self.requests.position)
        self.write_hold = WriteHoldBridge(core.cluster, wait_s, http_servers, identity.fault_token)
        self.splits = SplitBridge(core.cluster, wait_s)
        self.throttling = ThrottlingBridge(
            core.cluster, wait_s, self.own_region, lambda: self._context.targets().addresses
        )
        checks = checks_of(core.cluster, mappings) | {"dax": self.dax.problems}
        problems = ProblemReader(checks, asyncio.get_running_loop())
        self._faults = FaultList(identity.router_id, identity.folder, credentials, self.request_faults, self.dax)
        self._delays = DelayBridge(core.cluster, wait_s)
        self._load = load = Load(request_log or operations, core.counts, self.own_region, self._clock)
        self._restarter = Restarter(identity.folder)
        snapshots = ClusterSnapshots(
            self._context, problems, self._faults, load, self.cluster_id, self._process_id, self._clock
        )
        self._feed = Feed(snapshots, self._clock)
        self._backups = BackupBridge(core.cluster, wait_s)
        self._encryption = EncryptionBridge(core.cluster, wait_s + ROTATE_MARGIN_S)
        self.capacity = CapacityCollector(lambda: core.copy.tables)
        core.cluster.part(Recorder).listeners.append(self.capacity.add)
        self.region_bridge = RegionBridge(core.cluster, SET_TIMEOUT_S + CALL_MARGIN_S)

    def _router_headers(self) -> dict[str, str]:
        return {ROUTER_HEADER: router_proof(self._gate)} if self._gate and not self.certificates else {}

    def start(self) -> None:
        self._feed.start()

    def snapshots(self) -> Generator[bytes]:
        return self._feed.join()

    def counters(self) -> bytes:
        return orjson.dumps(read_counters(self._counts))

    def transactions(self) -> bytes:
        return self._transactions.take(self._context.targets().addresses)

    def raft(self, request: dict[str, Any]) -> bytes:
        return self._raft.take(request, self._context.layout, self._context.targets().addresses)

    def triggers(self) -> bytes:
        return self._triggers()

    def access(self, caller: Caller) -> bytes:
        if (gate := self._gate) is None:
            return orjson.dumps({"problem": "", "warnings": []})
        warnings = gate.access.warnings + gate.warnings.current()
        if self.rights.sees_table_metrics(caller):
            # These warnings reveal table names.
            warnings += resource_policy_warnings(self._copy)
        return orjson.dumps({"problem": gate.access.problem, "warnings": warnings})

    def archive(self) -> bytes:
        return orjson.dumps({"fingerprint": self._backups.archive_fingerprint()})

    def backups(self, caller: Caller) -> bytes:
        """Return the backup report. Raises Refusal unless the caller may see every row."""
        report = self._backups.report()
        self.rights.require(caller, backup_needs(report))
        return orjson.dumps(report)

    def regions(self) -> bytes:
        return self.region_bridge.report()

    def encryption(self) -> bytes:
        return self._encryption.report()

    def rotate_root_key(self, request: dict[str, Any]) -> bytes:
        return self._encryption.rotate(request)

    def link(self, body: bytes) -> bytes:
        return self.region_bridge.link(body)

    def schedule(self, caller: Caller, request: dict[str, Any], region: str) -> bytes:
        region = _checked_region(region or self.own_region)
        authorize = partial(self.rights.require, caller, schedule_needs(request, region))
        return self._backups.schedule(request, region, None if caller.principal.is_root else authorize)

    def call(self, caller: Caller, name: str, body: bytes, region: str, host: str) -> Reply:
        """Run the DynamoDB operation `name`, and return the response that a client would get."""
        region = _checked_region(region or self.own_region)
        result = self._calls.call(name, body, caller=caller, region=region, host=host)
        headers = [("X-Trizone-Served-By", result.served_by)] if result.served_by else []
        return Reply(result.body, status=result.status, headers=headers)

    def set_load(self, visitor: Visitor, request: dict[str, Any]) -> bytes:
        def caller() -> Caller:
            current = self.sign_in.caller_of(visitor)
            self.rights.require_route(current, LOAD)
            return current

        call = partial(self.call, caller(), region="", host="")
        return self._load.command(request, caller, partial(prepare_table, call))

    def inject_fault(self, request: dict[str, Any], token: str, ends: tuple[SocketAddress, SocketAddress]) -> Reply:
        """Inject a fault. The reply maps each node to its error, or to "" if the node accepted the request."""
        if not token and self._supplies_token and is_own_user(*ends):
            token = self._fault_token
        if not token:
            raise Refusal(HTTPStatus.UNAUTHORIZED, "the cluster's fault token is required")
        self._context.update_routers()
        try:
            done = self._apply(request, token)
        except InvalidFault as error:
            raise Refusal(HTTPStatus.BAD_REQUEST, str(error)) from error
        if WRONG_TOKEN in done.values():
            raise Refusal(HTTPStatus.UNAUTHORIZED, WRONG_TOKEN)
        retired = retired_nodes(self._context.layout) if request.get("action") != "restart" else ()
        # A retired node is expected to be down.
        done = {node: why for node, why in done.items() if not (why and node in retired)}
        log.warning("console_fault", request=request, refused={node: why for node, why in done.items() if why})
        self._feed.refresh_now()
        return Reply(orjson.dumps({"nodes": done}))

    def _apply(self, request: dict[str, Any], token: str) -> dict[str, str]:
        if "fault" in request and (fault := find_fault(request["fault"])).victims == "requests":
            arguments = {key: value for key, value in request.items() if key != "fault"}
            rule = request_rule(fault.checked(arguments))
            return self._command_routers({"command": "add", "id": secrets.token_hex(4), "rule": rule, "token": token})
        targets, layout, action = self._context.targets(), self._context.layout, request.get("action")
        heal = partial(clear_faults, targets, token, self.certificates)
        if action == "heal-all" and not self._fault_token:
            return heal() | {self._context.router_id: "it has no fault token, so only the nodes' rules were cleared"}
        if action is None:
            return apply_fault(request, targets, token, self.certificates)
        if action not in ("restart", "heal-all"):
            raise InvalidFault(f"unknown action {action!r}; expected restart or heal-all, or else `fault`")
        require_fault_token({"token": token}, self._fault_token)
        members = targets.nodes.keys() - set(layout.former_nodes)
        if action == "restart":
            if (node := str(request.get("target"))) not in members:
                raise InvalidFault(f"node {node!r} does not exist in this cluster")
            return {node: self._restart(node)}
        states = node_states(layout)
        needed = {
            node for node in members if states.get(node) not in ("drained", "leaving") or self._faults.pause_of(node)
        }
        done = self._heal_processes(heal, needed)
        done |= self._heal_processes(
            partial(self._command_routers, {"command": "clear", "token": token}), targets.routers
        )
        return done | {name: self._restart(name) for name in self.dax.absent_now()} | self._delays.heal()

    def _heal_processes(self, clear: Callable[[], dict[str, str]], needed: Collection[str]) -> dict[str, str]:
        """Clear the rules of processes, and restart or resume the `needed` ones that do not respond."""
        done = clear()
        if silent := [name for name, why in done.items() if why and name in needed]:
            with ThreadPoolExecutor() as pool:
                errors = dict(zip(silent, pool.map(self._restart, silent), strict=True))
            # A process that was paused still has its rules.
            done = {name: why and (errors.get(name) or why) for name, why in clear().items()}
        return done

    def _restart(self, node: str) -> str:
        return self._context.restart_obstacle(node) or self._restarter.start(node)

    def _command_routers(self, command: dict[str, Any]) -> dict[str, str]:
        """Change the rules for single requests on all routers. Returns each router's error, or ""."""
        self.request_faults.command(command)
        own, credentials = self._context.router_id, self._context.credentials
        others = self._context.other_routers
        return {own: ""} | {router.id: forward_rule_command(router, credentials, command) for router in others}

    def close(self) -> None:
        """Stop recording, and end the event streams of all open pages."""
        self._load.close()
        self._restarter.close()
        self._feed.close()
        self._transactions.close()
        self._raft.close()


def _checked_region(given: str) -> str:
    """Validate a region name as for a client's request, because it becomes part of ARNs and catalog keys."""
    return scope_of(f"console/0/{given}/dynamodb/aws4_request".encode()).region


def serve(console: RouterConsole, registry: CollectorRegistry, host: str, port: int) -> Callable[[], None]:
    """Start the admin port, and return a function that stops it. Raises OSError if the port is in use."""
    with_tables = CollectorRegistry()
    for collector in (registry, console.region_bridge, console.capacity):
        with_tables.register(collector)
    application = Application(console, make_wsgi_app(with_tables), make_wsgi_app(registry))
    tls = console.certificates.server("http/1.1", "optional") if console.certificates else None
    request_s_max = limits.REQUEST_S_MAX if console.sign_in.is_required else math.inf
    servers: list[AdminServer] = []

    def bind(one: str) -> None:
        servers.append(AdminServer(one, port, application, tls, request_s_max))

    bind_each(host, port, bind)
    for server in servers:
        server.start()
    console.start()

    def stop() -> None:
        console.close()
        for server in servers:
            server.stop()

    return stop
