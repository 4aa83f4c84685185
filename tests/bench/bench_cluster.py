"""What the benchmark runs against: a cluster of its own, or an endpoint that is there already.

Called by run.py and compare.py. Invariant: the cluster lives in a temporary folder on free ports beside whatever runs
on this machine, is started and stopped by the same supervisor as `trizone up`, and nothing of it is left at the end,
but for the folder of one that did not start.
"""

from __future__ import annotations

import http.client
import json
import shutil
import ssl
import tempfile
import urllib.parse
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import psutil
from bench_requests import OPEN, QUERY_TABLE, TABLE, Access, RequestSet, headers, signed

from local.base.errors import EXIT_USAGE, CommandError, InterruptedByUser
from local.base.processes import ProcessRecord, ProcessTable, wait_for_end
from local.base.signals import StopRequests
from local.data_dir.folder import ClusterFolder, read_settings
from local.start.one_cluster import resolve_here
from local.supervision.supervisor import Echo, Supervisor
from runtime.clock import SystemClock
from testbed.harness.settings import free_http_port
from topology.settings.cluster import ClusterSettings
from topology.settings.security import SecuritySettings

CONFIG = Path(__file__).parents[2] / "cluster.yaml"
CALL_TIMEOUT_S = 30.0
TABLE_TIMEOUT_S = 60.0
LOOK_INTERVAL_S = 0.05


def pause(stops: StopRequests, seconds: float, records: Sequence[ProcessRecord] = ()) -> list[ProcessRecord]:
    """Wait; which of the processes have ended. Raises InterruptedByUser after Ctrl-C."""
    ended = wait_for_end(records, seconds, stops.wake)
    if stops.take():
        raise InterruptedByUser
    return ended


@dataclass(frozen=True, slots=True)
class Target:
    """Where the load goes, and whose CPU is watched."""

    host: str
    port: int
    processes: Mapping[str, psutil.Process]
    environment: Mapping[str, Any]
    # For the SDK; empty: not known.
    grpc_address: str = ""
    # Of a cluster of our own.
    folder: ClusterFolder | None = None
    supervisor: Supervisor | None = None
    access: Access = OPEN


@contextmanager
def own_cluster(
    parent: Path,
    durability: str,
    stops: StopRequests,
    say: Echo,
    *,
    partitions: int | None = None,
    archive: Mapping[str, int] | None = None,
    membership: Mapping[str, int] | None = None,
    is_encrypted: bool = False,
) -> Iterator[Target]:
    """A fresh cluster of the repository's cluster.yaml, under a temporary folder in `parent`."""
    path = Path(tempfile.mkdtemp(prefix="trizone-bench-", dir=parent))
    keys = Path(tempfile.mkdtemp(prefix="trizone-bench-", dir=parent)) if is_encrypted else None
    keep = False
    try:
        folder = ClusterFolder(path)
        folder.create()
        wanted = read_settings(CONFIG).model_copy(update={"durability": durability})
        if partitions is not None:
            count = wanted.partitions.model_copy(update={"count": partitions})
            wanted = wanted.model_copy(update={"partitions": count})
        wanted = wanted.model_copy(update={"archive": wanted.archive.model_copy(update=archive)})
        wanted = wanted.model_copy(update={"membership": wanted.membership.model_copy(update=membership)})
        if keys is not None:
            wanted = wanted.model_copy(update={"security": encrypting_all(keys)})
        with folder.lock():
            settings = _resolve(folder, wanted)
            supervisor = Supervisor(folder, settings, stops, say, die_with_parent=True)
            try:
                supervisor.up()
            except CommandError:
                # Its text points at a log in there.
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


def _resolve(folder: ClusterFolder, wanted: ClusterSettings) -> ClusterSettings:
    # One free port for each router, in a row, as `--http-port` gives them.
    resolved = resolve_here(folder, wanted, free_http_port(folder.path, len(wanted.routers)), folder.commands)
    folder.remember(resolved)
    return resolved.settings


def target_of(folder: ClusterFolder, settings: ClusterSettings) -> Target:
    """A cluster that runs."""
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
    """The type of the file system that holds `path`: on tmpfs a sync costs nothing."""
    mounts = [part for part in psutil.disk_partitions(all=True) if path.resolve().is_relative_to(part.mountpoint)]
    return max(mounts, key=lambda part: len(part.mountpoint)).fstype if mounts else "unknown"


def endpoint_target(endpoint: str) -> Target:
    """An endpoint that somebody else looks after. Raises CommandError (usage) when it cannot be one."""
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
    """Single calls to the endpoint, outside what is measured."""

    def __init__(self, target: Target, stops: StopRequests) -> None:
        self._target = target
        self._stops = stops

    def call(self, operation: str, request: dict[str, Any]) -> tuple[int, dict[str, Any]]:
        """Status and body. Raises CommandError when there is no answer of this kind."""
        host, port, access = self._target.host, self._target.port, self._target.access
        connection = http.client.HTTPConnection(host, port, timeout=CALL_TIMEOUT_S)
        if access.ca_file:
            tls = ssl.create_default_context(cafile=access.ca_file)
            connection = http.client.HTTPSConnection(host, port, timeout=CALL_TIMEOUT_S, context=tls)
        body, sent = json.dumps(request), headers(operation)
        if access.credentials is not None:
            one = signed(RequestSet("/", sent, [body]), access.credentials, host, SystemClock().wall_ms())
            sent = {**one.headers, "Authorization": one.authorizations[0]}
        try:
            connection.request("POST", "/", body, sent)
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise CommandError(f"no DynamoDB answers on {self._target.host}:{self._target.port}: {error}") from error
        finally:
            connection.close()

    def create_table(self, table: str, **members: Any) -> bool:
        """Make a table and wait until it is ACTIVE; False when it is there already."""
        key = {"pk": "S", "sk": "N"} if table == QUERY_TABLE else {"pk": "S"}
        status, answer = self.call(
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
        made = status == 200
        if not made and "ResourceInUseException" not in str(answer.get("__type")):
            raise CommandError(f"CreateTable was answered {status}: {answer}")
        deadline = SystemClock.monotonic() + TABLE_TIMEOUT_S
        while self.call("DescribeTable", {"TableName": table})[1].get("Table", {}).get("TableStatus") != "ACTIVE":
            if SystemClock.monotonic() > deadline:
                raise CommandError(f"table {table} was not ACTIVE within {TABLE_TIMEOUT_S:g} s")
            pause(self._stops, LOOK_INTERVAL_S)
        return made

    def delete_table(self, table: str) -> None:
        """Remove what `create_table` made."""
        self.call("DeleteTable", {"TableName": table})

    def read(self, key: str) -> dict[str, Any]:
        """One item, strongly."""
        request = {"TableName": TABLE, "Key": {"pk": {"S": key}}, "ConsistentRead": True}
        item: dict[str, Any] = self.call("GetItem", request)[1].get("Item", {})
        return item
