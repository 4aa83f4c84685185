"""How transactions end, for the operations that asked for them."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto

from router.routing.pending import Failure
from wire import data_pb2


class Ending(Enum):
    """What became of a transaction."""

    COMMITTED = auto()  # all of it is applied
    REPEATED = auto()  # an earlier one with the same token and the same parameters is
    CANCELLED = auto()  # nothing happened; `results` tell why
    IN_PROGRESS = auto()  # nothing happened: an earlier one with the same token is under way
    MISMATCH = auto()  # nothing happened: the token stands for other parameters
    FAILED = auto()  # see `failure`


class TransactionOutcome:
    """The end of one transaction."""

    __slots__ = ("ending", "failure", "results", "units")

    def __init__(self, ending: Ending, results: Mapping[int, data_pb2.Result], failure: Failure | None = None) -> None:
        self.ending = ending
        # By the place of the action. Of a committed write only those that were asked to tell more than success; of a
        # read all, with the records found.
        self.results = results
        # UNKNOWN: it may have happened or may still happen.
        self.failure = failure
        # The capacity that was charged (router.capacity.transactions).
        self.units = 0.0
