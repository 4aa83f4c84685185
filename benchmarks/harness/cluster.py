"""The target of a benchmark: a temporary cluster, or an endpoint that is already running.

Invariant: a temporary cluster has its own directory and free ports, and uses the same supervisor as `trizone up`.
Nothing of it remains afterwards, except for the directory of a cluster that failed to start.
"""

import http.client
import json
import shutil
import ssl
import tempfile
import urllib.parse
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import Any

import psutil

from benchmarks.load.requests import OPEN, QUERY_TABLE, TABLE, Access, RequestSet, headers, signed
from local.base.errors import EXIT_USAGE, CommandError, InterruptedByUser
from local.base.processes import ProcessRecord, ProcessTable, wait_for_end
from local.base.signals import StopRequests
from local.data_dir.folder import ClusterFolder
from local.settings.config_file import read_settings
from local.settings.ports import is_free, spare_ports
from local.start.one_cluster import resolve_here
from local.supervision.supervisor import Echo, Supervisor
from runtime.clock import SystemClock
from testbed.harness.settings import free_http_port, settings_text
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings
from topology.settings.security import SecuritySettings

CONFIG = Path(__file__).parents[2] / "cluster.yaml"
HOST = "127.0.0.1"
CALL_TIMEOUT_S = 30.0
TABLE_TIMEOUT_S = 60.0
POLL_INTERVAL_S = 0.05


def pause(stops: StopRequests, seconds: float, records: Sequence[ProcessRecord] = ()) -> list[ProcessRecord]:
    """Wait, and return those of the processes that have ended. Raises InterruptedByUser after Ctrl-C."""
    ended = wait_for_end(records, seconds, stops.wake)
    if stops.take():
        raise InterruptedByUser
    return ended


def free_ports(folder: Path, count: int) -> list[int]:
    """Ports that are unused now. A directory gets the same ones for as long as they are free."""
    found = list(islice((port for port in spare_ports(folder) if is_free(HOST, port)), count))
    if len(found) < count:
        raise CommandError(f"{count} free ports are needed, and there are {len(found)}")
    return found


@dataclass(frozen=True, slots=True)
class Target:
    """The address that receives the load, and the processes whose CPU time is measured."""

    host: str
    port: int
    processes: Mapping[str, psutil.Process]
    environment: Mapping[str, Any]
    # For the SDK. Empty if unknown.
    grpc_address: str = ""
    # Only for a temporary cluster.
    folder: ClusterFolder | None = None
    supervisor: Supervisor | None = None
    access: Access = OPEN


@contextmanager
def temporary_cluster(
    parent: Path,
    durability: str,
    stops: StopRequests,
    echo: Echo,
    *,
    partitions: int | None = None,
    nodes: int | None = None,
    archive: Mapping[str, int] | None = None,
    membership: Mapping[str, int] | None = None,
    is_encrypted: bool = False,
) -> Iterator[Target]:
    """Run a new cluster with the repository's cluster.yaml, in a temporary directory under `parent`."""
    path = Path(tempfile.mkdtemp(prefix="trizone-bench-", dir=parent))
    keys = Path(tempfile.mkdtemp(prefix="trizone-bench-", dir=parent)) if is_encrypted else None
    keep = False
    try:
        folder = ClusterFolder(path)
        folder.create()
        requested = read_settings(CONFIG).model_copy(update={"durability": durability})
        if nodes is not None:
            text = settings_text(nodes=nodes, routers=1, overrides={}, data_folders={})
            requested = requested.model_copy(update={"nodes": load_settings(text, CONFIG.name).nodes})
        if partitions is not None:
            count = requested.partitions.model_copy(update={"count": partitions})
            requested = requested.model_copy(update={"partitions": count})
        requested = requested.model_copy(update={"archive": requested.archive.model_copy(update=archive)})
        requested = requested.model_copy(update={"membership": requested.membership.model_copy(update=membership)})
        if keys is not None:
            requested = requested.model_copy(update={"security": encrypting_all(keys)})
        with folder.lock():
            settings = _resolve(folder, requested)
            supervisor = Supervisor(folder, settings, stops, echo, die_with_parent=True)
            try:
                supervisor.up()
            except CommandError:
                # The error message refers to a log in the directory.
                keep = True
                raise
            try:
                yield replace(target_of(folder, settings), supervisor=supervisor)
            finally:
                supervisor.stop_all()
    finally:
        if keys is not None:
            shutil.rmtree(keys)
        if not keep:
            shutil.rmtree(path)


def encrypting_all(keys: Path) -> SecuritySettings:
    """Settings that encrypt every table, with a root key in the temporary folder `keys` instead of the user's."""
    return SecuritySettings(encryption="all", root_key_file=str(keys.resolve() / "root.key"))


