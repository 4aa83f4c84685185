"""Asks a router of each cluster in a data directory to empty it (services.reset), and then loads a seed.

Invariants: nothing is deleted unless every cluster has a router that responds; backups and KMS keys are deleted only
in a temporary cluster.
"""

from __future__ import annotations

from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from local.console_api import ConsoleApi, Json, Refused, Unanswered, best_api
from local.errors import CommandError
from local.folder import ClusterFolder
from local.probe import NodeProbe
from local.reset.changes import Position, position_of
from runtime.plurals import counted
from runtime.texts import printable
from topology.certificates import operator_certificates

if TYPE_CHECKING:
    from local.seed.loading import SeedLoader
    from local.seed.model import Seed

# Longer than a router waits for the tables to disappear, so that its own error arrives.
TIMEOUT_S: Final = 100.0
# A region that is reset later can still create a replica in one that was reset before it.
PASSES_MAX: Final = 4


@dataclass(frozen=True, slots=True)
class ResetReport:
    # As region and name, sorted.
    deleted: tuple[tuple[str, str], ...] = ()
    # What was loaded, as a line for people. Empty if nothing was.
    seeded: str = ""
    warnings: tuple[str, ...] = ()

    def __str__(self) -> str:
        return "; ".join(filter(None, (f"deleted {counted(len(self.deleted), 'table')}", self.seeded)))


class _Cluster:
    """One cluster of the directory. Its methods raise CommandError."""

    def __init__(self, folder: ClusterFolder, region: str, connections: ExitStack) -> None:
        self._folder = folder
        self._name = region or "the cluster"
        self._connections = connections
        self._api: ConsoleApi | None = None
        self._probe: NodeProbe | None = None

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

    def position(self) -> Position | None:
        if self._probe is None:
            settings = self._folder.settings()
            probe = NodeProbe(settings.nodes, self._folder.cluster_id(), operator_certificates(settings))
            self._probe = self._connections.enter_context(probe)
        return position_of(self._probe.ask_members())

    def _failure(self, error: Unanswered | Refused) -> CommandError:
        hint = f"check the cluster with `{self._folder.commands.status}`, then try again"
        text = f"cannot reset {self._name}: {printable(str(error))}"
        return CommandError(text, hint=hint if isinstance(error, Unanswered) else "")


class Resetter:
    """Resets one cluster, or all clusters in a directory of `up --regions`, any number of times. Close it."""

    def __init__(self, folder: ClusterFolder, *, keeps_backups: bool | None = None) -> None:
        """By default, backups and KMS keys are kept unless the cluster is temporary."""
        self._folder = folder
        self._connections = ExitStack()
        regions = folder.regions()
        self._clusters = [_Cluster(one, name, self._connections) for name, one in (regions or {"": folder}).items()]
        keeps_backups = not folder.is_temporary if keeps_backups is None else keeps_backups
        self._request = {"keep_backups": keeps_backups, "regions": list(regions)}
        self._loader: SeedLoader | None = None
        # The seed that was loaded last, and the clusters' positions just afterwards.
        self._loaded: tuple[Seed, list[Position | None]] | None = None

    def connect(self) -> None:
        """Raises CommandError unless every cluster is running."""
        for cluster in self._clusters:
            cluster.connect()

    def reset(self, seed: Seed | None) -> ResetReport:
        """Returns when the old tables are gone and those of the seed are usable. Raises CommandError."""
        loaded, self._loaded = self._loaded, None
        if loaded is not None and loaded[0] is seed and all(loaded[1]) and loaded[1] == self._positions():
            self._loaded = loaded
            return ResetReport()
        responses = self._empty()
        deleted = {(table["region"], table["name"]) for response in responses for table in response["tables"]}
        warnings = {response["warning"] for response in responses} - {""}
        return ResetReport(tuple(sorted(deleted)), "" if seed is None else self._load(seed), tuple(sorted(warnings)))

    def close(self) -> None:
        self._connections.close()

    def _empty(self) -> list[Json]:
        self.connect()
        responses: list[Json] = []
        for _ in range(PASSES_MAX):
            latest = [cluster.reset(self._request) for cluster in self._clusters]
            responses += latest
            if len(latest) == 1 or not any(response["tables"] for response in latest):
                break
        return responses

    def _load(self, seed: Seed) -> str:
        if self._loader is None:
            # Slow to import, and many test suites have no seed.
            from local.seed.loading import SeedLoader

            self._loader = self._connections.enter_context(closing(SeedLoader(self._folder)))
        report = self._loader.load(seed)
        self._loaded = seed, self._positions()
        return str(report)

    def _positions(self) -> list[Position | None]:
        return [cluster.position() for cluster in self._clusters]
