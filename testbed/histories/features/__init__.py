"""The features that the simulation and chaos runs enable together on one table, each with its clients and its check.

To add a feature, write a subclass of `Feature` and add it to `FEATURES`. Both kinds of run then include it.
"""

from testbed.histories.features.base import Feature, FeatureFinding, Step
from testbed.histories.features.expiry import Expiry
from testbed.histories.features.function import Function
from testbed.histories.features.indexes import Indexes
from testbed.histories.features.restores import Restores
from testbed.histories.features.stream import Stream
from testbed.histories.features.table import SharedTable

# Enabled and checked in this order. Stream comes first because the other checks use its records.
FEATURES: tuple[type[Feature], ...] = (Stream, Indexes, Function, Expiry, Restores)

_CHECK_INTERVAL_S = 1.0


class AllFeatures:
    def __init__(self, table: SharedTable, features: tuple[type[Feature], ...] = FEATURES) -> None:
        self.table = table
        self._features = [feature(table) for feature in features]

    async def enable(self) -> None:
        """Enable all features before the load starts. Raises GaveUp."""
        for feature in self._features:
            await feature.enable()

    def steps(self) -> list[Step]:
        """Return one step function per client. The caller repeats each, with pauses, until the load ends."""
        return [step for feature in self._features for step in feature.steps()]

    async def check(self) -> list[FeatureFinding]:
        """Return one finding per feature. Call this after the load has ended and the faults are healed. Raises GaveUp.

        Indexes, functions, expiry and replication all lag behind the writes, so the checks are repeated until they all
        pass together. Problems that remain after `patience_s` are reported.
        """
        table = self.table
        deadline_s = table.now_s() + table.patience_s
        while True:
            items = {region: await table.scan(region) for region in table.regions}
            findings = [await feature.check(items) for feature in self._features]
            if table.now_s() >= deadline_s or not any(finding.problems for finding in findings):
                return findings
            await table.sleep(_CHECK_INTERVAL_S)
