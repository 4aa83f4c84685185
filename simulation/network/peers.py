"""Streams between simulated nodes, which guarantee only invariant 3 of docs/development/architecture.md.

They behave like replication.transport.grpc over TCP. Each connection is FIFO, and epochs fence old connections. The two
ends notice a break at different times, and only a prefix of the messages in flight arrives. Messages are serialized to
the same bytes as in the real transport.
"""

import math
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING

from replication.messages import PeerMessage, decode, encode_into
from simulation.base.world import World
from simulation.network.cuts import Cuts
from simulation.safety.checks import Checks
from wire import replication_pb2
from wire.partition_messages import PartitionKind

if TYPE_CHECKING:
    from simulation.cluster.process import Process

RECONNECT_DELAY_S = 0.1
HELLO_TIMEOUT_S = 2.0
# Delays until a break is noticed: quickly after a reset, or late if only a keepalive reveals it.
NOTICED_AT_ONCE_S = (0.001, 0.02)
NOTICED_LATE_S = (0.2, 2.5)
_LONG_LATENCY_PROBABILITY = 0.02
_LONG_LATENCY_S = 0.05
# An index feed may arrive again much later, as if a deposed and partitioned leader had sent it too.
_LATE_FEED_PROBABILITY = 0.05
_LATE_FEED_S = (0.01, 2.0)
# The delay until a lost packet is retransmitted. Later data waits behind it.
_RETRANSMISSION_S = (0.2, 0.5)
# The number of messages of a broken stream that may be resent on the next one.
RESENT_MESSAGES_MAX = 12


class Stream:
    __slots__ = (
        "busy_until",
        "delivered",
        "directories",
        "epoch",
        "is_broken",
        "is_ended_at_target",
        "is_up",
        "last_arrival",
        "lost_from",
        "recent",
        "sent",
        "source",
        "stalled",
        "target",
    )

    def __init__(self, source: Process, target: Process, epoch: int) -> None:
        self.source = source
        self.target = target
        self.epoch = epoch
        # The ids of the founders' first data directories, as sent in the stream's hello.
        self.directories = dict(source.directories.ids)
        self.is_up = False
        self.is_broken = False
        self.is_ended_at_target = False
        self.sent = 0
        self.delivered = 0
        # Set when the stream breaks: messages with this number or a higher one are lost.
        self.lost_from = -1
        self.busy_until = self.last_arrival = 0.0
        self.stalled: list[tuple[int, bytes]] = []
        self.recent: deque[bytes] = deque(maxlen=RESENT_MESSAGES_MAX)


