# A stub, but not a .pyi file: mypyc compiles subclasses only of classes that it knows to be written in Python.
# mypy: disable-error-code="empty-body"

from collections.abc import Callable
from typing import Any

monotonicTime: Callable[[], float]
createPoller: Callable[[Any], Any]
createJournal: Callable[[Any], Any]


class SyncObj:
    # The engine's private state is accessed through its mangled names, and only by the adapter in replication.
    def __init__(
        self, selfNode: Any, otherNodes: Any, conf: Any = ..., nodeClass: Any = ..., transport: Any = ...
    ) -> None: ...

    _SyncObj__otherNodes: set[Any]

    def doTick(self, timeToWait: float = ...) -> None: ...
    def _SyncObj__onBecomeLeader(self) -> None: ...
    def _SyncObj__onMessageReceived(self, node: Any, message: dict[str, Any]) -> None: ...
    def _SyncObj__setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None: ...
