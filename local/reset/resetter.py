"""Asks a router of each cluster in a data directory to empty it (services.reset), and then loads a seed.

Invariants: nothing is deleted unless every cluster has a router that responds; backups and KMS keys are deleted only
in a temporary cluster.
"""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from local.base.errors import CommandError
from local.clients.console_api import ConsoleApi, NoResponse, Refused, best_api
from local.clients.frequent_probe import FrequentProbe
from local.clients.status_probe import PROBE_TIMEOUT_S
from local.data_dir.folder import ClusterFolder
from local.reset.changes import Position, position_of
from runtime.json_type import Json
from runtime.plurals import counted
from runtime.texts import printable

if TYPE_CHECKING:
    from local.seed.loading import SeedLoader
    from local.seed.model import Seed
    from topology.settings.cluster import ClusterSettings

# Longer than a router waits for the tables to disappear, so that the router's error arrives first.
TIMEOUT_S: Final = 100.0
# Several passes may be needed, because a region that is not yet reset can create a replica in a reset region.
PASSES_MAX: Final = 4
# Below this many items, reloading the seed is faster than checking whether it is still intact.
INTACT_ITEMS_MIN: Final = 50


@dataclass(frozen=True, slots=True)
class ResetReport:
    # The deleted tables as (region, name), sorted.
    deleted: tuple[tuple[str, str], ...] = ()
    # A one-line summary of the loaded seed. Empty if there was none.
    seeded: str = ""
    warnings: tuple[str, ...] = ()

    def __str__(self) -> str:
        return "; ".join(filter(None, (f"deleted {counted(len(self.deleted), 'table')}", self.seeded)))


class _Cluster:
    """One cluster of the directory. Its methods raise CommandError."""

    def __init__(self, folder: ClusterFolder, region: str) -> None:
        self._folder = folder
        self._name = region or "the cluster"
        self._api: ConsoleApi | None = None
        self._probe: FrequentProbe | None = None
        # The tables of the last seed, with the revisions at which the next reset can empty them.
        self.kept: list[Json] = []
        # Whether a reset has emptied all of `kept`. It deletes some kinds of tables instead.
        self.is_emptiable = True

    def close(self) -> None:
        for connection in (self._api, self._probe):
            if connection is not None:
                connection.close()
        self._api = self._probe = None

    def connect(self) -> ConsoleApi:
        if self._api is None:
            try:
                self._api = best_api(
                    self._folder.settings(), self._folder.cluster_id(), TIMEOUT_S, keeps_connection=True
                )
            except (NoResponse, Refused) as error:
                raise self._failure(error) from error
        return self._api

    def reset(self, request: Json) -> Json:
        kept, self.kept = self.kept, []
        response = self._post("reset", request | {"kept": kept})
        self.kept, self.is_emptiable = response.get("emptied", []), True
        return response

    def finish_reset(self) -> None:
        self.kept = self._post("reset-result", {})["emptied"]

    def keep(self, names: Collection[tuple[str, str]]) -> None:
        """Make the next reset empty these tables instead of deleting them. `names` are (region, name) pairs."""
        self.is_emptiable = False
        self.kept = [
            one for one in self._post("table-revisions", {})["tables"] if (one["region"], one["name"]) in names
        ]

    def _post(self, path: str, request: Json) -> Json:
        # The router may have been stopped or restarted since the last call, and a reset can safely be repeated.
        with suppress(NoResponse, Refused):
            return self.connect().post(path, request)
        self.close()
        try:
            return self.connect().post(path, request)
        except (NoResponse, Refused) as error:
            raise self._failure(error) from error

    def position(self) -> Position | None:
        self._probe = self._probe or FrequentProbe(self._folder.settings(), self._folder.cluster_id())
        return position_of(self._probe.statuses(PROBE_TIMEOUT_S))

    def _failure(self, error: NoResponse | Refused) -> CommandError:
        hint = f"check the cluster with `{self._folder.commands.status}`, then try again"
        text = f"cannot reset {self._name}: {printable(str(error))}"
        return CommandError(text, hint=hint if isinstance(error, NoResponse) else "")


