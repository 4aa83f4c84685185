"""The endpoint with which the control API steps a router through `failover_after_write` (local.control.failover)."""

from collections.abc import Callable, Sequence
from http import HTTPStatus

import orjson

from console.faults import require_fault_token
from console.loop_bridge import LoopBridge
from console.replies import Refusal
from router.http.server import HttpServer
from router.http.write_hold import WriteHold
from runtime.json_type import Json
from services.jobs.cluster import Cluster


class WriteHoldBridge(LoopBridge):
    def __init__(self, cluster: Cluster, wait_s: float, servers: Sequence[HttpServer], fault_token: str) -> None:
        """Without a `fault_token`, every request is refused."""
        super().__init__(cluster, wait_s)
        self._hold = WriteHold(servers)
        self._fault_token = fault_token

    def command(self, request: Json) -> bytes:
        """Run the request's `command`, and return the resulting `state`. Raises Refusal."""
        require_fault_token(request, self._fault_token)
        hold = self._hold
        commands = {"arm": hold.arm, "run": hold.run, "respond": hold.respond, "release": hold.release}
        if (command := commands.get(str(request.get("command")))) is None:
            raise Refusal(HTTPStatus.BAD_REQUEST, f"command must be one of {', '.join(commands)}")
        return orjson.dumps(self._run(self._on_loop(command)))

    async def _on_loop(self, command: Callable[[], None]) -> Json:
        command()
        return {"state": self._hold.state}
