"""Finds a way around a cut or slow link, and opens streams along it. Routers and nodes use it (docs/decisions/0045).

A detour leads through one other node, which relays the stream (node.relay.service). The two ends speak the same
protocol as on a direct stream. Invariant: nothing is sent until a caller suspects a link, and a detour ends as soon as
the direct link is about as fast again.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

import grpc.aio
from h2.exceptions import ProtocolError

from runtime.latency import slow_above_s
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from wire.data_pb2 import RelayFrame, RelayHello
from wire.http2.unary import UnaryChannel

log = get_logger()

# A link whose round trip takes longer than this counts as cut.
PROBE_S: Final = 0.5
# A probe that returns within this time counts if no other is faster.
SLOW_PROBE_S: Final = 5.0
# How many neighbors one check tries, at the same time. The next check continues with the others.
RELAYS_PROBED_MAX: Final = 4
# A direct link is slow if this many probes in a row take clearly longer than the recent ones along a detour.
_PROBES_COMPARED: Final = 3
# The pause between two checks of one link.
RECHECK_S: Final = 0.5
# The exceptions with which the network or a node can end a relayed stream.
BROKEN: Final = (grpc.aio.AioRpcError, ProtocolError, OSError)

_Probe = asyncio.Task[tuple[float, str] | None]


def _cancel(probes: list[_Probe]) -> None:
    while probes:
        probes.pop().cancel()


class Detours:
    """The detours of one process."""

    def __init__(
        self,
        hello: RelayHello,
        method: str,
        addresses: Callable[[], Mapping[str, str]],
        neighbors: Callable[[], Iterable[str]],
        open_channel: Callable[[str], grpc.aio.Channel | UnaryChannel],
        tasks: TaskOwner,
        shape: Callable[[str, Any], Any] = lambda _node_id, call: call,
    ) -> None:
        """`hello` identifies this process, and `method` is the relay method that it may call.

        `neighbors` returns the nodes to which it has a direct stream. `shape` wraps each stream, for fault injection.
        """
        self._hello = hello
        self._method = method
        self._addresses = addresses
        self._neighbors = neighbors
        self._open_channel = open_channel
        self._tasks = tasks
        self._shape = shape
        # For each node that is reached by a detour, the node that relays.
        self.via: dict[str, str] = {}
        # The latest round trip along a detour to each node that is being checked.
        self.round_trip_s: dict[str, float] = {}
        self._checked: set[str] = set()
        self._attempts: dict[str, int] = {}
        # By address.
        self._channels: dict[str, grpc.aio.Channel | UnaryChannel] = {}
        self._is_closed = False

    async def run(self) -> None:
        """Close the connections when cancelled."""
        try:
            await asyncio.Event().wait()
        finally:
            self._is_closed = True
            for channel in list(self._channels.values()):
                await channel.close()

    def suspect(self, target: str) -> None:
        """Check the link to a node that has failed to respond, unless it is already being checked."""
        if target not in self._checked and not self._is_closed:
            self._checked.add(target)
            self._tasks.start(f"detour:{target}", self._follow(target))

    def adopt(self, target: str, via: str) -> None:
        """Use the detour by which `target` has just reached this node, so that responses are not lost."""
        if target not in self._checked:
            self.suspect(target)
            if target in self._checked:
                self._set(target, via)

    async def _follow(self, target: str) -> None:
        failures, relayed_s, late = 0, deque[float](maxlen=_PROBES_COMPARED), list[_Probe]()
        try:
            while True:
                via = await self._choose(target, relayed_s, late)
                failures = failures + 1 if via is None else 0
                # A busy machine can make every probe of one round late, which should not end a detour.
                if failures != 1:
                    self._set(target, via or "")
                await asyncio.sleep(RECHECK_S)
                if target not in self.via and not (late and failures * (PROBE_S + RECHECK_S) <= SLOW_PROBE_S):
                    break
        finally:
            _cancel(late)
        self._checked.remove(target)
        self.round_trip_s.pop(target, None)
        for address in [address for address in self._channels if address not in self._addresses().values()]:
            if (channel := self._channels.pop(address, None)) is not None:
                await channel.close()

    def _set(self, target: str, via: str) -> None:
        if via != self.via.pop(target, ""):
            log.warning("detour_started" if via else "detour_ended", node=target, via=via)
        if via:
            self.via[target] = via

    async def _choose(self, target: str, relayed_s: deque[float], late: list[_Probe]) -> str | None:
        """Return the node through which to reach `target`, "" for the direct link, or None if no detour was found.

        The direct link is probed last. Otherwise a node that was only paused or restarting would get a detour.
        `late` keeps the probes that have not returned in time, because the only detour may lead through a slow node.
        """
        current = self.via.get(target, "")
        others = [node_id for node_id in self._neighbors() if node_id not in (target, current, *self.via)]
        attempt = self._attempts[target] = self._attempts.get(target, -1) + 1
        first = attempt * RELAYS_PROBED_MAX % max(1, len(others))
        for relays in ([current] if current else [], (others[first:] + others[:first])[:RELAYS_PROBED_MAX]):
            if found := await self._first_to_reach(target, relays, late):
                _cancel(late)
                break
        else:
            found = min(filter(None, [probe.result() for probe in late if probe.done()]), default=None)
            late[:] = [probe for probe in late if not probe.done()]
        if found is None:
            return None
        self.round_trip_s[target], via = found
        relayed_s.append(self.round_trip_s[target])
        return "" if await self._is_direct_fast(target, slow_above_s(min(relayed_s))) else via

    async def _is_direct_fast(self, target: str, limit_s: float) -> bool:
        """Whether the direct link responds, and at least once within `limit_s`."""
        for _ in range(_PROBES_COMPARED):
            found = await self._probe(target, target, max(PROBE_S, limit_s))
            if found is None or found[0] <= limit_s:
                return found is not None
        return False

    async def _first_to_reach(self, target: str, relays: list[str], late: list[_Probe]) -> tuple[float, str] | None:
        probes = [asyncio.ensure_future(self._probe(target, via, SLOW_PROBE_S)) for via in relays]
        late += probes
        with suppress(TimeoutError):
            for probe in asyncio.as_completed(probes, timeout=PROBE_S):
                if found := await probe:
                    return found
        return None

    async def _probe(self, target: str, first_hop: str, timeout_s: float) -> tuple[float, str] | None:
        """Return the round trip and `first_hop` if `target` responds through it in time."""
        time = asyncio.get_running_loop().time
        with suppress(*BROKEN):
            call, started = self.dial(first_hop), time()
            try:
                async with asyncio.timeout(timeout_s):
                    await call.write(RelayFrame(hello=self.hello_to(target, "")))
                    response = await call.read()
                return (time() - started, first_hop) if isinstance(response, RelayFrame) else None
            finally:
                call.cancel()
        return None

    def hello_to(self, target: str, method: str) -> RelayHello:
        return RelayHello(sender=self._hello.sender, cluster_id=self._hello.cluster_id, target=target, method=method)

    def dial(self, node_id: str) -> Any:
        """Open a stream of RelayFrames to a node. Raises ConnectionError if its address is unknown."""
        if self._is_closed or (address := self._addresses().get(node_id)) is None:
            raise ConnectionError(f"there is no link to node {node_id}")
        if address not in self._channels:
            self._channels[address] = self._open_channel(address)
        start: Any = self._channels[address].stream_stream(
            self._method, request_serializer=RelayFrame.SerializeToString, response_deserializer=RelayFrame.FromString
        )
        return self._shape(node_id, start())


class DetourChannel:
    """A channel to one node, with the interface of grpc.aio's. Each new stream takes the detour that is current."""

    def __init__(self, detours: Detours, target: str) -> None:
        self._detours = detours
        self._target = target

    async def __aenter__(self) -> DetourChannel:
        return self

    async def __aexit__(self, *_: object) -> None:
        """The connections belong to Detours."""

    def stream_stream(
        self, path: str, *, request_serializer: Callable[[Any], bytes], response_deserializer: Callable[[bytes], Any]
    ) -> Callable[[], Any]:
        detours, target = self._detours, self._target
        return lambda: _RelayedCall(
            detours.dial(detours.via.get(target, target)),
            detours.hello_to(target, path),
            request_serializer,
            response_deserializer,
        )


class _RelayedCall:
    """Wraps the messages of a call in RelayFrames."""

    def __init__(
        self, call: Any, hello: RelayHello, encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]
    ) -> None:
        self._call = call
        self._hello: RelayHello | None = hello
        self._encode = encode
        self._decode = decode
        self.code, self.cancel = call.code, call.cancel

    async def write(self, message: Any) -> None:
        hello, self._hello = self._hello, None
        await self._call.write(RelayFrame(hello=hello, body=self._encode(message)))

    async def read(self) -> Any:
        frame = await self._call.read()
        return self._decode(frame.body) if isinstance(frame, RelayFrame) else frame
