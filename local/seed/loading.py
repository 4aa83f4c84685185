"""Creates the tables and items of a seed in a running cluster, through its HTTP API. Blocking.

Invariant: a table has the tag INCOMPLETE_TAG from its creation until it is complete. A later load finishes a table that
has the tag, and leaves any other existing table untouched. Loading never deletes anything.
"""

from collections.abc import Iterator, Set
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from dynamo.arns import table_arn
from dynamo.limits import TAGS_PER_TABLE_MAX
from local.base.errors import CommandError
from local.clients.dynamo_client import CONNECTIONS_MAX, DynamoClient, Rejected
from local.clients.status_probe import NodeProbe
from local.clients.throttling import Throttler
from local.data_dir.folder import ClusterFolder
from local.security.credentials import DEFAULT_REGION
from local.seed.definitions import replica_updates
from local.seed.model import Seed, SeedTable
from local.seed.reading import read_source
from local.seed.remembered import Source, environment_region, loading, remembered_region, remembered_seed
from runtime.json_type import Json
from runtime.texts import printable
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from topology.status.snapshot import Snapshot

INCOMPLETE_TAG: Final = "trizone:seed-incomplete"
_BATCH_ITEMS: Final = 25
# A batch ends once it exceeds this size, which keeps it below the size limit of a request.
_BATCH_BYTES: Final = 4 << 20
_NAMES_SHOWN_MAX: Final = 8


@dataclass(frozen=True, slots=True)
class SeedReport:
    """The result of loading a seed. `kept` are the tables that already existed."""

    region: str
    created: tuple[str, ...] = ()
    kept: tuple[str, ...] = ()
    items: int = 0

    def __str__(self) -> str:
        parts = []
        if self.created:
            items = f"{self.items} item{'' if self.items == 1 else 's'}"
            parts.append(f"seeded {_tables(self.created)} with {items}")
        if self.kept:
            parts.append(f"kept the existing {_tables(self.kept)}")
        return f"{' and '.join(parts) or 'seeded no tables'} in {self.region}"


def _tables(names: tuple[str, ...]) -> str:
    if len(names) > _NAMES_SHOWN_MAX:
        return f"{len(names)} tables"
    return f"table{'' if len(names) == 1 else 's'} {', '.join(names)}"


def load_seed(seed: Seed, folder: ClusterFolder, region: str = "") -> SeedReport:
    is_throttled = False
    # Loading needs no admin port, so a failure to query the throttling is ignored.
    with suppress(CommandError):
        is_throttled = Throttler(folder.first_cluster()).show()["on"]
    with closing(SeedLoader(folder, region)) as loader:
        return loader.load(seed, is_throttled=is_throttled)


class SeedLoader:
    """Loads seeds into one cluster, and keeps its connections open between loads. Raises CommandError.

    The seeded region is the first that is set among: the first region of `--regions`, the `region` argument, the region
    recorded with the seed, the environment's region, and the cluster's default.
    """

    def __init__(self, folder: ClusterFolder, region: str = "") -> None:
        self._folder = folder
        cluster = folder.first_cluster()
        self._settings = settings = cluster.settings()
        self._commands = cluster.commands
        region = region or (remembered_region(folder) if remembered_seed(folder) else environment_region())
        self.region = _region_of(settings, region)
        self._clients: dict[str, DynamoClient] = {}
        # Caches the last seed that was read for another region, and the same seed read again for this region.
        self._reread = (Seed(), Seed())

    def close(self) -> None:
        """Close the connections, and end the requests of a load that is in progress."""
        while self._clients:
            self._clients.popitem()[1].close()

    def _client_of(self, region: str) -> DynamoClient:
        if region not in self._clients:
            settings = self._cluster_of(region).settings()
            self._clients[region] = DynamoClient(settings, settings.routers, region, self._commands)
        return self._clients[region]

    def _cluster_of(self, region: str) -> ClusterFolder:
        return self._folder.regions().get(region) or self._folder.first_cluster()

    def load(
        self, seed: Seed, *, is_throttled: bool | None = None, emptied: Set[tuple[str, str]] = frozenset()
    ) -> SeedReport:
        """Create the seed's missing tables, and return when they are usable.

        `is_throttled` says whether the cluster throttles new tables. It defaults to `capacity.throttling`, which
        applies after a reset. `emptied` lists the (region, name) of existing tables that need only their items.
        """
        if is_throttled is None:
            is_throttled = self._settings.capacity.throttling
        if seed.region not in ("", self.region):
            if self._reread[0] is not seed:
                source = Source(seed.paths, self.region, seed.parameters, seed.variables, seed.upload)
                self._reread = (seed, read_source(source))
            seed = self._reread[1]
        clients = {name: self._client_of(name or self.region) for name in {table.region for table in seed.tables}}
        # Tables and batches use separate pools, because a table's thread waits for its batches.
        with (
            loading(self._folder),
            ThreadPoolExecutor(CONNECTIONS_MAX) as batch_pool,
            ThreadPoolExecutor(CONNECTIONS_MAX) as table_pool,
        ):
            loads: dict[str, _Load] = {}
            for name, client in clients.items():
                cluster, has_regions = self._cluster_of(client.region), not self._settings.shared_region
                loads[name] = _Load(cluster, client, batch_pool, is_throttled=is_throttled, has_regions=has_regions)
            try:
                results = list(table_pool.map(lambda table: loads[table.region].table(table, emptied), seed.tables))
            except BaseException:
                # Closing makes the other threads stop after their current request.
                self.close()
                raise
        created = [table for table, is_created in zip(seed.tables, results, strict=True) if is_created]
        kept = tuple(table.name for table, is_created in zip(seed.tables, results, strict=True) if not is_created)
        items = sum(len(table.records) for table in created)
        return SeedReport(self.region, tuple(table.name for table in created), kept, items)


