"""cluster.yaml: its schema, every default in one place, and the loader that names the line of each mistake.

Read at start by every process (node, router, the trizone command). Invariant: a file that loads is a cluster that can
run; what cannot work is refused here with the line and the reason, never discovered under load.

Units are in the names: `_ms` milliseconds, `_us` microseconds, `_bytes` bytes.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Annotated, Any, Literal

from pydantic import (
    BaseModel,
    BeforeValidator,
    Field,
    SerializerFunctionWrapHandler,
    StringConstraints,
    ValidationError,
    model_serializer,
)
from pydantic_core import ErrorDetails, PydanticCustomError

from dynamo.arns import DEFAULT_ACCOUNT
from runtime.spelling import did_you_mean
from topology.base.addresses import Host, Identifier, ListenHost, Port, join_address
from topology.settings import cross_checks
from topology.settings.account import AccountId
from topology.settings.archive import ArchiveSettings, S3Settings
from topology.settings.capacity import CapacitySettings
from topology.settings.dax import CacheNodeSettings, DaxSettings, built_in_cache_nodes
from topology.settings.dynamodb_local import SHARED_REGION, DynamoDbLocalSettings
from topology.settings.error_messages import reason_of
from topology.settings.functions import DestinationSettings, FunctionSettings, KinesisSettings
from topology.settings.partitions import PartitionSettings, SplitSettings
from topology.settings.regions import OtherRegion, RegionSettings
from topology.settings.security import KmsSettings, PrivateLink, SecuritySettings
from topology.settings.values import Section
from topology.settings.yaml_lines import Document, InvalidFile, Path, Problem, parse

MIB = 1024 * 1024

Milliseconds = Annotated[int, Field(ge=1, le=600_000)]
REPLICA_DELAY_MS_MAX = 600_000
# Less than operation_ms can be: who waits for the answer must get it.
INDEX_WAIT_MS_MAX = 60_000
MemoryBytes = Annotated[int, Field(ge=0, le=1024 * 1024 * MIB)]
DAY_MS = 24 * 3600 * 1000
STREAM_RETENTION_MS_MIN = 1000
STREAM_DELAY_MS_MAX = 3_600_000
_PARSED_FILES_MAX = 8


class ClusterIdentity(Section):
    """Who this cluster is to people. Its unique id is made by `trizone up` and kept beside the resolved file."""

    name: Identifier = "trizone"


class NodeSettings(Section):
    """One storage node. `host:port` is its gRPC endpoint, for routers and for other nodes alike."""

    id: Identifier
    az: Identifier
    host: Host = "127.0.0.1"
    port: Port
    metrics_port: Port
    # Where it listens when that is not `host`. In a container `host` is a name whose address changes when a network is
    # connected again: a socket bound to it would go deaf.
    listen_host: ListenHost = ""
    # Relative to the cluster's data folder. Empty means `nodes/<id>`.
    data: Annotated[str, StringConstraints(pattern=r"^[^\x00-\x1f]{0,1024}$")] = ""

    @property
    def address(self) -> str:
        """`host:port` of the gRPC endpoint, with an IPv6 host in brackets."""
        return join_address(self.host, self.port)

    @property
    def bind_host(self) -> str:
        """The host its sockets are bound to."""
        return self.listen_host or self.host

    @property
    def data_folder(self) -> str:
        """The node's data folder: absolute in a resolved file, else relative to the cluster's data folder."""
        return self.data or f"nodes/{self.id}"


class RouterSettings(Section):
    """One router process: its front doors for HTTP and for the SDK (gRPC), and its metrics."""

    id: Identifier
    az: Identifier
    http_host: Host = "127.0.0.1"
    http_port: Port
    # 0: `trizone up` and `init` choose one near `http_port`; a process that is told 0 has no such door.
    grpc_port: Annotated[int, Field(ge=0, le=65535)] = 0
    metrics_port: Port
    # Where it listens when that is not `http_host`.
    listen_host: ListenHost = ""

    @property
    def bind_host(self) -> str:
        """The host its sockets are bound to."""
        return self.listen_host or self.http_host

    @property
    def endpoint(self) -> str:
        """`http://host:port` for clients."""
        return f"http://{join_address(self.http_host, self.http_port)}"

    @property
    def grpc_address(self) -> str:
        """`host:port` for the SDK; empty without that door."""
        return join_address(self.http_host, self.grpc_port) if self.grpc_port else ""

    @property
    def console(self) -> str:
        """`http://host:port/` of its console, for people."""
        return f"http://{join_address(self.http_host, self.metrics_port)}/"


def _bool_or_auto(given: object) -> object:
    """One complaint about a wrong value, where pydantic has one for each member of the union."""
    if isinstance(given, bool) or given == "auto":
        return given
    raise PydanticCustomError("bool_or_auto_type", "must be auto, true or false")


class ReplicationSettings(Section):
    """Raft timing and the limits of its log and messages."""

    election_timeout_min_ms: Milliseconds = 500
    election_timeout_max_ms: Milliseconds = 1000
    heartbeat_ms: Milliseconds = 100
    # At most 3 MiB: with its frame it stays below gRPC's 4 MiB message limit.
    append_bytes_max: Annotated[int, Field(ge=4096, le=3 * MIB)] = 256 * 1024
    append_window_entries: Annotated[int, Field(ge=16, le=1_000_000)] = 4096
    log_entries_kept: Annotated[int, Field(ge=16, le=100_000_000)] = 20_000
    log_bytes_kept: Annotated[int, Field(ge=MIB, le=64 * 1024 * MIB)] = 16 * MIB
    snapshot_chunk_bytes: Annotated[int, Field(ge=4096, le=3 * MIB)] = 256 * 1024
    read_lease: Annotated[bool | Literal["auto"], BeforeValidator(_bool_or_auto)] = "auto"
    # Pause between frames of a busy stream, so that more operations share one message and one sync. 0: none.
    pacing_us: Annotated[int, Field(ge=0, le=100_000)] = 0
    # Followers show what is committed so much later, for tests of stale reads. `trizone replica delay` replaces it.
    replica_delay_ms: Annotated[int, Field(ge=0, le=REPLICA_DELAY_MS_MAX)] = 0


class StorageSettings(Section):
    """RocksDB of one node."""

    memtable_bytes: Annotated[int, Field(ge=MIB, le=16 * 1024 * MIB)] = 64 * MIB
    block_cache_bytes: Annotated[int, Field(ge=MIB, le=1024 * 1024 * MIB)] = 128 * MIB
    wal_recycle_files: Annotated[int, Field(ge=0, le=64)] = 1
    # What a node does whose store is damaged: be rebuilt from its peers, or end at each start until a person decides.
    on_damage: Literal["rebuild", "stop"] = "rebuild"


class TimeoutSettings(Section):
    """How long things may take before the answer is an error."""

    operation_ms: Milliseconds = 3000
    connect_ms: Milliseconds = 1000
    drain_ms: Milliseconds = 5000
    table_activation_ms: Milliseconds = 2000
    # The answer to a write waits so long for its entries in global indexes. `trizone index wait` replaces it.
    index_wait_ms: Annotated[int, Field(ge=0, le=INDEX_WAIT_MS_MAX)] = 0


class LimitSettings(Section):
    """Invariant 8: every queue has a named limit."""

    request_body_bytes_max: Annotated[int, Field(ge=1024, le=32 * MIB)] = 16 * MIB
    operations_in_flight_max: Annotated[int, Field(ge=1, le=1_000_000)] = 8192
    proposals_in_flight_max: Annotated[int, Field(ge=1, le=1_000_000)] = 4096
    connections_max: Annotated[int, Field(ge=1, le=1_000_000)] = 4096
    # Bytes that one process may use. 0: what the machine, its control group or `ulimit` allow.
    node_memory_bytes: MemoryBytes = 0
    router_memory_bytes: MemoryBytes = 0
    tables_max: Annotated[int, Field(ge=1, le=100_000)] = 2500
    function_processes_max: Annotated[int, Field(ge=1, le=1024)] = 32

    @model_serializer(mode="wrap", when_used="json")
    def _without_unused_keys(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """See ClusterSettings._without_unused_sections."""
        newer = ("function_processes_max",)
        unused = [name for name in newer if getattr(self, name) == LimitSettings.model_fields[name].default]
        return {name: value for name, value in serialize(self).items() if name not in unused}


class BackgroundSettings(Section):
    """What nodes do by themselves."""

    # How often expired items (time to live) are looked for. They stay visible until then.
    ttl_sweep_interval_ms: Annotated[int, Field(ge=100, le=DAY_MS)] = 60_000


class MembershipSettings(Section):
    """How the cluster reacts when nodes join, leave or fail."""

    replace_after_ms: Annotated[int, Field(ge=2000, le=365 * DAY_MS)] = 300_000
    copy_bytes_per_s: Annotated[int, Field(ge=16 * 1024, le=1 << 40)] = 4 * MIB
    rebuild_bytes_per_s: Annotated[int, Field(ge=16 * 1024, le=1 << 40)] = 16 * MIB


class StreamSettings(Section):
    """How long and how much partitions keep of the changes of tables that have a stream."""

    # `trizone stream retention` and `trizone stream delay` replace these two.
    retention_ms: Annotated[int, Field(ge=STREAM_RETENTION_MS_MIN, le=DAY_MS)] = DAY_MS
    delay_ms: Annotated[int, Field(ge=0, le=STREAM_DELAY_MS_MAX)] = 0
    shard_ms: Annotated[int, Field(ge=1000, le=DAY_MS)] = DAY_MS // 6
    # Before compression. Divided equally among the replicas that a founding node starts with.
    node_bytes_max: Annotated[int, Field(ge=MIB, le=1024 * 1024 * 1024 * MIB)] = 8192 * MIB
    when_full: Literal["throttle", "trim"] = "throttle"


class FaultInjectionSettings(Section):
    """Whether nodes may be told to break things (node.faults). For trying a cluster, never for one that people need."""

    enabled: bool = False


class LoggingSettings(Section):
    """What every process writes to its log."""

    level: Literal["debug", "info", "warning", "error"] = "info"


class ClusterSettings(Section):
    cluster: ClusterIdentity = ClusterIdentity()
    account_id: AccountId = DEFAULT_ACCOUNT
    nodes: Annotated[tuple[NodeSettings, ...], Field(min_length=1, max_length=1024)]
    routers: Annotated[tuple[RouterSettings, ...], Field(min_length=1, max_length=1024)]
    partitions: PartitionSettings = PartitionSettings()
    splits: SplitSettings = SplitSettings()
    replication: ReplicationSettings = ReplicationSettings()
    # sync: a write is acknowledged after the disk has it on a majority. os: after the operating system has it.
    durability: Literal["sync", "os"] = "sync"
    storage: StorageSettings = StorageSettings()
    timeouts: TimeoutSettings = TimeoutSettings()
    limits: LimitSettings = LimitSettings()
    background: BackgroundSettings = BackgroundSettings()
    membership: MembershipSettings = MembershipSettings()
    streams: StreamSettings = StreamSettings()
    functions: Annotated[tuple[FunctionSettings, ...], Field(max_length=1024)] = ()
    failure_destinations: Annotated[tuple[DestinationSettings, ...], Field(max_length=1024)] = ()
    kinesis: KinesisSettings = KinesisSettings()
    archive: ArchiveSettings = ArchiveSettings()
    s3: S3Settings = S3Settings()
    regions: RegionSettings = RegionSettings()
    security: SecuritySettings = SecuritySettings()
    kms: KmsSettings = KmsSettings()
    private_links: Annotated[tuple[PrivateLink, ...], Field(max_length=64)] = ()
    dax: DaxSettings = DaxSettings()
    capacity: CapacitySettings = CapacitySettings()
    dynamodb_local: DynamoDbLocalSettings = DynamoDbLocalSettings()
    fault_injection: FaultInjectionSettings = FaultInjectionSettings()
    logging: LoggingSettings = LoggingSettings()

    @model_serializer(mode="wrap", when_used="json")
    def _without_unused_sections(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Older programs read the resolved file until an upgrade is finished, and refuse keys that they do not know."""
        newer = ["streams", "functions", "failure_destinations", "kinesis", "archive", "s3", "regions", "membership"]
        newer += ["security", "kms", "private_links", "dax", "capacity", "dynamodb_local", "splits", "account_id"]
        unused = [name for name in newer if getattr(self, name) == ClusterSettings.model_fields[name].default]
        return {name: part for name, part in serialize(self).items() if name not in unused}

    @property
    def chosen_account(self) -> str | None:
        """The account, unless the settings leave it to the data directory."""
        return self.account_id if "account_id" in self.model_fields_set else None

    @property
    def zones(self) -> dict[str, str]:
        """AZ of every node, router and cache node by id."""
        return {node.id: node.az for node in self.nodes} | self.routing_zones

    @property
    def routing_zones(self) -> dict[str, str]:
        """AZ of every router and cache node by id. Storage nodes see both as routers."""
        return {router.id: router.az for router in self.routers} | {node.id: node.az for node in self.dax.nodes}

    @property
    def leaders_az(self) -> str:
        """The AZ whose replicas are preferred as leaders; empty: leaders are spread over all nodes."""
        if self.partitions.leaders != "one_az":
            return ""
        azs = {node.az for node in self.nodes}
        # Strong reads through the first router then stay in its AZ.
        first = self.routers[0].az
        return first if first in azs else min(azs)

    @property
    def has_one_clock(self) -> bool:
        """Whether all nodes read the same clock: they share a machine, and nobody can make one's clock wrong."""
        return len({node.host for node in self.nodes}) == 1 and not self.fault_injection.enabled

    @property
    def shared_region(self) -> str:
        """The region that serves the requests for all regions. Empty if each region has its own tables."""
        return (self.regions.own or SHARED_REGION) if self.dynamodb_local.shared_db else ""

    @property
    def scheme(self) -> str:
        """`https` if the cluster's ports use TLS, else `http`."""
        return "https" if self.security.certificates else "http"

    def endpoint_of(self, router: RouterSettings) -> str:
        """The URL of a router for clients."""
        return f"{self.scheme}://{join_address(router.http_host, router.http_port)}"

    def console_of(self, router: RouterSettings) -> str:
        """The URL of a router's console."""
        return f"{self.scheme}://{join_address(router.http_host, router.metrics_port)}/"

    def dax_endpoint_of(self, node: CacheNodeSettings) -> str:
        """The URL of a cache node for DAX clients."""
        return f"{'daxs' if self.security.certificates else 'dax'}://{node.client_address}"

    def links_of(self, router_id: str) -> tuple[PrivateLink, ...]:
        """The private links that a router serves."""
        return tuple(link for link in self.private_links if (link.router or self.routers[0].id) == router_id)

    def processes_on(self, host: str) -> int:
        """How many nodes, routers and cache nodes share a machine, as far as their hosts say."""
        hosts = [*(node.host for node in self.nodes), *(router.http_host for router in self.routers)]
        return [*hosts, *(node.host for node in self.dax.nodes)].count(host)

    def node(self, node_id: str) -> NodeSettings:
        """The node with this id. Raises KeyError."""
        return next((node for node in self.nodes if node.id == node_id), None) or _missing("node", node_id)

    def az_of(self, router_id: str) -> str:
        """The AZ of a process that routes requests: a router or a cache node. Raises KeyError."""
        return next((one.az for one in self.dax.nodes if one.id == router_id), "") or self.router(router_id).az

    def router(self, router_id: str) -> RouterSettings:
        """The router with this id. Raises KeyError."""
        return next((one for one in self.routers if one.id == router_id), None) or _missing("router", router_id)


