"""The interface through which operations use the dispatcher."""

from collections.abc import Callable
from typing import Protocol

from router.routing.pending import Pending


class SubmitPort(Protocol):
    def submit(self, pending: Pending) -> None:
        """Route an operation. Exactly one of its `complete` and `give_up` methods is called when it ends."""
        ...

    def new_deadline_s(self) -> float:
        """Return the default deadline for an operation that starts now."""
        ...

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None: ...
