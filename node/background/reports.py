"""Sends a node's reports to the catalog's leader, and adopts any newer catalog in a response.

Invariant: every known node is tried eventually, because all of the catalog's replicas may have moved while this node
was down. Every node, leader or not, responds with its catalog if that is newer than the sender's.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from copy import deepcopy
from typing import Any, Final

import grpc
import grpc.aio

from node.hosting.host import NodeHost
from runtime.latency import ROUND_TRIP_S_MAX
from runtime.tasks import TaskOwner
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.moves import find, holders
from wire import data_pb2, services
from wire.detours import BROKEN, DetourChannel, Detours
from wire.http2.unary import RepeatedCall, StreamChannel, UnaryChannel

_CALL_TIMEOUT_S: Final = 0.5

# A unary RPC.
Call = Callable[..., Awaitable[Any]]


def _report_stream(channel: grpc.aio.Channel | StreamChannel) -> RepeatedCall:
    encode, decode = data_pb2.NodeReport.SerializeToString, data_pb2.NodeReportReply.FromString
    return RepeatedCall(channel, services.CONTROL_REPORTS, encode, decode)


class ReportSender:
    def __init__(
        self,
        host: NodeHost,
        detours: Detours,
        open_channel: Callable[[str], grpc.aio.Channel | UnaryChannel],
        shape_call: Callable[[str, Call], Call],
    ) -> None:
        self._host = host
        self._detours = detours
        self._open_channel = open_channel
        self._shape_call = shape_call
        # By address.
        self._channels: dict[str, grpc.aio.Channel | UnaryChannel] = {}
        self._streams: dict[str, RepeatedCall] = {}
        # By node id.
        self._relayed: dict[str, RepeatedCall] = {}
        self._last_leader = ""
        self._searches = 0
        self._tasks = TaskOwner()
        # The nodes that are being asked for a first catalog in the background.
        self._fetching: set[str] = set()

    async def send(self, report: data_pb2.NodeReport) -> data_pb2.NodeReportReply | None:
        """Send a report. Returns the reply if the catalog's leader accepted it, so this node's catalog is current."""
        addresses = self._host.directory.unlisted | self._host.directory.peers
        for address in [address for address in self._channels if address not in addresses.values()]:
            self._streams.pop(address, None)
            await self._channels.pop(address).close()
        for node_id in self._candidates(list(addresses)):
            if (reply := await self._send_to(node_id, addresses[node_id], report)) is not None:
                self._last_leader = node_id
                return reply
        self._last_leader = ""
        self._searches += 1
        return None

    def _candidates(self, known: list[str]) -> list[str]:
        """Return the nodes to try as the catalog's leader: first the likely ones, then one of the remaining nodes.

        Each failed search moves on to a different remaining node. Before that one come the voters of the recovered
        partitions that this node leads, because they may be able to confirm its catalog.
        """
        host = self._host
        group = host.replicas.groups.get(CATALOG_PARTITION)
        record = find(host.catalog, CATALOG_PARTITION) if host.catalog is not None else None
        members = holders(record) if record is not None else host.settings.partitions[CATALOG_PARTITION]
        waiting = [replica.group for replica in host.terms_awaiting_catalog() if replica.group.is_leader]
        voters = [voter for one in waiting for voter in one.membership.voters]
        likely = [group.leader_id if group is not None else None, self._last_leader, *members, *voters]
        found = [node_id for node_id in dict.fromkeys(likely) if node_id is not None and node_id in known]
        others = [node_id for node_id in known if node_id not in found]
        return [*found, others[self._searches % len(others)]] if others else found

    def _call_to(self, address: str) -> Call:
        if address not in self._channels:
            channel = self._channels[address] = self._open_channel(address)
            self._streams[address] = _report_stream(channel)
        return self._streams[address]

    async def _send_to(
        self, node_id: str, address: str, report: data_pb2.NodeReport
    ) -> data_pb2.NodeReportReply | None:
        call: Call
        report = deepcopy(report)
        report.wants_whole_catalog = self._host.manager.catalog.wants_whole
        if node_id in self._detours.via:
            call = self._relayed.setdefault(node_id, _report_stream(DetourChannel(self._detours, node_id)))
            report.is_relayed = True
        else:
            call = self._shape_call(node_id, self._call_to(address))
        latencies = self._host.latency_watch.latencies
        if node_id in latencies.slow:
            self._detours.suspect(node_id)
        # A slow link may be the only way to the catalog's leader.
        relayed_s = self._detours.round_trip_s.get(node_id, 0.0)
        timeout_s = _CALL_TIMEOUT_S + (relayed_s if report.is_relayed else latencies.round_trip_s([node_id]))
        try:
            reply: data_pb2.NodeReportReply = await call(report, timeout=timeout_s)
        except BROKEN:
            self._detours.suspect(node_id)
            if self._host.catalog is None and node_id not in self._fetching and node_id not in latencies.links:
                self._fetching.add(node_id)
                self._tasks.start(f"catalog:{node_id}", self._fetch_catalog(node_id, address, report))
            return None
        if not self._take_catalog(reply):
            return None
        if not reply.accepted:
            self._take_confirmations(node_id, reply.confirmed_terms)
            return None
        self._host.space.update_peers(reply.disks)
        return reply

    def _take_confirmations(self, node_id: str, terms: Mapping[int, int]) -> None:
        """Adopt the terms for which a voter has confirmed its catalog. This node's catalog must be at least as new."""
        confirmed = {
            replica: min(term, terms[replica.group.group_id])
            for replica, term in self._host.terms_awaiting_catalog().items()
            if replica.group.group_id in terms and node_id in replica.group.membership.voters
        }
        self._host.confirm_catalog(confirmed)

    async def _fetch_catalog(self, node_id: str, address: str, report: data_pb2.NodeReport) -> None:
        """Repeat a report with enough time for a link that is too slow for a Raft stream, and so for pings.

        The search goes on meanwhile, as the node may be down.
        """
        channel = self._open_channel(address)
        try:
            call = self._shape_call(node_id, _report_stream(channel))
            with suppress(*BROKEN):
                self._take_catalog(await call(report, timeout=_CALL_TIMEOUT_S + ROUND_TRIP_S_MAX))
        finally:
            self._fetching.remove(node_id)
            await channel.close()

    def _take_catalog(self, reply: data_pb2.NodeReportReply) -> bool:
        """Adopt the reply's catalog, if it has one. Return False if it is from another cluster or unusable."""
        if reply.HasField("catalog"):
            if self._host.settings.cluster_id not in ("", reply.catalog.cluster_id):
                return False
            self._host.take_remote_catalog(reply.catalog)
            return self._host.catalog_version >= reply.catalog.version
        return True

    async def close(self) -> None:
        await self._tasks.close()
        for channel in self._channels.values():
            await channel.close()
