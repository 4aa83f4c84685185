"""The client port of a cache node in a thread of the test process, with scripted methods and a manual clock."""

import asyncio
import threading
import weakref
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import Any

import cbor2
import uvloop

from access.callers import Caller
from dax.cache.state import NodeState
from dax.protocol.errors import ProtocolError
from dax.protocol.reader import Frame
from dax.serving.connection import DaxConnection
from dax.serving.endpoints import Endpoints
from dax.serving.limits import Timeouts
from dax.serving.listener import drain
from dax.serving.permissions import Permissions
from dax.serving.responder import Responder
from dax.serving.server import DaxServer
from dynamo.errors import resource_not_found
from router.access.authorizer import Authorizer
from router.access.files import AccessFiles
from router.access.gate import Gate
from router.routing.catalog_copy import CatalogCopy
from runtime.clock import ManualClock, SystemClock
from runtime.memory import MemoryBudget
from runtime.tasks import TaskOwner
from testbed.harness.dax_raw import RawClient
from testbed.harness.waiting import wait_until
from topology.settings.dax import DaxSettings, built_in_cache_nodes
from wire.listening_sockets import ListeningSockets

WAIT_S = 20.0
LARGE_REPLY_BYTES = 16 * 1024 * 1024


class ScriptedMethods:
    """Echoes the table, caller and region. Special table names in the first argument select other behavior."""

    def __init__(self) -> None:
        # By region and table name.
        self.prefixes = {("us-east-1", "table"): b"i1"}
        self.release = asyncio.Event()
        self.calls = 0

    async def run(self, frame: Frame, caller: Caller, region: str, user_agent: str) -> bytes:
        self.calls += 1
        first = cbor2.load(BytesIO(frame.payload))
        table = first if isinstance(first, bytes) else b""
        errors = {b"missing": resource_not_found(), b"garbled": ProtocolError("garbled"), b"defect": KeyError("defect")}
        if table in errors:
            # Like real operations, this frame keeps a reference to the error that it raises.
            self.failed_request = weakref.ref(request := threading.Event())  # noqa: F841
            raise errors[table]
        if table == b"held":
            await self.release.wait()
        if table == b"large":
            return b"\x80" + cbor2.dumps(bytes(LARGE_REPLY_BYTES))
        return b"\x80" + cbor2.dumps({"table": table.decode(), "caller": caller.principal.arn, "region": region})

    def hit_prefix(self, table_name: str, caller: Caller, region: str) -> bytes | None:
        return self.prefixes.get((region, table_name))


async def _no_addresses(_host: str) -> list[str]:
    return []


class Port:
    """Node d1 of three. Its cache has the item b"cached" under the key b"key" of `table`."""

    def __init__(self, loop: asyncio.AbstractEventLoop, access_file: Path | None, role: str, **limits: Any) -> None:
        self._loop = loop
        settings = DaxSettings(nodes=built_in_cache_nodes(["a", "b", "c"]), role=role, item_ttl_ms=0)
        self.clock, copy = ManualClock(wall_start_ms=SystemClock.wall_ms()), CatalogCopy()
        self.state = NodeState(settings, "d1", "cluster", self.clock)
        self.state.caches.lease_until_s = float("inf")
        self.state.caches.items.put(b"i1key", b"cached", self.clock.monotonic())
        self.methods, permissions = ScriptedMethods(), None
        if access_file is not None:
            self.access = AccessFiles(str(access_file))
            gate, authorizer = Gate(self.access, self.clock, is_tls=False), Authorizer(copy, self.clock, bool)
            permissions = Permissions(settings, gate, authorizer)
        self.server = DaxServer(
            responder=Responder(self.methods, Endpoints(settings, self.state, _no_addresses), self.clock, lambda: "id"),
            permissions=permissions,
            caches=self.state.caches,
            copy=copy,
            clock=self.clock,
            tasks=TaskOwner(),
            **{"buffers": MemoryBudget(1 << 30), "connections_max": 100, "timeouts": Timeouts(linger_s=0.02), **limits},
        )
        self._sockets = ListeningSockets(partial(DaxConnection, self.server), None)
        self.number = self._submit(self._sockets.open("127.0.0.1", 0))(WAIT_S)

    def _submit[T](self, work: Coroutine[Any, Any, T]) -> Callable[[float], T]:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result

    def on_loop[T](self, action: Callable[[], T]) -> T:
        """Run `action` between two callbacks of the server."""

        async def run() -> T:
            return action()

        return self._submit(run())(WAIT_S)

    def wait_until(self, condition: Callable[[], object]) -> None:
        wait_until(lambda: self.on_loop(condition), timeout_s=WAIT_S, what="the server has caught up")

    def connect(self, opening: bytes | None = None) -> RawClient:
        return RawClient("127.0.0.1", self.number, opening=opening)

    def start_draining(self, drain_s: float = 2 * WAIT_S) -> Callable[[float], None]:
        """Returns a function that waits for the end, for at most a number of seconds."""
        return self._submit(drain(self.server, self.state, self._sockets, drain_s))

    def close(self) -> None:
        self.state.leader_id = ""
        self.start_draining(0)(WAIT_S)
        self._submit(self.server.tasks.close())(WAIT_S)
        self.wait_until(lambda: not self.server.connections and not self.server.refused)


@contextmanager
def dax_port(access_file: Path | None = None, role: str = "", **limits: Any) -> Iterator[Port]:
    """`limits` are fields of DaxServer. Fails if a callback raised, or if memory is still counted at the end."""
    loop, problems = uvloop.new_event_loop(), []
    loop.set_exception_handler(lambda _loop, context: problems.append(context))
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        port = Port(loop, access_file, role, **limits)
        try:
            yield port
        finally:
            port.close()
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
    assert not problems
    assert port.server.buffers.used_bytes == 0
