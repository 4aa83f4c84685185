"""Causes a failover in which the response to one write is lost.

The routers hold back the next write (router.http.write_hold). The write then runs while the nodes' responses are
dropped, so it is applied but the router times out with InternalServerError. The router sends that error only after the
leader has been killed.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress

from local.base.errors import CommandError
from local.clients.console_api import ConsoleApi, NoResponse, Refused
from local.control.cluster import ControlledCluster
from local.control.faults import FaultEffect
from local.control.waiting import TIMEOUT_S, Waiter

# The key of a cluster, and the id of one of its routers.
_Router = tuple[str, str]


class Failover:
    """One injected failover. Call `poll` until it returns the killed node, and then call `close`."""

    def __init__(self, clusters: Mapping[str, ControlledCluster], waiter: Waiter) -> None:
        self._clusters = clusters
        self._waiter = waiter
        self._apis: dict[_Router, ConsoleApi] = {}

    def poll(self, apply: Callable[[FaultEffect], None]) -> str:
        """Fail over if a write has arrived, and return the killed node or "". Raises CommandError.

        `apply` is called to set the current effect of this fault.
        """
        for key, cluster in self._clusters.items():
            for router in cluster.settings.routers:
                if self._command((key, router.id), "arm") == "held":
                    return self._fail_over((key, router.id), apply)
        return ""

    def close(self) -> None:
        """Let all writes and responses proceed."""
        for router in list(self._apis):
            # A router that misses this command releases its writes automatically after a timeout.
            with suppress(CommandError):
                self._command(router, "release")

    def _fail_over(self, router: _Router, apply: Callable[[FaultEffect], None]) -> str:
        key, cluster = router[0], self._clusters[router[0]]
        leader, state = cluster.leader(), ""

        def missing() -> str:
            nonlocal state
            state = self._command(router, "arm")
            return "the write has not ended" if state == "running" else ""

        try:
            apply(FaultEffect(cluster=key, drops_responses=True))
            self._command(router, "run")
            self._waiter.until(missing, TIMEOUT_S + cluster.settings.timeouts.operation_ms / 1000)
        finally:
            apply(FaultEffect(cluster=key, killed=frozenset({leader} if state == "lost" else ())))
        if state == "lost":
            return leader
        # The router has rejected an invalid request without contacting a node.
        self._command(router, "respond")
        return ""

    def _command(self, router: _Router, command: str) -> str:
        """Send a hold-write command to a router. Returns the router's new state, or "" if it is down."""
        cluster = self._clusters[router[0]]
        with suppress(NoResponse):
            try:
                api = self._apis.pop(router, None) or cluster.api_of(router[1])
                state = api.post("hold-write", {"command": command, "token": cluster.folder.fault_token()})["state"]
            except Refused as error:
                message = f"router {router[1]} cannot hold back a write: {error}"
                raise CommandError(message, hint="check the logs in $TRIZONE_DATA") from error
            self._apis[router] = api
            return str(state)
        return ""
