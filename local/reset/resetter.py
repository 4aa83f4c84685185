"""Asks a router of each cluster in a data directory to empty it (services.reset), and then loads a seed.

Invariants: nothing is deleted unless every cluster has a router that responds; backups and KMS keys are deleted only
in a temporary cluster.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from local.console_api import ConsoleApi, Json, Refused, Unanswered, best_api
from local.errors import CommandError
from local.folder import ClusterFolder
from runtime.plurals import counted

if TYPE_CHECKING:
    from local.seed.model import Seed

# Longer than a router waits for the tables to disappear, so that its own error arrives.
TIMEOUT_S: Final = 100.0
# A region that is reset later can still create a replica in one that was reset before it.
PASSES_MAX: Final = 4


@dataclass(frozen=True, slots=True)
class ResetReport:
    # As region and name, sorted.
    deleted: tuple[tuple[str, str], ...]
    # What was loaded, as a line for people. Empty without a seed.
    seeded: str = ""
    warnings: tuple[str, ...] = ()

    def __str__(self) -> str:
        return "; ".join(filter(None, (f"deleted {counted(len(self.deleted), 'table')}", self.seeded)))


class _Cluster:
    """The admin port of one cluster. Its methods raise CommandError."""

    def __init__(self, folder: ClusterFolder, region: str) -> None:
        self._folder = folder
        self._name = region or "the cluster"
        self._api: ConsoleApi | None = None

    def connect(self) -> ConsoleApi:
        if self._api is None:
            try:
                self._api = best_api(self._folder.settings(), self._folder.cluster_id(), TIMEOUT_S)
            except (Unanswered, Refused) as error:
                raise self._failure(error) from error
        return self._api

    def reset(self, request: Json) -> Json:
        # The router may have been stopped or restarted since the last call, and a reset can safely be repeated.
        with suppress(Unanswered, Refused):
            return self.connect().post("reset", request)
        self._api = None
        try:
            return self.connect().post("reset", request)
        except (Unanswered, Refused) as error:
            raise self._failure(error) from error

    def _failure(self, error: Unanswered | Refused) -> CommandError:
        hint = f"check the cluster with `{self._folder.commands.status}`, then try again"
        return CommandError(f"cannot reset {self._name}: {error}", hint=hint if isinstance(error, Unanswered) else "")


class Resetter:
    """Resets one cluster, or all clusters in a directory of `up --regions`. It can be used many times."""

    def __init__(self, folder: ClusterFolder) -> None:
        self._folder = folder
        regions = folder.regions()
        self._clusters = [_Cluster(one, region) for region, one in (regions or {"": folder}).items()]
        self.keeps_backups = not getattr(folder, "is_temporary", False)
        self._request = {"keep_backups": self.keeps_backups, "regions": list(regions)}

    def connect(self) -> None:
        """Raises CommandError unless every cluster is running."""
        for cluster in self._clusters:
            cluster.connect()

    def reset(self, seed: Seed | None) -> ResetReport:
        """Returns when the old tables are gone and those of the seed are usable. Raises CommandError."""
        self.connect()
        responses: list[Json] = []
        for _ in range(PASSES_MAX):
            latest = [cluster.reset(self._request) for cluster in self._clusters]
            responses += latest
            if len(latest) == 1 or not any(response["tables"] for response in latest):
                break
        deleted = {(table["region"], table["name"]) for response in responses for table in response["tables"]}
        warnings = {response["warning"] for response in responses} - {""}
        return ResetReport(tuple(sorted(deleted)), self._load(seed), tuple(sorted(warnings)))

    def _load(self, seed: Seed | None) -> str:
        if seed is None:
            return ""
        from local.seed.loading import load_seed

        return str(load_seed(seed, self._folder))

    def close(self) -> None:
        """Does nothing: the admin port closes each connection after its response."""
