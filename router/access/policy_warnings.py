"""Warnings about policies that arrive in requests, for the router's log and for `trizone status`."""

from typing import Final

from runtime.logs import get_logger

log = get_logger()

# At the limit, a new warning evicts the oldest.
WARNINGS_MAX: Final = 32


def log_policy_warning(warning: str) -> None:
    if warning:
        log.warning("policy_warning", reason=warning)


class PolicyWarnings:
    """The latest policy warning about each subject. Changed only on the event loop."""

    def __init__(self) -> None:
        self._by_subject: dict[str, str] = {}

    def report(self, subject: str, warning: str) -> None:
        """Store the subject's warning, and log it if it is new. An empty warning removes the previous one."""
        if self._by_subject.pop(subject, "") != warning:
            log_policy_warning(warning)
        if warning:
            self._by_subject[subject] = warning
        if len(self._by_subject) > WARNINGS_MAX:
            del self._by_subject[next(iter(self._by_subject))]

    def current(self) -> list[str]:
        """Return the stored warnings. Thread-safe."""
        return list(self._by_subject.values())
