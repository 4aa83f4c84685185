"""What a feature of the shared table consists of: a way to enable it, clients, and a check."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple

from runtime.json_type import Json
from testbed.histories.features.table import SharedTable

# What one client does next.
Step = Callable[[], Awaitable[object]]
# All items of the table, by region.
Contents = Mapping[str, Sequence[Json]]


class FeatureFinding(NamedTuple):
    """The result of one feature's check. It holds if there are no problems."""

    name: str
    problems: list[str]
    # How many of `unit` were checked. With none, the run has not tested the feature and must not pass.
    checked: int
    unit: str


class Feature:
    """The base class. Only `check` is required."""

    def __init__(self, table: SharedTable) -> None:
        self.table = table

    async def enable(self) -> None:
        """Enable the feature before the load starts."""

    def steps(self) -> list[Step]:
        """One for each client that this feature needs."""
        return []

    async def check(self, contents: Contents) -> FeatureFinding:
        """Compare what the feature did with the table's contents. Called repeatedly, once the load has ended."""
        raise NotImplementedError