def _region_of(settings: ClusterSettings, wanted: str) -> str:
    if settings.regions.others:
        wanted = ""
    return settings.shared_region or wanted or settings.regions.own or DEFAULT_REGION


class _Load:
    def __init__(
        self,
        cluster: ClusterFolder,
        client: DynamoClient,
        pool: ThreadPoolExecutor,
        *,
        is_throttled: bool,
        has_regions: bool,
    ) -> None:
        self._cluster = cluster
        self._throttler = Throttler(cluster) if is_throttled else None
        self._client = client
        self._pool = pool
        self._has_regions = has_regions

    def table(self, table: SeedTable, emptied: Set[tuple[str, str]]) -> bool:
        """Create or finish a table. Returns false if it was complete already."""
        try:
            if (self._client.region, table.name) not in emptied:
                return self._create(table)
            if table.records:
                with self._unthrottled(table.name):
                    self._put_items(table)
            return True
        except CommandError as error:
            hint = "fix the seed or the cluster's settings, then try again" if isinstance(error, Rejected) else ""
            reason = printable(f"{table.origin}: cannot seed the table {table.name!r}: {error}")
            if isinstance(error, Rejected) and error.code in ("ValidationException", "SerializationException"):
                raise CommandError(reason, hint=hint, exit_code=error.exit_code) from error
            raise CommandError(reason, hint=hint or error.hint) from error

    def _create(self, table: SeedTable) -> bool:
        client, arn = self._client, table_arn(self._client.region, table.name)
        regions = [name for name in table.replicas.regions if name != client.region and self._has_regions]
        has_steps = bool(table.records or table.ttl_attribute or table.recovery_days or regions)
        tags: list[Json] = table.request.get("Tags", [])
        request = table.request
        if has_steps:
            request = request | {"Tags": [{"Key": INCOMPLETE_TAG, "Value": "true"}, *tags[: TAGS_PER_TABLE_MAX - 1]]}
        try:
            client.call("CreateTable", **request)
            client.wait_until_active(table.name)
        except Rejected as error:
            if error.code != "ResourceInUseException":
                raise
            client.wait_until_active(table.name)
            if INCOMPLETE_TAG not in self._tag_keys(arn):
                return False
            has_steps = True
        if has_steps:
            with self._unthrottled(table.name):
                self._fill(table, regions)
            client.call("UntagResource", ResourceArn=arn, TagKeys=[INCOMPLETE_TAG])
            if len(tags) == TAGS_PER_TABLE_MAX:
                client.call("TagResource", ResourceArn=arn, Tags=tags[-1:])
        return True

    @contextmanager
    def _unthrottled(self, table: str) -> Iterator[None]:
        """Turn off the table's throttling during the block. If the block fails, it stays off until the next load."""
        if self._throttler is not None:
            self._throttler.set("off", region=self._client.region, table=table)
        yield
        if self._throttler is not None:
            self._throttler.set("default", region=self._client.region, table=table)

    def _tag_keys(self, arn: str) -> list[str]:
        pages = self._client.pages("ListTagsOfResource", "NextToken", ResourceArn=arn)
        return [tag["Key"] for page in pages for tag in page.get("Tags", ())]

    def _fill(self, table: SeedTable, regions: list[str]) -> None:
        """Load a table's items and add its replicas. Every step is idempotent, so a load can be retried."""
        # A strongly consistent table gets all its replicas at once, while it is empty.
        if regions and table.replicas.is_strong:
            self._add_replicas(table, regions)
        self._put_items(table)
        if table.ttl_attribute:
            self._enable_ttl(table)
        if table.recovery_days:
            recovery = {"PointInTimeRecoveryEnabled": True, "RecoveryPeriodInDays": table.recovery_days}
            self._client.call(
                "UpdateContinuousBackups", TableName=table.name, PointInTimeRecoverySpecification=recovery
            )
        if not table.replicas.is_strong:
            for region in regions:
                self._add_replicas(table, [region])

    def _put_items(self, table: SeedTable) -> None:
        list(self._pool.map(partial(self._client.put_all, table.name), _batches(table.records)))
        for index, count in table.index_counts.items():
            self._wait_for_index(table, index, count)

    def _count(self, **request: object) -> int:
        return sum(page["Count"] for page in self._client.pages("Scan", Select="COUNT", **request))

    def _wait_for_index(self, table: SeedTable, index: str, count: int) -> None:
        """Wait until an index has `count` items, because a test may read it right after the load."""
        is_vector = any(one["IndexName"] == index for one in table.request.get("VectorIndexes", ()))
        for _ in self._client.attempts():
            if not is_vector:
                missing = count - self._count(TableName=table.name, IndexName=index)
            elif self._are_indexes_current():
                return
            else:
                # A vector index cannot be scanned. Its ItemCount is seconds behind, but is available even if the nodes
                # are unreachable from here or other clients keep the indexes busy.
                described = (self._client.describe(table.name) or {}).get("VectorIndexes", ())
                missing = count - sum(one["ItemCount"] for one in described if one["IndexName"] == index)
            # If TTL is already enabled, it may have deleted some of the items.
            if missing > 0 and table.ttl_attribute:
                missing -= len(table.records) - self._count(TableName=table.name, ConsistentRead=True)
            if missing <= 0:
                return
        raise CommandError(f"the index {index} did not receive its items in time", hint="remove any index delay")

    def _are_indexes_current(self) -> bool:
        """Whether the leaders of all partitions report that they have delivered every index update."""
        settings = self._cluster.settings()
        with NodeProbe(settings.nodes, self._cluster.cluster_id(), operator_certificates(settings)) as probe:
            now = Snapshot(one.status for one in probe.query_members() if one.status is not None)
        return now.has_majority and not now.missing_leaders() and not now.missing_index_updates()

    def _enable_ttl(self, table: SeedTable) -> None:
        wanted = {"AttributeName": table.ttl_attribute, "Enabled": True}
        try:
            self._client.call("UpdateTimeToLive", TableName=table.name, TimeToLiveSpecification=wanted)
        except Rejected:
            if self._ttl_attribute(table.name) != table.ttl_attribute:
                raise

    def _ttl_attribute(self, table: str) -> str:
        description = self._client.call("DescribeTimeToLive", TableName=table)["TimeToLiveDescription"]
        return str(description.get("AttributeName", ""))

    def _add_replicas(self, table: SeedTable, regions: list[str]) -> None:
        try:
            self._client.call("UpdateTable", TableName=table.name, **replica_updates(table.replicas, regions))
        except Rejected:
            if not self._replicas(table.name).keys() >= set(regions):
                raise
        for _ in self._client.attempts():
            replicas = self._replicas(table.name)
            states = [replicas.get(region, {}) for region in regions]
            if failed := [one for one in states if one.get("ReplicaStatus") == "CREATION_FAILED"]:
                raise Rejected("", f"{failed[0]['RegionName']}: {failed[0].get('ReplicaStatusDescription')}")
            if all(one.get("ReplicaStatus") == "ACTIVE" for one in states):
                return
        reason = f"the replica in {', '.join(regions)} did not become ACTIVE in time"
        raise CommandError(reason, hint="check that every region is running, then try again")

    def _replicas(self, table: str) -> dict[str, Json]:
        return {one["RegionName"]: one for one in (self._client.describe(table) or {}).get("Replicas", ())}


def _batches(records: tuple[bytes, ...]) -> list[list[bytes]]:
    batches: list[list[bytes]] = []
    size_bytes = 0
    for record in records:
        if not batches or len(batches[-1]) == _BATCH_ITEMS or size_bytes > _BATCH_BYTES:
            batches.append([])
            size_bytes = 0
        batches[-1].append(record)
        size_bytes += len(record)
    return batches