def _resolve(folder: ClusterFolder, requested: ClusterSettings) -> ClusterSettings:
    # One port for each router, consecutive as with `--http-port`.
    resolved = resolve_here(folder, requested, free_http_port(folder.path, len(requested.routers)), folder.commands)
    folder.remember(resolved)
    return resolved.settings


def target_of(folder: ClusterFolder, settings: ClusterSettings) -> Target:
    names = [node.id for node in settings.nodes] + [router.id for router in settings.routers]
    router = settings.routers[0]
    return Target(
        host=router.http_host,
        port=router.http_port,
        grpc_address=router.grpc_address,
        folder=folder,
        processes={record.name: psutil.Process(record.pid) for record in ProcessTable(folder.run_path).live(names)},
        environment={
            "nodes": len(settings.nodes),
            "routers": len(settings.routers),
            "partitions": settings.partitions.count,
            "leaders": settings.partitions.leaders,
            "durability": settings.durability,
            "file_system": file_system_of(folder.path),
        },
    )


def file_system_of(path: Path) -> str:
    """The type of the file system that holds `path`. On tmpfs, a sync costs nothing."""
    mounts = [part for part in psutil.disk_partitions(all=True) if path.resolve().is_relative_to(part.mountpoint)]
    return max(mounts, key=lambda part: len(part.mountpoint)).fstype if mounts else "unknown"


def endpoint_target(endpoint: str) -> Target:
    """The target for the URL of a running endpoint. Raises CommandError if the URL is invalid."""
    parts = urllib.parse.urlsplit(endpoint)
    try:
        port = parts.port
    except ValueError:
        port = None
    if parts.scheme != "http" or not parts.hostname or port is None or parts.path not in ("", "/"):
        raise CommandError(
            f"{endpoint!r} is no endpoint", hint="give it as http://127.0.0.1:8000", exit_code=EXIT_USAGE
        )
    return Target(parts.hostname, port, {}, {"endpoint": endpoint})


class Client:
    """Sends single requests that are not measured, such as those that set up a table."""

    def __init__(self, target: Target, stops: StopRequests) -> None:
        self._target = target
        self._stops = stops

    def call(self, operation: str, request: dict[str, Any]) -> tuple[int, dict[str, Any]]:
        """Return the response's status and body. Raises CommandError if there is no response with a JSON body."""
        host, port, access = self._target.host, self._target.port, self._target.access
        connection = http.client.HTTPConnection(host, port, timeout=CALL_TIMEOUT_S)
        if access.ca_file:
            tls = ssl.create_default_context(cafile=access.ca_file)
            connection = http.client.HTTPSConnection(host, port, timeout=CALL_TIMEOUT_S, context=tls)
        body, request_headers = json.dumps(request), headers(operation)
        if access.credentials is not None:
            request_set = signed(
                RequestSet("/", request_headers, [body]), access.credentials, host, SystemClock().wall_ms()
            )
            request_headers = {**request_set.headers, "Authorization": request_set.authorizations[0]}
        try:
            connection.request("POST", "/", body, request_headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise CommandError(f"no DynamoDB answers on {self._target.host}:{self._target.port}: {error}") from error
        finally:
            connection.close()

    def create_table(self, table: str, **members: Any) -> bool:
        """Create a table and wait until it is ACTIVE. Returns False if it already existed."""
        key = {"pk": "S", "sk": "N"} if table == QUERY_TABLE else {"pk": "S"}
        status, response = self.call(
            "CreateTable",
            {
                "TableName": table,
                "AttributeDefinitions": [{"AttributeName": name, "AttributeType": key[name]} for name in key],
                "KeySchema": [
                    {"AttributeName": name, "KeyType": role} for name, role in zip(key, ("HASH", "RANGE"), strict=False)
                ],
                "BillingMode": "PAY_PER_REQUEST",
                **members,
            },
        )
        created = status == 200
        if not created and "ResourceInUseException" not in str(response.get("__type")):
            raise CommandError(f"CreateTable was answered {status}: {response}")
        deadline = SystemClock.monotonic() + TABLE_TIMEOUT_S
        while self.call("DescribeTable", {"TableName": table})[1].get("Table", {}).get("TableStatus") != "ACTIVE":
            if SystemClock.monotonic() > deadline:
                raise CommandError(f"table {table} was not ACTIVE within {TABLE_TIMEOUT_S:g} s")
            pause(self._stops, POLL_INTERVAL_S)
        return created

    def delete_table(self, table: str) -> None:
        self.call("DeleteTable", {"TableName": table})

    def read(self, key: str) -> dict[str, Any]:
        """Read an item with a strongly consistent GetItem."""
        request = {"TableName": TABLE, "Key": {"pk": {"S": key}}, "ConsistentRead": True}
        item: dict[str, Any] = self.call("GetItem", request)[1].get("Item", {})
        return item
