"""The state of a cluster's encryption, from the reports of its routers and the status of its nodes.

Used by `trizone status`, `trizone encryption` and `trizone doctor`. Invariant: it contains no secrets.
"""

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace

from local.clients.console_api import ConsoleApi, NoResponse, Refused
from local.clients.status_probe import NodeResponse, RouterResponse
from runtime.json_type import Json
from topology.settings.cluster import ClusterSettings, RouterSettings
from topology.status.health import listed
from topology.status.problems import Problem, node_key_problems, router_key_problems, table_key_problems
from wire import data_pb2

REPORT_TIMEOUT_S = 3.5
_TABLE_LINES_MAX = 10


@dataclass(frozen=True, slots=True)
class EncryptedTable:
    region: str
    name: str
    # encrypted or encrypting.
    state: str
    table_status: str
    # Empty for the AWS owned key.
    key_arn: str
    key_problem: str

    @property
    def key(self) -> str:
        return self.key_arn or "the AWS owned key"


@dataclass(frozen=True, slots=True)
class NodeKey:
    id: str
    up: bool
    # The version of the root key that protects the node's store. Empty if the node is down or has encrypted nothing.
    root_key_id: str
    is_rewriting: bool
    problem: str


@dataclass(frozen=True, slots=True)
class EncryptionStatus:
    # Empty if the cluster has never encrypted anything.
    root_key_id: str
    # The path of each router's root key file.
    root_key_files: dict[str, str]
    encrypts_all: bool
    kms: str
    tables: tuple[EncryptedTable, ...]
    nodes: tuple[NodeKey, ...]
    problems: tuple[Problem, ...]

    def to_json(self) -> Json:
        return asdict(self) | {"problems": [one.text for one in self.problems]}

    @property
    def rewriting(self) -> list[str]:
        """The running nodes that still have data to encrypt under the current root key."""
        return [node.id for node in self.nodes if node.is_rewriting or node.root_key_id not in ("", self.root_key_id)]


def may_encrypt(settings: ClusterSettings, nodes: Sequence[NodeResponse]) -> bool:
    """Whether encryption may be in use, so that the routers have to be queried about it."""
    in_use = any(node.status is not None and node.status.HasField("encryption") for node in nodes)
    return in_use or settings.security.encryption == "all"


def query_encryption(
    settings: ClusterSettings, cluster_id: str, nodes: Sequence[NodeResponse], routers: Sequence[RouterResponse]
) -> EncryptionStatus:
    """Query every router that accepts writes, because each has its own root key file. Raises NoResponse if all fail."""

    def query(router: RouterSettings) -> Json | str:
        try:
            return ConsoleApi(settings, router, cluster_id, REPORT_TIMEOUT_S).post("encryption")
        except (NoResponse, Refused) as error:
            return str(error)

    serving = [settings.router(one.router_id) for one in routers if one.takes_writes]
    if not serving:
        raise NoResponse("no router accepts writes")
    with ThreadPoolExecutor(len(serving)) as pool:
        responses = dict(zip((router.id for router in serving), pool.map(query, serving), strict=True))
    reports = {name: one for name, one in responses.items() if not isinstance(one, str)}
    if not reports:
        raise NoResponse(responses[serving[0].id])
    status = encryption_status(next(iter(reports.values())), reports, nodes)
    is_explained = any(report["RouterProblem"] for report in reports.values())
    if settings.security.encryption == "all" and not status.encrypts_all and not is_explained:
        pending = Problem("restart", "`security.encryption: all` is not in effect until the routers are restarted")
        return replace(status, problems=(*status.problems, pending))
    return status


def encryption_status(report: Json, routers: Mapping[str, Json], nodes: Sequence[NodeResponse]) -> EncryptionStatus:
    """Combine an encryption report (topology.status.table_status) with the routers' /api/encryption responses."""
    tables = tuple(
        EncryptedTable(
            *(row["Region"], row["TableName"], row["State"], row["TableStatus"]),
            key_arn=row.get("KeyArn", ""),
            key_problem=row.get("KeyProblem", ""),
        )
        for row in report["Tables"]
    )
    problems = (
        *table_key_problems(report),
        *(problem for name, own in routers.items() for problem in router_key_problems(f"router {name}", own)),
        *node_key_problems(node.status for node in nodes if node.status is not None),
        *_delays(tables, [node.node_id for node in nodes if node.status is None]),
    )
    files = {name: own["RootKeyFile"] for name, own in routers.items()}
    rows = tuple(map(_node_key, nodes))
    return EncryptionStatus(report["RootKeyId"], files, report["EncryptsAll"], report["Kms"], tables, rows, problems)


def _node_key(node: NodeResponse) -> NodeKey:
    own = node.status.encryption if node.status is not None else data_pb2.NodeEncryption()
    return NodeKey(node.node_id, node.status is not None, own.root_key_id, own.is_rewriting, own.problem)


def being_encrypted(tables: Sequence[EncryptedTable]) -> list[str]:
    """Return the names of the tables that may still have plaintext on the nodes."""
    return [table.name for table in tables if table.state == "encrypting" and table.table_status != "CREATING"]


def _delays(tables: Sequence[EncryptedTable], down: Sequence[str]) -> Iterator[Problem]:
    """Report the down nodes that delay an encryption, because every node must purge the table's plaintext."""
    waiting = being_encrypted(tables)
    for node in down if waiting else ():
        yield Problem(
            "delayed", f"the encryption of {listed(waiting)} cannot finish while node {node} is not responding"
        )


def table_lines(status: EncryptionStatus) -> list[str]:
    """Return one line of table names for each combination of encryption state and KMS key."""
    groups: dict[tuple[str, str], list[str]] = {}
    has_regions = len({table.region for table in status.tables}) > 1
    for table in status.tables:
        name = f"{table.name} in {table.region}" if has_regions else table.name
        groups.setdefault((table.state, table.key), []).append(name)
    return [
        f"{'encrypted' if state == 'encrypted' else 'being encrypted'} under {key}: {listed(names)}"
        for (state, key), names in sorted(groups.items())
    ]


def key_line(status: EncryptionStatus) -> str:
    """Return the status line with the scope of encryption, the root key and the KMS."""
    files = ", ".join(dict.fromkeys(status.root_key_files.values()))
    scope = "all tables" if status.encrypts_all else "on request"
    return f"encryption: {scope}; root key {files} (version {status.root_key_id}); KMS: {status.kms}"


def summary_lines(status: EncryptionStatus, list_command: str) -> list[str]:
    """Return the encryption lines of `trizone status`. `list_command` is the command that lists all tables."""
    lines = table_lines(status)
    if len(lines) > _TABLE_LINES_MAX:
        lines[_TABLE_LINES_MAX:] = [f"for the other encrypted tables, run `{list_command}`"]
    if status.rewriting:
        lines.append(f"encrypting existing data on {', '.join(status.rewriting)}")
    return [key_line(status), *lines] if status.root_key_id else []