class Resetter:
    """Resets one cluster, or all clusters in a directory of `up --regions`. Must be closed."""

    def __init__(self, folder: ClusterFolder, *, keeps_backups: bool | None = None) -> None:
        """By default, backups and KMS keys are kept unless the cluster is temporary."""
        self._folder = folder
        regions = folder.regions()
        self._clusters = [_Cluster(one, name) for name, one in (regions or {"": folder}).items()]
        keeps_backups = not folder.is_temporary if keeps_backups is None else keeps_backups
        self._request = {"keep_backups": keeps_backups, "regions": list(regions)}
        self._loader: SeedLoader | None = None
        # The region that is seeded. Empty for the default of SeedLoader.
        self._region = ""
        # The seed that `restore` loaded last, and the clusters' write positions just afterwards, if recorded.
        self._restored: Seed | None = None
        self._restored_at: list[Position | None] = []

    def connect(self) -> None:
        """Raises CommandError unless every cluster is running."""
        for cluster in self._clusters:
            cluster.connect()

    def reset(self, seed: Seed | None) -> ResetReport:
        """Delete all tables, load the seed, and wait until its tables are usable. Raises CommandError."""
        self._forget_seed()
        responses = self._empty(self._request)
        deleted = {(table["region"], table["name"]) for response in responses for table in response["tables"]}
        warnings = {response["warning"] for response in responses} - {""}
        seeded = "" if seed is None else str(self._get_loader().load(seed))
        return ResetReport(tuple(sorted(deleted)), seeded, tuple(sorted(warnings)))

    def restore(
        self, seed: Seed | None, settings: Collection[ClusterSettings], region: str = "", *, may_overlap: bool = False
    ) -> str | None:
        """Like `reset`, but faster for the same seed as last time: unchanged tables are refilled, not recreated.

        `settings` holds the current settings of all clusters. The clusters must run this version of Trizone.

        With `may_overlap`, it can return the position of the router's request log while the reset is still in progress.
        The router then holds all requests until the reset has ended, and the caller must call `finish` next.
        """
        if region != self._region:
            self._close_loader()
            self._region, self._restored = region, None
        if seed is None or seed is not self._restored:
            self._forget_seed()
        elif self._restored_at and all(self._restored_at) and self._restored_at == self._positions():
            return None
        self._restored, self._restored_at = None, []
        has_one_router = all(len(one.routers) == 1 and not one.dax.nodes for one in settings)
        request, tables = self._request | {"has_one_router": has_one_router}, seed.tables if seed else ()
        items = sum(len(table.records) for table in tables)
        first, *others = self._clusters
        # The requests that load a seed would have to overtake those of the test.
        if may_overlap and not others and not items and first.is_emptiable and len(first.kept) == len(tables):
            request["may_overlap"] = True
        if position := self._empty(request)[0].get("position"):
            self._restored = seed
            return str(position)
        if seed is None:
            return None
        emptied = {(table["region"], table["name"]) for cluster in self._clusters for table in cluster.kept}
        if items or len(emptied) != len(seed.tables):
            report = self._get_loader().load(seed, emptied=emptied)
            if len(report.created) > len(emptied):
                for cluster in self._clusters:
                    cluster.keep({(table.region or report.region, table.name) for table in seed.tables})
        # Never skip a reset with DAX or throttling, where even a read-only test fills caches and consumes capacity.
        if items >= INTACT_ITEMS_MIN and not any(one.dax.nodes or one.capacity.throttling for one in settings):
            self._restored_at = self._positions()
        self._restored = seed
        return None

    def finish(self) -> None:
        """Wait for the end of the reset that `restore` has left in progress. Raises CommandError."""
        self._clusters[0].finish_reset()

    def close(self) -> None:
        for cluster in self._clusters:
            cluster.close()
        self._close_loader()

    def _close_loader(self) -> None:
        if self._loader is not None:
            self._loader.close()
            self._loader = None

    def _forget_seed(self) -> None:
        self._restored, self._restored_at = None, []
        for cluster in self._clusters:
            cluster.kept = []

    def _empty(self, request: Json) -> list[Json]:
        self.connect()
        responses: list[Json] = []
        for _ in range(PASSES_MAX):
            latest = [cluster.reset(request) for cluster in self._clusters]
            responses += latest
            if len(latest) == 1 or all(len(one["tables"]) == len(one["emptied"]) for one in latest):
                break
        return responses

    def _get_loader(self) -> SeedLoader:
        if self._loader is None:
            # Slow to import, and many test suites have no seed.
            from local.seed.loading import SeedLoader

            self._loader = SeedLoader(self._folder, self._region)
        return self._loader

    def _positions(self) -> list[Position | None]:
        return [cluster.position() for cluster in self._clusters]
