"""The permissions (needs) that one caller's requests required, collected for `trizone policy record`."""

from collections.abc import Iterable
from typing import Any, Final

from access.callers import Need

BYTES_MAX: Final = 8 * 1024 * 1024
_NEED_OVERHEAD_BYTES: Final = 400


class Recording:
    """The permissions that requests have needed, up to a size limit.

    Near the limit, a new need is stored without its condition keys. At the limit, new needs are dropped.
    """

    def __init__(self, bytes_max: int = BYTES_MAX) -> None:
        self.has_overflowed = False
        self.has_dropped_context = False
        self._bytes_left = bytes_max
        # Reserved for actions and resources, which are few even if a program uses millions of partition keys.
        self._reserve_bytes = bytes_max // 4
        self._needs: dict[tuple[str, str, tuple[tuple[str, tuple[str, ...]], ...], frozenset[str]], None] = {}

    def add(self, needs: Iterable[Need]) -> None:
        """Record these needs, whether they were allowed or not."""
        for need in needs:
            key = (need.action, need.resource, tuple(sorted(need.context.items())), need.open_keys)
            if key in self._needs:
                continue
            size = _NEED_OVERHEAD_BYTES + len(repr(key))
            if need.context and size > self._bytes_left - self._reserve_bytes:
                self.has_dropped_context = True
                self.add([Need(need.action, need.resource, open_keys=need.open_keys)])
                continue
            if size > self._bytes_left:
                self.has_overflowed = True
                continue
            self._bytes_left -= size
            self._needs[key] = None

    def close(self) -> None:
        """Free the memory, and record nothing more."""
        self._bytes_left = 0
        self._needs = {}

    def to_json(self) -> dict[str, Any]:
        """The response of `Trizone.FinishRecording`."""
        needs = [
            {"Action": action, "Resource": resource, "Context": dict(context), "OpenKeys": sorted(open_keys)}
            for action, resource, context, open_keys in list(self._needs)
        ]
        return {"Needs": needs, "Overflowed": self.has_overflowed, "ContextDropped": self.has_dropped_context}
