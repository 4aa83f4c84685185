"""A seed that has been read and validated. Pure."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any


@dataclass(frozen=True, slots=True)
class Replicas:
    """The regions of a global table. They may include the region that is seeded."""

    regions: tuple[str, ...] = ()
    witnesses: tuple[str, ...] = ()
    is_strong: bool = False


@dataclass(frozen=True, slots=True)
class SeedTable:
    # A valid CreateTable request.
    request: dict[str, Any]
    # The file and line of its definition.
    origin: str
    ttl_attribute: str = ""
    replicas: Replicas = Replicas()
    # The items (dynamo.records). Their keys are unique.
    records: tuple[bytes, ...] = field(default=(), repr=False)
    # The number of items in each global or vector index that has any.
    index_counts: dict[str, int] = field(default_factory=dict)
    # Empty for the region that is seeded.
    region: str = ""
    # The RecoveryPeriodInDays of point-in-time recovery, or 0 if it is off.
    recovery_days: int = 0

    @property
    def name(self) -> str:
        return str(self.request["TableName"])


@dataclass(frozen=True, slots=True)
class Seed:
    """Tables with their items. A seed can be loaded any number of times."""

    tables: tuple[SeedTable, ...] = ()
    paths: tuple[Path, ...] = ()
    # The value of AWS::Region, if a template used it. The files must be read again for another region.
    region: str = ""
    # The other arguments with which the files were read.
    parameters: dict[str, str] = field(default_factory=dict)
    upload: Path | None = None
    # The environment variables that the tables depend on.
    variables: dict[str, str] = field(default_factory=dict)
    # The environment variables that the tables would depend on if they were set.
    unset_variables: tuple[str, ...] = ()
    # The files and directories that the seed's files refer to, with their versions (local.seed.inputs).
    references: dict[Path, tuple[int, int] | None] = field(default_factory=dict)
    # Warnings about parts of the files that were skipped.
    warnings: tuple[str, ...] = ()