# The sections that are lists, and what they list.
LISTS: dict[str, type[BaseModel]] = {
    "nodes": NodeSettings,
    "routers": RouterSettings,
    "functions": FunctionSettings,
    "failure_destinations": DestinationSettings,
    "regions.others": OtherRegion,
    "private_links": PrivateLink,
    "dax.nodes": CacheNodeSettings,
}


class SettingsError(InvalidFile):
    """An invalid cluster.yaml."""


def _missing(kind: str, name: str) -> Any:
    raise KeyError(f"no {kind} with id {name!r} in the settings")


def _with_built_in_processes(given: dict[str, Any]) -> dict[str, Any]:
    """Fill in `nodes` and `routers` where the file omits them or leaves them empty, as in the shipped cluster.yaml."""
    nodes, routers = given.get("nodes"), given.get("routers")
    if nodes is None:
        nodes = tuple(
            NodeSettings(id=f"n{number}", az=f"az-{letter}", port=7100 + number, metrics_port=7200 + number)
            for number, letter in enumerate("abc", start=1)
        )
    try:
        # The user's nodes may have other AZs. A router in an AZ without nodes would have no local replicas.
        azs = [NodeSettings.model_validate(node).az for node in nodes] or ["az-a"]
    except (ValidationError, TypeError):
        azs = ["az-a"]  # the mistake in `nodes` is reported by the caller
    if routers is None:
        routers = (RouterSettings(id="r1", az=azs[0], http_port=8000, grpc_port=8100, metrics_port=7211),)
    return given | {"nodes": nodes, "routers": routers, "dax": _with_built_in_cache_nodes(given.get("dax", False), azs)}


