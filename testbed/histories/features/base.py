"""The interface of a feature of the shared table: how to enable it, its clients and its check."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple

from runtime.json_type import Json
from testbed.histories.features.table import SharedTable

# Runs one iteration of a client.
Step = Callable[[], Awaitable[object]]
# All items of the table, by region.
Contents = Mapping[str, Sequence[Json]]


class FeatureFinding(NamedTuple):
    """The result of one feature's check, which passes if there are no problems."""

    name: str
    problems: list[str]
    # The number of things checked, in `unit`. If it is 0, the feature was not tested and the run must not pass.
    checked: int
    unit: str


class Feature:
    """The base class of the features of the shared table. Subclasses must implement `check`."""

    def __init__(self, table: SharedTable) -> None:
        self.table = table

    async def enable(self) -> None:
        """Enable the feature before the load starts."""

    def steps(self) -> list[Step]:
        """Return one step function for each client that this feature needs."""
        return []

    async def check(self, contents: Contents) -> FeatureFinding:
        """Check the feature against the table's contents. Called repeatedly after the load has ended."""
        raise NotImplementedError
