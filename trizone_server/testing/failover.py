"""Loses the response to one write in a failover.

The nodes' responses to the router are dropped while the write is sent. The write is applied, but the router cannot know
that, and responds with InternalServerError when its timeout ends. The leader is killed before the client can retry.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Callable
from typing import Any, Final

_WRITES: Final = ("PutItem", "UpdateItem", "DeleteItem", "BatchWriteItem", "TransactWriteItems")
_PARTIQL: Final = ("ExecuteStatement", "BatchExecuteStatement", "ExecuteTransaction")
_WRITING_STATEMENT: Final = re.compile(rb'"Statement": ?"(?:\s|\\[nrt])*(?:INSERT|UPDATE|DELETE)', re.IGNORECASE)


def is_write(operation: str, body: bytes) -> bool:
    """Whether a request changes items."""
    return operation in _WRITES or (operation in _PARTIQL and _WRITING_STATEMENT.search(body) is not None)


class Failover:
    """Waits for the next write of any thread, and happens once."""

    def __init__(self, call: Callable[..., Any]) -> None:
        self._call = call
        self._lock = threading.Lock()
        self._is_armed = True
        # The node that was killed, and the id of that fault.
        self.node = ""
        self._kill: int | None = None

    def send(self, region: str, send: Callable[[], Any]) -> Any:
        """Send a write. Other writes wait until the failover is over."""
        with self._lock:
            if self._is_armed:
                return self._send_and_fail_over(region, send)
        return send()

    def _send_and_fail_over(self, region: str, send: Callable[[], Any]) -> Any:
        leader = self._call("leader", region=region)
        drop = self._call("drop_responses", region=region)
        is_lost = True
        try:
            response = send()
            # The router rejects an invalid request without asking a node.
            is_lost = response.status_code >= 500
            return response
        finally:
            if is_lost:
                self._is_armed, self.node = False, leader
                self._kill = self._call("kill", node=leader, region=region)
            self._call("heal", fault=drop)

    def heal(self) -> None:
        """Stop waiting for a write, and restart the node if it was killed."""
        with self._lock:
            self._is_armed = False
            if self._kill is not None:
                self._call("heal", fault=self._kill)
