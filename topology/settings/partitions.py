"""The `partitions` and `splits` sections of cluster.yaml: how many partitions there are, and when they split."""

from typing import Annotated, Literal

from pydantic import Field

from topology.base.ring import PARTITIONS_MAX
from topology.settings.values import Section, SparseSection

_DAY_MS = 24 * 3600 * 1000
_Count = Annotated[int, Field(ge=1, le=PARTITIONS_MAX)]


class PartitionSettings(SparseSection):
    """How the hash ring is partitioned. On few cores, fewer partitions are faster because their batches are larger."""

    count: _Count = 6
    # Read `count_limit` instead, which is never below `count`.
    count_max: _Count = 64
    replicas: int = 3
    # Where leaders are preferred. `trizone up` and `init` replace `auto` with one of the other values
    # (local.settings.resolve). An unresolved `auto` acts as `spread`.
    leaders: Literal["auto", "spread", "one_az"] = "auto"

    omitted_keys = ("count_max",)

    @property
    def count_limit(self) -> int:
        """The number of data partitions at which splits stop."""
        return max(self.count, self.count_max)

    @property
    def shares_cores(self) -> bool:
        """Whether the nodes share a few cores, so that larger batches gain more than parallelism does."""
        return self.leaders == "one_az"


class SplitSettings(Section):
    """When partitions split without a command. Partitions never merge, so the defaults make that rare."""

    automatic: bool = True
    size_bytes: Annotated[int, Field(ge=64 * 1024, le=1 << 50)] = 10 * 1024**3
    cpu_percent: Annotated[int, Field(ge=1, le=100)] = 30
    key_range_percent: Annotated[int, Field(ge=1, le=100)] = 80
    # How long `cpu_percent` or `key_range_percent` must be exceeded before a split.
    sustained_ms: Annotated[int, Field(ge=1000, le=_DAY_MS)] = 120_000
    rest_ms: Annotated[int, Field(ge=0, le=365 * _DAY_MS)] = 600_000
