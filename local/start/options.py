"""The options of `trizone up` and `trizone run`, for everything that starts a cluster."""

from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from dynamo.arns import ACCOUNT_PATTERN
from local.base.errors import EXIT_USAGE, CommandError

Durability = Literal["sync", "os"]
# The value of `http_port` that selects any free port.
FREE_PORT = 0


@dataclass(frozen=True, slots=True)
class StartOptions:
    """The options for starting a cluster. None leaves the choice to the settings file or the data directory."""

    # By default ./cluster.yaml if it exists. A temporary cluster ignores that file unless it is named here.
    config: Path | None = None
    # The first of the routers' consecutive HTTP ports.
    http_port: int | None = None
    # Names separated by commas. Each region is a cluster of its own.
    regions: str | None = None
    fault_injection: bool = False
    # Setting either of these enables fault injection.
    read_error_rate: float | None = None
    write_error_rate: float | None = None
    secure: bool | None = None
    dax: bool | None = None
    partitions: int | None = None
    durability: Durability | None = None
    account_id: str | None = None
    seeds: tuple[Path, ...] = ()
    # Each has the form NAME=VALUE.
    seed_parameters: tuple[str, ...] = ()
    # Whether the cluster outlives the process that starts it.
    detach: bool = False
    # Whether the hot modules are compiled in the background once the cluster serves.
    compiles: bool = False

    @property
    def fault_settings(self) -> dict[str, float]:
        """The keys of the `fault_injection` section that these options override."""
        rates = {"read_error_rate": self.read_error_rate, "write_error_rate": self.write_error_rate}
        given = {key: rate for key, rate in rates.items() if rate is not None}
        return given | ({"enabled": True} if self.fault_injection or any(given.values()) else {})


def joined_regions(values: list[str] | None) -> str | None:
    """Combine the values of a repeated `--regions`. A name may be in several values, but only once in each."""
    names: list[str] = []
    for value in values or ():
        names += [name for name in map(str.strip, value.split(",")) if name not in names]
    return ",".join(names) if values else None


def checked_account(given: str) -> str:
    """Validate and return the value of `--account-id`. Raises CommandError."""
    if not ACCOUNT_PATTERN.fullmatch(given):
        message = f"--account-id must be 12 digits, not {given!r}"
        raise CommandError(message, hint="for example, --account-id 111122223333", exit_code=EXIT_USAGE)
    return given