class Network:
    def __init__(self, world: World, checks: Checks, latency_s: float, resend_probability: float = 0.0) -> None:
        self._world = world
        self._checks = checks
        self._latency_s = latency_s
        # The bandwidth of each stream.
        self.bytes_per_s = math.inf
        self._resend_probability = resend_probability
        # (source, target) -> the sending process and the last messages of its broken stream.
        self._unconfirmed: dict[tuple[str, str], tuple[Process, list[bytes]]] = {}
        self._randomness = world.random_stream("network")
        self._processes: dict[str, Process] = {}
        self._streams: dict[tuple[str, str], Stream] = {}
        self._epochs: dict[tuple[str, str], int] = {}
        self._cuts = Cuts(world, self._release)
        # Called with the source and target of a link that is no longer cut.
        self.on_healed: Callable[[tuple[str, str]], None] = lambda _pair: None
        self._slow: dict[tuple[str, str], tuple[float, float]] = {}
        self._lossy: dict[tuple[str, str], tuple[float, float]] = {}
        # By process, when the last of its messages that a slow or lossy link has delayed arrives.
        self.slowed_until: dict[str, float] = {}

    # ------------------------------------------------------------------ processes
    def process_started(self, process: Process) -> None:
        """Register a new process and dial its peers. The peers reach it through their own reconnect attempts."""
        self._processes[process.node_id] = process
        self.follow_directory(process)

    def follow_directory(self, process: Process) -> None:
        """Keep one link to each peer in the process's directory, and close all others."""
        peers = process.host.directory.peers
        for stream in [s for s in self._streams.values() if s.source is process and s.target.node_id not in peers]:
            self._break(stream, 0.0, self._notice_delay())
        for peer in peers:
            if peer not in process.dialled:
                process.dialled.add(peer)
                self._dial(process, peer)

    def process_died(self, process: Process) -> None:
        """Break every stream to or from the process."""
        del self._processes[process.node_id]
        for stream in [s for s in self._streams.values() if s.source is process or s.target is process]:
            self._break(stream, self._notice_delay(), self._notice_delay())

    def _notice_delay(self) -> float:
        bounds = NOTICED_AT_ONCE_S if self._randomness.random() < 0.7 else NOTICED_LATE_S
        return self._randomness.uniform(*bounds)

    # ------------------------------------------------------------------ connections
    def is_cut(self, source: str, target: str) -> bool:
        return (source, target) in self._cuts

    def delay_s(self, source: str, target: str) -> float:
        """Return the extra delay of a slow link. It applies to the streams of routers and to calls too."""
        slow_until, extra_s = self._slow.get((source, target), (0.0, 0.0))
        return extra_s if self._world.now < slow_until else 0.0

    def delay_message(self, source: str, target: str, retransmission_s: float = 0.0) -> float:
        """Return the extra delay of a message that is sent now, and record when that delay ends."""
        if delay_s := self.delay_s(source, target) + retransmission_s:
            for name in (source, target):
                self.slowed_until[name] = max(self.slowed_until.get(name, 0.0), self._world.now + delay_s)
        return delay_s

    def longest_delay_s(self, name: str) -> float:
        """Return the longest extra delay on the links of a process."""
        return max((self.delay_s(*link) for link in self._slow if name in link), default=0.0)

    def sync_delay_s(self, node_id: str) -> float:
        return self._processes[node_id].machine.sync_delay_s if node_id in self._processes else 0.0

    def is_connected(self, source: str, target: str) -> bool:
        stream = self._streams.get((source, target))
        return stream is not None and stream.is_up

    def is_working(self, source: str, target: str) -> bool:
        """Whether the stream is up and has not broken. Its sender may notice a break only later."""
        return self.is_connected(source, target) and not self._streams[source, target].is_broken

    def backlog_s(self, source: str, target: str) -> float:
        """Return the time until everything that `source` has sent to `target` has arrived."""
        stream = self._streams.get((source, target))
        return 0.0 if stream is None else max(0.0, stream.last_arrival - self._world.now)

    def _latency(self, source: str, target: str) -> float:
        latency = self._randomness.uniform(0.2, 1.8) * self._latency_s
        if self._randomness.random() < _LONG_LATENCY_PROBABILITY:
            latency += self._randomness.uniform(0.0, _LONG_LATENCY_S)
        lossy_until, probability = self._lossy.get((source, target), (0.0, 0.0))
        is_lost = self._world.now < lossy_until and self._randomness.random() < probability
        retransmission_s = self._randomness.uniform(*_RETRANSMISSION_S) if is_lost else 0.0
        return latency + self.delay_message(source, target, retransmission_s)

    def _dial(self, process: Process, peer: str) -> None:
        if not process.is_alive:
            return
        if peer not in process.host.directory.peers:
            process.dialled.remove(peer)
            return
        target = self._processes.get(peer)
        pair = (process.node_id, peer)
        if target is None or self.is_cut(*pair) or self.is_cut(peer, process.node_id):
            self._world.at(RECONNECT_DELAY_S, lambda: self._dial(process, peer))
            return
        self._epochs[pair] = self._epochs.get(pair, 0) + 1
        stream = self._streams[pair] = Stream(process, target, self._epochs[pair])
        self._world.at(self._latency(*pair), lambda: target.post(lambda: self._hello(stream)))
        self._world.at(HELLO_TIMEOUT_S, lambda: process.post(lambda: self._hello_timed_out(stream)))

    def _hello(self, stream: Stream) -> None:
        accepted, source = stream.target.accepted_epochs, stream.source.node_id
        if stream.is_broken or stream.epoch <= accepted.get(source, 0):
            return
        directory = stream.target.host.directory
        directory.note_address(source, stream.source.machine.address)
        if source not in directory.peers or stream.target.directories.compare(source, stream.directories):
            self._break(stream, self._latency(stream.target.node_id, source), 0.0)
            return
        accepted[source] = stream.epoch
        back = self._latency(stream.target.node_id, source)
        self._world.at(back, lambda: stream.source.post(lambda: self._connected(stream)))

    def _connected(self, stream: Stream) -> None:
        pair = (stream.source.node_id, stream.target.node_id)
        if self._streams.get(pair) is stream and not stream.is_broken:
            stream.is_up = True
            self._world.trace_event(f"link {pair[0]}>{pair[1]} is up with epoch {stream.epoch}")
            process, messages = self._unconfirmed.pop(pair, (stream.source, []))
            if process is stream.source and self._randomness.random() < self._resend_probability:
                # Resend in order and before any new message, the only kind of duplication that invariant 3 allows.
                for data in messages[self._randomness.randint(0, len(messages)) :]:
                    self._transmit(stream, data)
            stream.source.host.peer_connected(pair[1])

    def _hello_timed_out(self, stream: Stream) -> None:
        if not stream.is_up and not stream.is_broken:
            self._break(stream, 0.0, 0.0)

    def _break(self, stream: Stream, dialler_delay: float, acceptor_delay: float) -> None:
        """Break a stream. A random prefix of the messages in flight arrives, and each end notices after a delay."""
        if stream.is_broken:
            return
        stream.is_broken = True
        stalled = len(stream.stalled)
        stream.stalled.clear()
        in_flight = 0 if stalled else stream.sent - stream.delivered
        stream.lost_from = stream.delivered + self._randomness.randint(0, in_flight)
        world = self._world
        world.at(dialler_delay, lambda: stream.source.post(lambda: self._ended_at_dialler(stream)))
        acceptor_delay = max(acceptor_delay, stream.last_arrival - world.now + 1e-6)
        world.at(acceptor_delay, lambda: stream.target.post(lambda: self._ended_at_acceptor(stream)))

    def _ended_at_dialler(self, stream: Stream) -> None:
        source, target = stream.source, stream.target.node_id
        if self._streams.get((source.node_id, target)) is not stream:
            return
        del self._streams[source.node_id, target]
        if stream.is_up:
            stream.is_up = False
            self._unconfirmed[source.node_id, target] = (source, list(stream.recent))
            self._world.trace_event(f"link {source.node_id}>{target} is down at the sender")
            source.host.peer_disconnected(target)
        self._world.at(RECONNECT_DELAY_S, lambda: self._dial(source, target))

    def _ended_at_acceptor(self, stream: Stream) -> None:
        stream.is_ended_at_target = True
        source = stream.source.node_id
        if stream.target.accepted_epochs.get(source) == stream.epoch:
            self._world.trace_event(f"link {source}>{stream.target.node_id} is down at the receiver")
            stream.target.host.peer_lost(source)

    # ------------------------------------------------------------------ messages
    def send(self, source: Process, target: str, group_id: int, message: PeerMessage) -> None:
        """Send a message, or drop it if the stream is not up."""
        source.machine.checks.message_sent(source, target, group_id, message)
        stream = self._streams.get((source.node_id, target))
        if stream is None or stream.source is not source or not stream.is_up:
            return
        frame = replication_pb2.PeerFrame()
        encode_into(frame, group_id, message)
        self._transmit(stream, frame.SerializeToString())

    def _transmit(self, stream: Stream, data: bytes) -> None:
        number = stream.sent
        stream.sent += 1
        stream.recent.append(data)
        stream.busy_until = max(stream.busy_until, self._world.now) + len(data) / self.bytes_per_s
        arrival = stream.busy_until + self._latency(stream.source.node_id, stream.target.node_id)
        stream.last_arrival = arrival = max(arrival, stream.last_arrival + 1e-7)
        self._world.at(arrival - self._world.now, lambda: self._arrive(stream, number, data))

    def _arrive(self, stream: Stream, number: int, data: bytes) -> None:
        if stream.is_broken and number >= stream.lost_from:
            return
        if self.is_cut(stream.source.node_id, stream.target.node_id):
            stream.stalled.append((number, data))
            return
        self._deliver(stream, number, data)

    def _deliver(self, stream: Stream, number: int, data: bytes) -> None:
        stream.delivered += 1
        stream.target.post(lambda: self._receive(stream, number, data))

    def _receive(self, stream: Stream, number: int, data: bytes) -> None:
        source, target = stream.source.node_id, stream.target
        if stream.is_ended_at_target or target.accepted_epochs.get(source) != stream.epoch:
            return
        if stream.source.machine.checks is not target.machine.checks:
            raise self._world.violation(f"{target.node_id} accepts messages from {source} of another cluster")
        self._checks.frame_received(source, target, stream.epoch, number)
        self._world.add_to_digest(data)
        for raw in replication_pb2.PeerFrame.FromString(data).messages:
            message = decode(raw)
            self._world.trace_event("{}>{} group {}: {!r}", source, target.node_id, raw.group, message, group=raw.group)
            target.host.message_arrived(source, raw.group, message)
            if message.kind is PartitionKind.FEED and self._randomness.random() < _LATE_FEED_PROBABILITY:
                self._repeat_late(source, target, raw.group, message)

    def _repeat_late(self, source: str, target: Process, group_id: int, message: PeerMessage) -> None:
        delay_s = self._randomness.uniform(*_LATE_FEED_S)
        self._world.at(delay_s, lambda: target.post(lambda: target.host.message_arrived(source, group_id, message)))

    # ------------------------------------------------------------------ faults
    def reset(self, source: str, target: str) -> None:
        """Break the stream from `source` to `target`, as a TCP reset does."""
        stream = self._streams.get((source, target))
        if stream is not None:
            self._break(stream, self._notice_delay(), self._notice_delay())

    def cut(self, source: str, target: str, seconds: float) -> None:
        """Block traffic in one direction for `seconds`. Streams break if the cut outlasts their keepalive."""
        pair = (source, target)
        self._cuts.add(pair, seconds)
        self._watch(pair, pair)
        if self._randomness.random() < 0.5:
            # Keepalives need both directions, so the cut may break the reverse stream too.
            self._watch((target, source), pair)

    def silence(self, source: str, target: str) -> None:
        """Block traffic in one direction until it is healed, without breaking any stream."""
        self._cuts.add((source, target), None)

    def _watch(self, victim: tuple[str, str], cut: tuple[str, str]) -> None:
        stream = self._streams.get(victim)
        if stream is None:
            return

        def keepalive_missed() -> None:
            if self.is_cut(*cut):
                self._break(stream, 0.0, self._notice_delay())

        self._world.at(self._randomness.uniform(*NOTICED_LATE_S), keepalive_missed)

    def _release(self, pair: tuple[str, str]) -> None:
        self.on_healed(pair)
        stream = self._streams.get(pair)
        if stream is not None and not stream.is_broken:
            stalled, stream.stalled = stream.stalled, []
            for number, data in stalled:
                self._deliver(stream, number, data)

    def slow(self, source: str, target: str, seconds: float, extra_s: float) -> None:
        """Delay every message in one direction by `extra_s`, for `seconds`."""
        self._slow[source, target] = (self._world.now + seconds, extra_s)

    def lossy(self, source: str, target: str, seconds: float, probability: float) -> None:
        """For `seconds`, make each message in one direction wait for a retransmission with the given probability."""
        self._lossy[source, target] = (self._world.now + seconds, probability)

    def heal(self, source: str, target: str) -> None:
        self._cuts.heal((source, target))

    def heal_all(self) -> None:
        self._slow.clear()
        self._lossy.clear()
        self._cuts.heal_all()
