"""Passes the log events of simulated processes to the run, which uses them to time faults and to count rare cases."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from runtime.logs import get_logger
from simulation.base.incarnation import Incarnation

_LEVELS = ("info", "warning", "error")

# The events at which faults can be aimed. The last two are messages, and the others are log events.
AIMS = (
    *("partition_split", "membership_proposed", "replica_closed", "replica_rebuilt", "leadership_hand_over"),
    *("partition_split", "writes_may_be_missing", "snapshot_chunk", "recovery_vote_request"),
)


def _log(_logger: object, event: str, **fields: Any) -> None:
    if Incarnation.current is not None:
        Incarnation.current.logged(event, fields)


@contextmanager
def captured_logs() -> Iterator[None]:
    """Capture logs by patching the logger class. Reconfiguring structlog would miss loggers that are already in use."""
    logger_class = type(get_logger())
    for level in _LEVELS:
        setattr(logger_class, level, _log)
    try:
        yield
    finally:
        for level in _LEVELS:
            delattr(logger_class, level)
