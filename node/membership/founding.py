"""Keeps a founding node that has lost its data from acting as if it were new (docs/decisions/0036).

Such a node could vote twice in a term, and two of them would found a second cluster. An empty founder therefore does
nothing until every other founder has confirmed that it does not know it.

A directory can still be put back after all founders were emptied, and its log entries then have the same terms and
indexes as the new cluster's. Each founder therefore gives its first data directory a random id, and nodes exchange all
known ids before any other message. Nodes that disagree about an id refuse each other's streams.

The ids are stored in META `directories`, as a JSON object keyed by node.
"""

import asyncio
import contextlib
import itertools
import os
from collections.abc import Callable, Container, Iterable, Mapping
from functools import partial
from typing import Final

import orjson

from node.membership.joining import CALL_TIMEOUT_S, RETRY_S, fetch_status
from node.storage.identity import DataMismatch
from replication.log.marks import read_mark
from replication.ports import Family, Store, StoreReader
from runtime.logs import get_logger
from topology.base.ring import PARTITIONS_MAX
from topology.settings.certificates import certificates_of
from topology.settings.cluster import ClusterSettings, NodeSettings
from topology.status.lost_writes import awaiting_founders
from wire import catalog_pb2, data_pb2, services
from wire.http2.server import PipeServer
from wire.http2.unary import UnaryChannel
from wire.levels import LEVEL
from wire.tls_roles import NODE

log = get_logger()

_KEY: Final = b"directories"
# An unresponsive founder delays a restart by this long. Its ids are compared later, when it connects.
RESTART_TIMEOUT_S: Final = 0.5
# The founders of a new cluster usually start together, and a test waits for them.
_QUICK_RETRY_S: Final = 0.005
_QUICK_ATTEMPTS: Final = 200


def stored_directories(store: StoreReader) -> dict[str, int]:
    return dict(orjson.loads(store.get(Family.META, _KEY) or b"{}"))


def identify_directory(store: Store, node_id: str, number: int) -> None:
    """Give a founder's data directory the id `number`, unless it already has an id or the node has ever lost data."""
    ids = stored_directories(store)
    # A data loss marks every possible group id, and an unused id keeps its mark forever.
    has_lost_data = read_mark(store, PARTITIONS_MAX) is not None
    if node_id not in ids and not has_lost_data:
        store.put(Family.META, _KEY, orjson.dumps(ids | {node_id: number}))
        store.write_batch()
        store.sync()


def _differing(known: Mapping[str, int], others: Mapping[str, int]) -> list[str]:
    return sorted(name for name, number in known.items() if others.get(name, number) != number)


def _explain(node_id: str, peer: str, differing: list[str]) -> str:
    if node_id in differing:
        return (
            f"node {node_id} has run in this cluster before, with another data directory, which node {peer} remembers; "
            "restore that directory or, if its data is lost, start the node on an empty one with --rebuild"
        )
    return (
        f"the data of nodes {node_id} and {peer} belongs to different clusters, because {' and '.join(differing)} "
        "started on empty data directories without --rebuild; restore the earlier directories or, to discard the "
        f"data of {node_id}, start it on an empty directory with --rebuild"
    )


class FirstDirectories:
    """The id of each founder's first data directory, as far as this node knows. `ids` is changed in place."""

    def __init__(
        self, node_id: str, founders: Container[str], store: Store, stop_process: Callable[[BaseException], None]
    ) -> None:
        self._node_id = node_id
        self._founders = founders
        self._store = store
        self._stop_process = stop_process
        self.ids = stored_directories(store)

    def compare(self, peer: str, ids: Mapping[str, int]) -> str:
        """Merge the directory ids that a connecting peer knows. Return the reason to refuse the peer, or "" to accept
        it.

        Stops the process if the peer has a different id for this node's directory. New ids are added to the write batch
        before the peer's messages are handled, so the ids reach the disk no later than the peer's log entries.
        """
        if differing := _differing(self.ids, ids):
            if self._node_id in differing:
                self._stop_process(DataMismatch(_explain(self._node_id, peer, differing)))
            return _explain(peer, self._node_id, differing)
        if new := {name: ids[name] for name in ids if name in self._founders and name not in self.ids}:
            self.ids.update(new)
            self._store.put(Family.META, _KEY, orjson.dumps(self.ids))
        return ""


async def other_statuses(
    settings: ClusterSettings, node_id: str, cluster_id: str, timeout_s: float, joined: Iterable[catalog_pb2.Node] = ()
) -> list[data_pb2.NodeStatus]:
    """The status of the other founders and `joined` nodes that respond in time. After a restart, it has no catalog."""
    open_channel = partial(UnaryChannel, certificates=certificates_of(settings, NODE, node_id))

    async def status_of(address: str) -> data_pb2.NodeStatus | None:
        with contextlib.suppress(TimeoutError):
            return await asyncio.wait_for(fetch_status(address, open_channel), timeout_s)
        return None

    addresses = {node.id: node.address for node in joined} | {node.id: node.address for node in settings.nodes}
    replies = await asyncio.gather(*(status_of(address) for other, address in addresses.items() if other != node_id))
    return [status for status in replies if status is not None and status.cluster_id == cluster_id]


async def await_founders(settings: ClusterSettings, node: NodeSettings, cluster_id: str) -> None:
    """Wait until every other founder has confirmed that this empty node is new. Raises DataMismatch if it is not.

    Meanwhile the node serves only its status, which is how it confirms the same to the other empty founders.
    """
    awaited = {other.id for other in settings.nodes} - {node.id}

    async def own_status(_request: object, _context: object) -> data_pb2.NodeStatus:
        status = data_pb2.NodeStatus(node_id=node.id, az=node.az, cluster_id=cluster_id, pid=os.getpid())
        status.program_level = LEVEL
        status.awaited_founders.extend(sorted(awaited))
        return status

    certificates = certificates_of(settings, NODE, node.id)
    server = PipeServer(tls=certificates.server("h2", "required") if certificates is not None else None)
    handlers = services.unary_handlers({services.ADMIN_STATUS: (data_pb2.StatusRequest.FromString, own_status)})
    server.add_generic_rpc_handlers(handlers)
    services.listen(server, node.bind_host, node.port)
    await server.start()
    try:
        for attempt in itertools.count():
            for status in await other_statuses(settings, node.id, cluster_id, CALL_TIMEOUT_S):
                if node.id in status.founders_met or node.id in status.first_directories:
                    raise DataMismatch(
                        f"node {node.id} has run in this cluster before, but its data directory is empty; "
                        "if its data is lost, start it with --rebuild"
                    )
                awaited.discard(status.node_id)
            if not awaited:
                return
            if attempt == _QUICK_ATTEMPTS:
                log.warning("founders_awaited", reason=awaiting_founders(node.id, sorted(awaited)).text)
            await asyncio.sleep(_QUICK_RETRY_S if attempt < _QUICK_ATTEMPTS else RETRY_S)
    finally:
        await server.stop(grace=RETRY_S)


async def check_restart(settings: ClusterSettings, node_id: str, cluster_id: str, store: StoreReader) -> None:
    """Raise DataMismatch if the other founding nodes now run a different cluster than the one in `store`.

    The routers of that cluster must not see this node's data.
    """
    if known := stored_directories(store):
        for status in await other_statuses(settings, node_id, cluster_id, RESTART_TIMEOUT_S):
            # A node that has founded nothing yet stops itself when this node connects.
            has_cluster = status.catalog_version or any(replica.applied_index > 1 for replica in status.replicas)
            if has_cluster and (differing := _differing(known, status.first_directories)):
                raise DataMismatch(_explain(node_id, status.node_id, differing))