def _with_built_in_cache_nodes(section: Any, azs: list[str]) -> Any:
    """`dax:` by itself, or `dax: true`, asks for the built-in cache nodes. `dax: false` asks for none."""
    if section is False:
        return {}
    section = {} if section is None or section is True else section
    if isinstance(section, dict) and section.get("nodes") is None:
        return section | {"nodes": built_in_cache_nodes(azs)}
    return section


@lru_cache(maxsize=_PARSED_FILES_MAX)
def _parse_once(text: str | bytes) -> Document:
    """Commands read the same file at every poll, and parsing is most of the cost. Do not modify the result."""
    return parse(text)


def load_settings(text: str | bytes, source: str, *, is_resolved: bool = False) -> ClusterSettings:
    """Parse and validate a cluster.yaml, its text or its bytes; `source` is the file name shown in errors.

    Raises SettingsError with every problem that can be seen at once: relations between values are checked only when
    each value is right by itself, for otherwise one mistake would be reported twice.

    `is_resolved`: the file was written by `trizone up`. If it lacks nodes or routers it is damaged, and is refused.
    """
    document = _parse_once(text)
    if document.value is None and not document.problems:
        document.value = {}
    if document.value is None:
        raise SettingsError(source, document.problems)
    if not isinstance(document.value, dict):
        problem = Problem(document.line_of(()), (), "expected a mapping of settings, such as `nodes: ...`")
        raise SettingsError(source, [problem])
    # An empty section (`limits:` with every line commented out) means its defaults.
    optional = (_SECTIONS - {"dax"}) | {"functions", "failure_destinations", "private_links"}
    value = {key: part for key, part in document.value.items() if part is not None or key not in optional}
    problems = list(document.problems)
    settings: ClusterSettings | None = None
    try:
        settings = ClusterSettings.model_validate(value if is_resolved else _with_built_in_processes(value))
    except ValidationError as error:
        known = {problem.path for problem in problems}
        found = [
            _problem(document, details) for details in error.errors(include_url=False) if not _is_redundant(details)
        ]
        problems += [problem for problem in found if problem.path not in known]
    if settings is not None:
        problems += [
            Problem(document.line_of(violation.path), violation.path, violation.reason)
            for violation in cross_checks.check(settings)
        ]
    if settings is None or problems:
        raise SettingsError(source, problems)
    return settings


