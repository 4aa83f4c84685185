"""Captures a test fixture's changes to the clusters as layers (local.reset.layers), and turns layers into seeds."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from local.base.errors import usage_error
from local.control.cluster import ControlledCluster
from local.reset.capture import Contents, read_contents
from local.reset.changes import Position, position_of
from local.reset.layers import Items, Layer, TableId, applied, difference, id_of, items_of
from local.seed.model import Seed
from runtime.clock import SystemClock
from runtime.json_type import Json

# The least recently used seed is evicted, after which its client has to send the layers again.
SEEDS_CACHED_MAX: Final = 8
_NO_SEED: Final = Seed()


class Captures:
    """The capture in progress and the cache of layered seeds. Methods raise CommandError, Refused and NoResponse."""

    def __init__(self, clusters: Mapping[str, ControlledCluster], settle: Callable[[], None]) -> None:
        self._clusters = clusters.values()
        self._settle = settle
        # Each key contains the id() of the base seed, so the value holds that seed to keep the id from being reused.
        self._seeds: dict[tuple[object, ...], tuple[Seed | None, Seed]] = {}
        # Caches the clusters' contents right after a reset, with the seed and region that they belong to.
        self._after_reset: tuple[Seed, str, Contents] | None = None
        # The state at the start of the next layer. `_contents` is None if a fault kept it from being read.
        self._position: list[Position | None] = []
        self._contents: Contents | None = None
        self._since_s = 0.0
        self._faults = frozenset[int]()

    def seed_with(self, seed: Seed | None, region: str, layers: Sequence[str | Layer]) -> Seed | None:
        """Return `seed` with the layers applied. Ids may stand in for layers only while this same result is cached."""
        if not layers:
            return seed
        key = id(seed), region, *(one if isinstance(one, str) else id_of(one) for one in layers)
        whole = [one for one in layers if not isinstance(one, str)]
        if key not in self._seeds and len(whole) < len(layers):
            raise usage_error("the cluster does not have these layers", "send the layers instead of their ids")
        entry = self._seeds.pop(key, None) or (seed, applied(seed or _NO_SEED, self._actual(region), whole))
        self._seeds[key] = entry
        if len(self._seeds) > SEEDS_CACHED_MAX:
            del self._seeds[next(iter(self._seeds))]
        return entry[1]

    def watch(self, region: str, faults: frozenset[int], *, seed: Seed | None, is_reset: bool) -> None:
        """Remember the tables' current contents, against which the next layer is computed.

        `is_reset` means that the cluster was just reset to `seed`, so the items are taken from `seed` without a scan.
        """
        region, seed, position = self._actual(region), seed or _NO_SEED, self._positions()
        self._position, earlier = [], self._position
        if faults:
            self._contents = None
        elif is_reset:
            if self._after_reset is None or self._after_reset[0] is not seed or self._after_reset[1] != region:
                known = {(table.region or region, table.name): items_of(table) for table in seed.tables}
                self._after_reset = seed, region, self._read(region, known) if known else Contents()
            self._contents = self._after_reset[2]
        elif self._contents is None or position != earlier or not all(position):
            self._contents = self._read(region, {})
        self._position, self._faults, self._since_s = position, faults, SystemClock().wall_ms() / 1000

    def capture(self, region: str, faults: frozenset[int]) -> Json:
        """Return the layer of changes since `watch` or the previous capture."""
        if not self._position:
            raise usage_error("there is nothing to capture", "call watch first")
        if faults - self._faults:
            raise usage_error("a fault cannot outlast a test", "inject it in a test, or in a fixture of function scope")
        layer = Layer()
        if (position := self._positions()) != self._position or not (all(position) or faults):
            if self._contents is None:
                raise usage_error("tables cannot be captured during a fault", "set the fixture up before the fault")
            before, after = self._contents, self._read(self._actual(region), {})
            if others := sorted(after.others - before.others):
                hint = "create that in a test, or in a fixture of function scope"
                raise usage_error(f"a reset cannot restore {', '.join(others)}", hint)
            layer = difference(before.tables, after.tables, self._since_s)
            self._position, self._contents, self._since_s = position, after, SystemClock().wall_ms() / 1000
        return {"id": id_of(layer), "layer": [change.model_dump(mode="json") for change in layer]}

    def _actual(self, region: str) -> str:
        return next(iter(self._clusters)).settings.shared_region or region

    def _positions(self) -> list[Position | None]:
        return [position_of(list(cluster.snapshot().statuses.values())) for cluster in self._clusters]

    def _read(self, region: str, known: Mapping[TableId, Items]) -> Contents:
        self._settle()
        return read_contents({cluster.folder: cluster.api() for cluster in self._clusters}, region, known)
