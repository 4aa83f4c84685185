"""The value of the fixture `trizone_cluster`: clients for the cluster, and faults as method calls."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Coroutine
from decimal import Decimal
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final

from .addresses import Addresses
from .control import Control
from .errors import InvalidUsage, TrizoneError
from .request_log import Request, requests_in

if TYPE_CHECKING:
    from typing import Self

# The longest delay, which in a test means "until it is healed".
DELAY_S_MAX: Final = 600.0

Check = Callable[[Any, Any], object]


class Fault:
    """A fault that is in force until `heal()` is called, its `with` block exits, or the test ends."""

    def __init__(self, target: str, heal: Callable[[], object]) -> None:
        self._target = target
        self._heal = heal

    @property
    def target(self) -> str:
        """The node, zone, region or table that is affected. Empty if the fault affects all of them."""
        return self._target

    def heal(self) -> None:
        """End the fault, and wait until the cluster has recovered. Calling it again does no harm."""
        self._heal()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        try:
            self.heal()
        except TrizoneError as failure:
            if error is None:
                raise
            # The test's own exception stays the one that pytest reports.
            notes = [*getattr(error, "__notes__", ()), f"Trizone could not heal a fault afterwards: {failure}"]
            # Python 3.10 has no add_note.
            error.__notes__ = notes


class _FailoverFault(Fault):
    def __init__(self, find_target: Callable[[], str], heal: Callable[[], object]) -> None:
        super().__init__("", heal)
        self._find_target = find_target

    @property
    def target(self) -> str:
        self._target = self._target or self._find_target()
        return self._target

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        super().__exit__(kind, error, traceback)
        if error is None and not self.target:
            raise InvalidUsage("failover_after_write() had no effect: no client wrote an item")


class RequestFault(Fault):
    """A fault for selected requests. Its `with` block fails if no request was affected."""

    def __init__(self, target: str, heal: Callable[[], object], count: Callable[[], int]) -> None:
        super().__init__(target, heal)
        self._count = count

    @property
    def injections(self) -> int:
        """The number of requests into which the fault was injected."""
        return self._count()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        __tracebackhide__ = True
        super().__exit__(kind, error, traceback)
        if error is None and not self.injections:
            raise InvalidUsage("request_fault() had no effect: no request matched it; see trizone_cluster.requests")


class Cluster:
    """A running cluster that holds only the seed, and what this test and its fixtures have written.

    A fault is in force when its method returns, so a test never needs to sleep. Methods raise TrizoneError, and can be
    called from any thread. `region` selects the cluster if `trizone_regions` is set, and defaults to `self.region`.
    """

    def __init__(self, control: Control | None, addresses: Addresses, get_client: Callable[..., Any]) -> None:
        self._control = control
        self._has_called = self._has_injected = False
        self._addresses = addresses
        self._get_client = get_client

    def __repr__(self) -> str:
        return f"<Trizone cluster at {self.endpoint}>"

    # --- Reaching the cluster

    @property
    def region(self) -> str:
        """The region of the seed, of `client` and `resource`, and of clients that specify no region."""
        return self._addresses.region

    @property
    def regions(self) -> tuple[str, ...]:
        """The regions in `trizone_regions`, or else only `region`."""
        return tuple(name or self.region for name in self._addresses.endpoints)

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the storage nodes, such as `n1`."""
        return tuple(self._addresses.zones)

    @property
    def zones(self) -> tuple[str, ...]:
        """The names of the availability zones, such as `az-a`."""
        return tuple(dict.fromkeys(self._addresses.zones.values()))

    @property
    def data_directory(self) -> Path:
        """The directory with the cluster's data and logs, which TRIZONE_DATA also names."""
        return Path(self._addresses.data_directory)

    @property
    def endpoint(self) -> str:
        """The URL for clients of the default region."""
        return self.endpoint_for(self.region)

    @property
    def client(self) -> Any:
        """A boto3 DynamoDB client."""
        return self.client_for()

    @property
    def resource(self) -> Any:
        """A boto3 DynamoDB resource."""
        return self.resource_for(self.region)

    @property
    def streams(self) -> Any:
        """A boto3 DynamoDB Streams client."""
        return self.client_for("dynamodbstreams")

    def endpoint_for(self, region: str) -> str:
        """The URL for clients of a region."""
        return self._addresses.endpoints_of(region)[0]

    def client_for(self, service: str = "dynamodb", *, region: str | None = None, config: Any = None) -> Any:
        """A boto3 client for a service that Trizone provides. `config` is a `botocore.config.Config`."""
        return self._get_client("client", service, region or self.region, config)

    def async_client(self, service: str = "dynamodb", *, region: str | None = None, config: Any = None) -> Any:
        """An aiobotocore client, to be used in `async with`. `config` is an `aiobotocore.config.AioConfig`."""
        return self._get_client("async_client", service, region or self.region, config)

    def resource_for(self, region: str) -> Any:
        """A boto3 DynamoDB resource for a region."""
        return self._get_client("resource", "dynamodb", region)

    # --- Any fault

    def fault(self, name: str, /, **parameters: object) -> Fault:
        """Inject a fault of docs/reference/faults.md, as in `fault("delay", victim="n1", to="n2", ms=200)`.

        It lasts until it is healed, or for `seconds`. The result for "request" is a RequestFault.
        """
        __tracebackhide__ = True
        if str(name).casefold() == "request":
            return self._request_fault(self._call("fault", fault=name, **parameters))
        return self._inject("fault", fault=name, **parameters)

    # --- Single requests

    @property
    def requests(self) -> list[Request]:
        """The requests that clients have sent since the cluster was reset for this test, oldest first."""
        return requests_in(self._call("requests"))

    def request_fault(
        self,
        kind: str,
        *,
        operation: str | list[str] | None = None,
        table: str | list[str] | None = None,
        index: str | list[str] | None = None,
        skip: int | None = None,
        count: int | None = None,
        **options: object,
    ) -> RequestFault:
        """Inject a fault such as "lost-response" or "short-page" into the next request that matches.

        `skip` lets that many matching requests pass first, and `count` is the number of injections (0 for no limit).
        docs/testing/request_faults.md lists the kinds and their further options.
        """
        __tracebackhide__ = True
        rule = {"operation": operation, "table": table, "index": index, "skip": skip, "count": count, **options}
        given = {name: value for name, value in rule.items() if value is not None}
        return self._request_fault(self._call("request_fault", kind=kind, **given))

    def _request_fault(self, response: Any) -> RequestFault:
        fault, self._has_injected = response["fault"], True
        heal = partial(self._call, "heal", fault=fault)
        return RequestFault(response["target"], heal, lambda: int(self._call("injections", fault=fault)["count"]))

    # --- Races

    def race(self, first: Callable[[], object], second: Callable[[], object], *, check: Check | None = None) -> None:
        """Run two functions in every order of their requests, each time from the current items.

        Raises AssertionError for an order whose result differs from running them one after the other. If `check` is
        given, it decides instead. It is called after each order with what the two functions have returned or raised.
        """
        __tracebackhide__ = True
        from .races.stepping import complete

        complete(self._race(first, second, check, blocks=True))

    async def async_race(
        self, first: Callable[[], object], second: Callable[[], object], *, check: Check | None = None
    ) -> None:
        """Like `race`, but async functions run in the test's event loop, so they can use the test's async clients."""
        __tracebackhide__ = True
        await self._race(first, second, check, blocks=False)

    def _race(self, first: Any, second: Any, check: Check | None, *, blocks: bool) -> Coroutine[None, None, None]:
        __tracebackhide__ = True
        from .races.race import race

        self._has_injected = True
        return race(self._call, lambda region: self.client_for(region=region), (first, second), check, blocks=blocks)

    # --- Nodes

    def leader(self, *, region: str | None = None) -> str:
        """Return the node that leads the most partitions. A leader handles writes and strongly consistent reads."""
        return str(self._call("leader", region=region)["node"])

    def kill(self, node: str, *, region: str | None = None) -> Fault:
        """Kill a node or a router with SIGKILL. Healing restarts it."""
        return self._inject("kill", node=str(node), region=region)

    def kill_leader(self, *, region: str | None = None) -> Fault:
        """Kill the leader, and wait until the other nodes have elected a new one."""
        return self._inject("kill_leader", region=region)

    def restart(self, node: str | None = None, *, region: str | None = None) -> None:
        """Start a process that is down, or all of them, and wait until the cluster has recovered."""
        self._call("restart", node=node and str(node), region=region)

    def failover_after_write(self) -> Fault:
        """Apply the next write, but lose its response in a failover, so that the client gets InternalServerError.

        boto3 then retries the write, so a write that is not idempotent takes effect twice. The failover takes about
        three seconds.
        """
        fault, self._has_injected = self._call("failover_after_write")["fault"], True
        return _FailoverFault(
            lambda: self._call("target", fault=fault)["target"], lambda: self._call("heal", fault=fault)
        )

    # --- Zones and regions

    def cut_zone(self, zone: str, *, region: str | None = None) -> Fault:
        """Cut the nodes of an availability zone off from the network. Clients stay connected to the other zones."""
        return self._inject("cut_zone", zone=str(zone), region=region)

    def cut_region(self, region: str) -> Fault:
        """Stop the replication of global tables to and from a region, which still serves its own clients."""
        return self._inject("cut_region", region=str(region))

    def lose_region(self, region: str) -> Fault:
        """Kill every process of a region, so that it refuses connections. Requires `trizone_regions`."""
        return self._inject("lose_region", region=str(region))

    # --- Capacity

    def throttle(
        self,
        table: str | None = None,
        *,
        left: float | None = None,
        frozen: bool = False,
        index: str | None = None,
        region: str | None = None,
    ) -> Fault:
        """Refuse the requests that exceed the capacity of a table, or of all tables.

        The table, or its global `index`, starts with `left` read units and `left` write units. If it is `frozen`, it
        never gains more, so the test does not depend on timing.
        """
        return self._inject("throttle", table=table, left=left, frozen=frozen, index=index, region=region)

    # --- Partitions

    def split(
        self,
        partition: int | None = None,
        *,
        table: str | None = None,
        key: str | int | Decimal | bytes | None = None,
        region: str | None = None,
    ) -> int:
        """Split a partition, so that its shard in every stream closes and gets two children. Returns the new partition.

        By default, the widest partition is split in the middle. With `table` and `key`, the new partition starts at
        that partition key value. The child shards exist when this returns. A split cannot be undone, so the next test
        gets a new cluster.
        """
        __tracebackhide__ = True
        text = b64encode(key).decode() if isinstance(key, bytes) else None if key is None else str(key)
        self._has_injected = True
        return int(self._call("split", partition=partition, table=table, key=text, region=region)["partition"])

    # --- Staleness and time

    def stale_reads(self, seconds: float = DELAY_S_MAX) -> Fault:
        """Hide new writes from eventually consistent reads for `seconds`. All earlier writes are visible."""
        return self._inject("stale_reads", seconds=seconds)

    def delay_indexes(self, seconds: float = DELAY_S_MAX) -> Fault:
        """Keep new writes out of global secondary indexes for `seconds`. All earlier writes are indexed."""
        return self._inject("delay_indexes", seconds=seconds)

    def delay_streams(self, seconds: float = DELAY_S_MAX) -> Fault:
        """Hide stream records until they are `seconds` old, including those that were written before the call."""
        return self._inject("delay_streams", seconds=seconds)

    def expire_items(self) -> int:
        """Delete all items whose time to live has passed, and return how many this call deleted."""
        return int(self._call("expire_items")["deleted"])

    def settle(self) -> None:
        """Wait until all writes have reached the replicas, indexes and regions, except where a fault blocks them."""
        self._call("settle")

    def heal(self) -> None:
        """End all faults, and wait until the cluster has recovered."""
        self._call("heal")

    # --- Used by the plugin

    def _call(self, method: str, **arguments: object) -> Any:
        __tracebackhide__ = True
        if (control := self._control) is None:
            raise InvalidUsage("the test that requested this trizone_cluster has ended")
        self._has_called = True
        return control.call(method, **arguments)

    def _inject(self, method: str, **arguments: object) -> Fault:
        __tracebackhide__ = True
        response, self._has_injected = self._call(method, **arguments), True
        return Fault(response["target"], lambda: self._call("heal", fault=response["fault"]))

    def _move_to(self, control: Control, addresses: Addresses) -> None:
        self._control, self._addresses = control, addresses

    def _end(self) -> None:
        self._control = None
