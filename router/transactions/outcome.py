"""The outcome that a transaction reports to the operation that started it."""

from collections.abc import Mapping
from enum import Enum, auto

from router.routing.pending import Failure
from wire import data_pb2


class Ending(Enum):
    COMMITTED = auto()  # all actions were applied
    REPEATED = auto()  # an earlier transaction with the same token and parameters was applied
    CANCELLED = auto()  # no effect; `results` has the reasons
    IN_PROGRESS = auto()  # no effect; an earlier transaction with the same token is still in flight
    MISMATCH = auto()  # no effect; the token was already used with different parameters
    FAILED = auto()  # see `failure`


class TransactionOutcome:
    __slots__ = ("ending", "failure", "results", "units")

    def __init__(self, ending: Ending, results: Mapping[int, data_pb2.Result], failure: Failure | None = None) -> None:
        self.ending = ending
        # Keyed by action position. A read has the result of every action, with the record found. A committed write has
        # results only for the actions whose flags requested more than a status.
        self.results = results
        # Set if `ending` is FAILED. With UNKNOWN, the transaction may have committed or may still commit.
        self.failure = failure
        # The capacity that was charged (router.capacity.transactions).
        self.units = 0.0
