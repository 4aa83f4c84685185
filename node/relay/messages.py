"""Sends the messages between partitions (index feeds and transaction recovery) by a detour while a link is cut.

Invariant: Raft's messages never take a detour, so a cut link has its real effect on replication. A partition message
may be lost at any point, because its sender retries.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from node.hosting.host import NodeHost
from node.membership.founding import FirstDirectories
from runtime.tasks import TaskOwner
from wire import partition_messages, services
from wire.detours import BROKEN, PROBE_S, DetourChannel, Detours
from wire.http2.unary import RepeatedCall
from wire.partition_messages import PartitionKind, PartitionMessage
from wire.replication_pb2 import PartitionFrame, PeerAck

# Once this many bytes wait for one node, further messages are dropped.
QUEUED_BYTES_MAX: Final = 4 * 1024 * 1024
# The estimated size of an encoded message apart from its body.
_OVERHEAD_BYTES: Final = 32
_SEND_TIMEOUT_S: Final = 2.0
_REQUESTS: Final = frozenset((PartitionKind.FEED, PartitionKind.OPERATION, PartitionKind.DELIVERY_QUERY))


class MessageRelay:
    def __init__(
        self,
        host: NodeHost,
        detours: Detours,
        directories: FirstDirectories,
        monotonic: Callable[[], float],
        tasks: TaskOwner,
    ) -> None:
        self._host = host
        self._detours = detours
        self._directories = directories
        self._monotonic = monotonic
        self._tasks = tasks
        # Tasks are started through this, because a simulated node's turns run outside of its event loop.
        self._call_soon = asyncio.get_running_loop().call_soon
        # By node, the time of the first request since it last sent a partition message.
        self._waiting_since: dict[str, float] = {}
        # The unsent messages and their size, for each node to which a task is sending.
        self._queued: dict[str, tuple[PartitionFrame, int]] = {}
        self._calls: dict[str, RepeatedCall] = {}
        host.divert, host.partition_message_seen = self._divert, self._seen

    def _seen(self, sender: str) -> None:
        self._waiting_since.pop(sender, None)

    def _divert(self, target: str, group_id: int, message: PartitionMessage) -> bool:
        if target not in self._detours.via:
            if message.kind in _REQUESTS:
                now = self._monotonic()
                is_late = now - self._waiting_since.setdefault(target, now) > PROBE_S
                if is_late or target in self._host.latency_watch.latencies.slow:
                    self._call_soon(self._detours.suspect, target)
            return False
        if target not in self._queued:
            self._call_soon(lambda: self._tasks.start(f"relay:{target}", self._send(target)))
        frame, size = self._queued.get(target) or (PartitionFrame(), 0)
        if size < QUEUED_BYTES_MAX:
            partition_messages.encode_into(frame, group_id, message)
            self._queued[target] = frame, size + len(message.body) + _OVERHEAD_BYTES
        return True

    async def _send(self, target: str) -> None:
        if target not in self._calls:
            channel = DetourChannel(self._detours, target)
            self._calls[target] = RepeatedCall(
                channel, services.PARTITION_MESSAGES, PartitionFrame.SerializeToString, PeerAck.FromString
            )
        while (frame := self._queued[target][0]).messages:
            self._queued[target] = PartitionFrame(), 0
            frame.sender, frame.via = self._host.settings.node_id, self._detours.via.get(target, "")
            frame.first_directories.update(self._directories.ids)
            with suppress(*BROKEN):
                await self._calls[target](frame, timeout=_SEND_TIMEOUT_S + self._detours.round_trip_s.get(target, 0.0))
        del self._queued[target]

    async def receive(self, frame: PartitionFrame, _context: Any) -> PeerAck:
        """Deliver the messages that another node has sent by a detour, unless a direct stream would refuse it."""
        is_peer = frame.sender in self._host.directory.peers
        if not is_peer or self._directories.compare(frame.sender, frame.first_directories):
            return PeerAck(accepted=False)
        if frame.via:
            self._detours.adopt(frame.sender, frame.via)
        for raw in frame.messages:
            if (message := partition_messages.decode(raw)) is not None:
                self._host.message_arrived(frame.sender, raw.group, message)
        return PeerAck(accepted=True)