_SECTIONS = frozenset(
    name
    for name, field in ClusterSettings.model_fields.items()
    if isinstance(field.annotation, type) and issubclass(field.annotation, BaseModel)
)


def _problem(document: Document, details: ErrorDetails) -> Problem:
    """One pydantic error as a problem with a line and words of ours."""
    path: Path = details["loc"]
    if details["type"] == "extra_forbidden":
        reason = "unknown key" + _suggestion(path)
    elif details["type"] == "missing":
        reason = "required key is missing"
    else:
        reason = reason_of(details)
    return Problem(document.line_of(path), path, reason)


def _is_redundant(details: ErrorDetails) -> bool:
    """Pydantic counts only valid elements: a list whose only element is wrong is also reported as too short."""
    return details["type"] == "too_short" and bool(details["input"])


def _suggestion(path: Path) -> str:
    """`; did you mean "port"?` for a misspelt key, or where a known key of another section belongs."""
    section = _fields(path[:-1])
    key = str(path[-1])
    if suggestion := did_you_mean(key, section):
        return suggestion
    homes = [name for name in sorted(_SECTIONS) if key in _fields((name,))]
    if homes:
        return f'; it belongs under "{homes[0]}"'
    return f"; valid keys: {', '.join(section)}"


def _fields(path: Path) -> list[str]:
    """The keys that may stand at `path`."""
    if not path:
        return list(ClusterSettings.model_fields)
    name = ".".join(part for part in path if isinstance(part, str))
    section = LISTS.get(name) or ClusterSettings.model_fields[str(path[0])].annotation
    return list(section.model_fields) if isinstance(section, type) and issubclass(section, BaseModel) else []
