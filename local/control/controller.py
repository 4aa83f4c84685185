"""The methods of the control API (docs/testing/control_api.md). Requests are validated against their annotations.

Invariant: when a method returns, its fault has taken effect, or has ended, on every process. No other method runs
until a reset has ended.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count
from typing import Annotated, Final

from pydantic import NonNegativeInt, StringConstraints

from access.sessions import identify
from dynamo.errors import DynamoError
from local.base.errors import EXIT_USAGE, CommandError, unknown_name
from local.clients.console_api import NoResponse, Refused
from local.clients.request_log import POSITION_PATTERN, Cursor, RequestLogs
from local.control import faults, seeds
from local.control.access import Login, control_address, control_directory
from local.control.captures import Captures
from local.control.cluster import ControlledCluster
from local.control.description import description, endpoints_of, require
from local.control.failover import Failover
from local.control.faults import ALL_TABLES, DELAY_S_MAX, Delay, FaultEffect, Throttle, combined, delay_ms_of
from local.control.regions import Regions
from local.control.request_rules import RequestRules
from local.control.waiting import Waiter
from local.data_dir.folder import ClusterFolder
from local.reset.layers import Layer
from local.reset.resetter import Resetter
from local.security.credentials import DEFAULT_REGION, read_accounts
from local.seed.model import Seed
from local.seed.remembered import Source, environment_region, remember_seed, remembered_region, remembered_source
from runtime.clock import SystemClock
from runtime.json_type import Json
from topology.base.faults import InvalidFault, find_fault, normalized, request_rule
from topology.settings.cluster import ClusterSettings

METHODS: Final = (
    *("describe", "reset", "watch", "capture", "repair", "lock"),
    *("settle", "expire_items", "split", "leader", "knows_key", "requests"),
    *("kill", "kill_leader", "failover_after_write", "cut_zone", "cut_region", "lose_region", "throttle"),
    *("stale_reads", "delay_indexes", "delay_streams", "heal", "restart", "target"),
    *("fault", "request_fault", "injections"),
)
# The limit on the number of faults between two repairs.
FAULTS_MAX: Final = 10_000
_IN_PLUGINS: Final = " (trizone_seed_parameters in pytest, seedParameters in JavaScript, seed_parameters over HTTP)"
_SEVERAL_CLUSTERS: Final = "list the regions in trizone_regions or --regions"

RegionName = Annotated[str, StringConstraints(pattern=r"^[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?$")]
AnyRegion = Annotated[str, StringConstraints(max_length=63)]
LogPosition = Annotated[str, StringConstraints(pattern=POSITION_PATTERN)]


class Controller:
    """The clusters of one data directory, and the faults of the current test. Methods raise CommandError."""

    def __init__(
        self, folder: ClusterFolder, clusters: Mapping[str, ControlledCluster], waiter: Waiter, *, is_owned: bool
    ) -> None:
        """`clusters` is keyed by region, or by "" if one cluster serves them all."""
        self._folder = folder
        self._clusters = clusters
        self._waiter = waiter
        self._is_owned = is_owned
        self._default = next(iter(clusters))
        self._first_region = self._default or remembered_region(folder) or environment_region() or DEFAULT_REGION
        self._region = self._first_region
        self._regions = Regions(clusters, self._default, waiter)
        self._resetter = Resetter(folder)
        self._logs = RequestLogs(folder)
        self._reset_cursor: Cursor = {}
        self._is_resetting = False
        # Why the last reset failed after it had returned.
        self.reset_error: CommandError | None = None
        self._captures = Captures(clusters, self.settle)
        self._loaded: Seed | None = None
        self._first_seed = remembered_source(folder)
        self._remembered: Source | None = None
        self._needs_repair = not is_owned
        self._ids = count(1)
        self._faults: dict[int, FaultEffect] = {}
        self._targets: dict[int, str] = {}
        # The monotonic times at which the faults with a duration end.
        self._ends_s: dict[int, float] = {}
        self._rules = RequestRules(folder)
        # The armed failover with the id of its fault, and the errors of earlier failovers by fault id.
        self._failover: tuple[int, Failover] | None = None
        self._failover_errors: dict[int, str] = {}

    @property
    def settings(self) -> ClusterSettings:
        return self._clusters[self._default].settings

    @property
    def needs_polling(self) -> bool:
        """Whether a failover is armed or a fault has a duration, so that `poll` has to be called."""
        return self._failover is not None or bool(self._ends_s)

    def close(self) -> None:
        self._resetter.close()
        self._rules.close()
        self._logs.close()

    def reload(self) -> None:
        """Pick up membership changes. Call this before each API method."""
        for cluster in self._clusters.values():
            cluster.reload()

    # --- between tests

    def describe(
        self,
        *,
        host: str = "",
        region: RegionName | None = None,
        endpoints: list[str] | None = None,
        regions: list[str] | None = None,
        partitions: int | None = None,
        durability: str | None = None,
        dax: bool | None = None,
        secure: bool | None = None,
        account_id: str | None = None,
    ) -> Json:
        """Check the clusters against the client's requirements in the arguments, and return how to connect to them."""
        needs = {"partitions": partitions, "durability": durability, "dax": dax, "secure": secure}
        require(self._folder, {"regions": sorted(regions or ()), "account_id": account_id, **needs})
        urls = endpoints_of({key: one.settings for key, one in self._clusters.items()}, host, endpoints or ())
        control_url = Login(self._folder, is_owned=self._is_owned).url(control_address(self._folder))
        return description(self._folder, self._seed_region(region), urls, control_url)

    def knows_key(self, *, access_key: str, token: str = "") -> Json:
        """Whether the access file has this key, or the cluster has issued it with this session token."""
        try:
            is_known = self.settings.security.access_file and identify(read_accounts(self.settings), access_key, token)
        except DynamoError:
            return {"known": False}
        return {"known": bool(is_known)}

    def reset(
        self,
        *,
        seed: list[str | seeds.Upload] | None = None,
        seed_parameters: dict[str, str] | None = None,
        region: RegionName | None = None,
        layers: list[str | Layer] | None = None,
    ) -> Json:
        """Repair the clusters, delete all tables and load the seed. Nothing is changed if the seed is invalid."""
        region, uploads = self._seed_region(region), control_directory(self._folder) / "seed"
        # Keep the uploads of the current seed, which `trizone reset` still needs if the new seed is invalid.
        seeds.keep_only(self._remembered.paths if self._remembered else (), uploads)
        try:
            source = self._first_seed if seed is None else seeds.store(seed, uploads, takes_paths=self._is_owned)
            source = replace(source, region=region).overridden(seed_parameters or {})
            loaded = seeds.seed_in(replace(source, region=self.settings.shared_region or region))
        except CommandError as error:
            text = seeds.as_sent(str(error), uploads)
            hint = error.hint + (_IN_PLUGINS if "--seed-parameter" in error.hint else "")
            raise CommandError(text, hint=hint, exit_code=error.exit_code) from error
        layered = self._captures.seed_with(loaded, region, layers or ())
        self._rules.end_test()
        if self._needs_repair or self._targets:
            self.repair()
        self._needs_repair, self._region = True, region
        if self._remembered != source:
            remember_seed(self._folder, replace(source, variables=loaded.variables) if loaded else source)
            self._remembered = source
        self._loaded = layered
        settings, self.reset_error = [cluster.settings for cluster in self._clusters.values()], None
        may_overlap = self._is_owned and len(self._reset_cursor) == 1
        position = self._resetter.restore(layered, settings, region, may_overlap=may_overlap)
        self._is_resetting = position is not None
        self._regions.forget()
        for cluster in self._clusters.values():
            cluster.throttles.forget()
        if position is None:
            self._reset_cursor = self._logs.read(self._reset_cursor, last=0)["cursor"]
        else:
            self._reset_cursor = dict.fromkeys(self._reset_cursor, position)
        return seeds.report(loaded or Seed(), uploads)

    def finish_reset(self) -> None:
        """Wait for a reset that has returned early. Call this after responding to each method."""
        if self._is_resetting:
            self._is_resetting = False
            try:
                self._resetter.finish()
            except CommandError as error:
                self.reset_error = error

    def requests(self, *, after: dict[str, LogPosition] | None = None, last: NonNegativeInt | None = None) -> Json:
        """The requests that the routers have logged after a cursor, by default since the last reset."""
        return self._logs.read(self._reset_cursor if after is None else after, last)

    def watch(self, *, is_reset: bool = False) -> None:
        """Start recording the changes to the cluster, which `capture` turns into a layer on top of the seed.

        Pass `is_reset` only if nothing has changed since the last reset.
        """
        self._captures.watch(self._region, self._active_faults, seed=self._loaded, is_reset=is_reset)

    def capture(self) -> Json:
        """Return the changes since `watch` or the last capture, as a layer for `reset`."""
        return self._captures.capture(self._region, self._active_faults)

    @property
    def _active_faults(self) -> frozenset[int]:
        return frozenset(self._faults.keys() | self._rules.of_test)

    def repair(self) -> None:
        """End all faults, and wait until the clusters are healthy again."""
        self._disarm()
        self._needs_repair = True
        self._rules.end_test()
        self._faults, self._targets, self._failover_errors, self._ends_s = {}, {}, {}, {}
        for cluster in self._clusters.values():
            cluster.repair(is_strict=self._is_owned)
        self._regions.pause_only(frozenset())
        for cluster in self._clusters.values():
            cluster.throttles.set_only({})
        # If the client does not own the cluster, other clients can inject faults at any time.
        self._needs_repair = not self._is_owned

    def _seed_region(self, region: str | None) -> str:
        if self._default and region not in (None, self._default):
            message = f"the default region must be the cluster's first, which is {self._default}, not {region}"
            hint = f"use {self._default}, or start the cluster with --regions {region},..."
            raise CommandError(message, hint=hint, exit_code=EXIT_USAGE)
        return region or self._first_region

    # --- faults: each method returns the fault's id, for `heal`, and its target

    def fault(self, *, fault: str, region: AnyRegion | list[AnyRegion] | None = None, **given: object) -> Json:
        """Inject a fault from the table of faults. Without `for`, it lasts until it is healed."""
        key = "" if isinstance(region, list) else self._key_of(region)
        try:
            values = (kind := find_fault(fault)).checked(given)
            if kind.victims == "requests":
                return self.request_fault(**request_rule(values) | {"region": region})
            if isinstance(region, list):
                raise InvalidFault(f"{kind.name} takes one region, not a list")
            values = {**values, "for": normalized(given).get("for") or faults.RULE_S}
            effect, once = faults.effect_of(kind, values, self._clusters[key].settings, f"test-{next(self._ids)}")
        except InvalidFault as error:
            raise CommandError(str(error), hint="see docs/reference/faults.md", exit_code=EXIT_USAGE) from error
        for name in effect.killed | effect.paused | effect.failing:
            self._clusters[key].supervisor.require_member(name)
        result = self._inject(values["victim"], replace(effect, cluster=key))
        self._clusters[key].send_once(once)
        if normalized(given).get("for"):
            self._ends_s[result["fault"]] = SystemClock.monotonic() + values["for"]
        return result

    def kill(self, *, node: str, region: AnyRegion | None = None) -> Json:
        key = self._key_of(region)
        self._clusters[key].supervisor.require_member(node)
        return self._inject(node, FaultEffect(cluster=key, killed=frozenset({node})))

    def kill_leader(self, *, region: AnyRegion | None = None) -> Json:
        return self.kill(node=self.leader(region=region)["node"], region=region)

    def failover_after_write(self) -> Json:
        """Make the next write trigger a failover in which its response is lost. Replaces a failover that is still
        armed.
        """
        self._disarm()
        result = self._inject("", FaultEffect())
        self._failover = result["fault"], Failover(self._clusters, self._waiter)
        return result

    def poll(self) -> None:
        """End the faults whose time is up, and run the armed failover if a write has arrived.

        No client awaits the result, so a later `heal` reports a failed failover or a cluster that has not recovered.
        """
        for number in [number for number, end_s in self._ends_s.items() if end_s <= SystemClock.monotonic()]:
            del self._ends_s[number]
            with suppress(CommandError, Refused, NoResponse, OSError):
                self.heal(fault=number)
        if self._failover is not None:
            number, failover = self._failover
            try:
                self._targets[number] = failover.poll(partial(self._set, number))
            except (CommandError, Refused, NoResponse, OSError) as error:
                self._failover_errors[number] = str(error)
            if self._targets[number] or number in self._failover_errors:
                self._disarm()

    def _disarm(self) -> None:
        if self._failover is not None:
            (_, failover), self._failover = self._failover, None
            failover.close()

    def cut_zone(self, *, zone: str, region: AnyRegion | None = None) -> Json:
        """Cut a zone's nodes off from all other nodes and from the routers."""
        key = self._key_of(region)
        zones = sorted({node.az for node in self._clusters[key].settings.nodes})
        if zone not in zones:
            raise unknown_name("zone", zone, zones)
        return self._inject(zone, FaultEffect(cluster=key, cut_zones=frozenset({zone})))

    def cut_region(self, *, region: str) -> Json:
        """Stop the replication to and from a region."""
        return self._inject(region, FaultEffect(paused_links=self._regions.links_of(region)))

    def lose_region(self, *, region: str) -> Json:
        """Kill all processes of a region."""
        if "" in self._clusters:
            message = f"cannot lose {region}: a single cluster serves all regions"
            hint = f"{_SEVERAL_CLUSTERS}, or use cut_region()"
            raise CommandError(message, hint=hint, exit_code=EXIT_USAGE)
        return self._inject(region, FaultEffect(cluster=self._key_of(region), killed=self._clusters[region].processes))

    def stale_reads(self, *, seconds: object = DELAY_S_MAX) -> Json:
        return self._delay("replicas", seconds)

    def delay_indexes(self, *, seconds: object = DELAY_S_MAX) -> Json:
        return self._delay("indexes", seconds)

    def delay_streams(self, *, seconds: object = DELAY_S_MAX) -> Json:
        return self._delay("streams", seconds)

    def _delay(self, kind: Delay, seconds: object) -> Json:
        """Delay replicas, global indexes or streams in all regions."""
        delay_ms = delay_ms_of(seconds)
        if not any(cluster.is_serving for cluster in self._clusters.values()):
            self._clusters[self._default].require_majority(f"delay the {kind}")
        if kind == "replicas":
            for cluster in self._clusters.values():
                cluster.release_followers()
        return self._inject("", FaultEffect(delays_ms={kind: delay_ms}))

    def request_fault(self, **rule: object) -> Json:
        """Add a fault rule for individual requests. The routers validate the rule."""
        return self._rules.add(next(self._ids), rule)

    def injections(self, *, fault: int) -> Json:
        return {"count": self._rules.injections(fault)}

    def throttle(
        self,
        *,
        table: str | None = None,
        left: object = None,
        frozen: object = False,
        index: object = None,
        region: AnyRegion | None = None,
    ) -> Json:
        """Throttle a table in one region, or all tables. With neither argument, throttle every region."""
        throttle, target = (
            Throttle(left, frozen, index),
            ALL_TABLES if table is None else (region or self._region, table),
        )
        if table is None and region is not None and "" in self._clusters:
            message = f"cannot throttle only {region}: a single cluster serves all regions"
            hint = f"name a table, or {_SEVERAL_CLUSTERS}"
            raise CommandError(message, hint=hint, exit_code=EXIT_USAGE)
        key = None if table is None and region is None else self._key_of(region)
        for name in self._clusters if key is None else [key]:
            # A lost region is skipped. Its throttling is set when the region is restarted.
            if key is not None or self._clusters[name].is_serving or len(self._clusters) == 1:
                self._clusters[name].throttles.set(target, throttle)
        return self._inject(table or "", FaultEffect(cluster=key, throttles={target: throttle}))

    def heal(self, *, fault: int | None = None) -> None:
        """End one fault, or all faults except the `lasting` request rules."""
        if fault is None:
            self._rules.end_test()
        elif fault in self._rules:
            self._rules.remove(fault)
            return
        if self._failover is not None and fault in (None, self._failover[0]):
            self._disarm()
        self._faults = {key: one for key, one in self._faults.items() if fault not in (None, key)}
        self._apply()
        self.settle()
        for number in [number for number in self._failover_errors if fault in (None, number)]:
            message = f"the failover did not happen: {self._failover_errors.pop(number)}"
            raise CommandError(message, hint="heal the other faults before the write")

    def target(self, *, fault: int) -> Json:
        if fault in self._rules:
            return {"target": self._rules.target(fault)}
        if fault not in self._targets:
            hint = "use the id that the fault's method has returned"
            raise CommandError(f"there is no fault {fault} since the last repair", hint=hint, exit_code=EXIT_USAGE)
        return {"target": self._targets[fault]}

    def restart(self, *, node: str | None = None, region: AnyRegion | None = None) -> None:
        """Restart one process, or all that are down for any reason. Without arguments, this covers every region."""
        for key in list(self._clusters) if node is None and region is None else [self._key_of(region)]:
            cluster = self._clusters[key]
            if node is not None:
                cluster.supervisor.require_member(node)
            names = cluster.processes if node is None else frozenset({node})
            for number, fault in self._faults.items():
                if fault.cluster == key:
                    self._faults[number] = replace(fault, killed=fault.killed - names, failing=fault.failing - names)
            cluster.start(names)
        self._apply()
        self.settle()

    # --- other requests

    def leader(self, *, region: AnyRegion | None = None) -> Json:
        return {"node": self._clusters[self._key_of(region)].leader()}

    def split(
        self, *, partition: object = None, table: object = None, key: str | None = None, region: AnyRegion | None = None
    ) -> Json:
        """Split a partition, and return the id of the new one."""
        if (table is None) != (key is None):
            hint = "pass both to split at a key, or neither to split in the middle"
            raise CommandError("split() needs table and key together", hint=hint, exit_code=EXIT_USAGE)
        if not (partition is None or type(partition) is int) or not isinstance(table, str | None):
            hint = "call split(), split(1) or split(table='orders', key='o1')"
            raise CommandError("split() takes a partition number and a table name", hint=hint, exit_code=EXIT_USAGE)
        cluster = self._clusters[self._key_of(region)]
        return {"partition": cluster.split(partition, region or self._region, table, key or "")}

    def expire_items(self) -> Json:
        """Delete the expired items in every region that is not lost."""
        serving = [cluster for cluster in self._clusters.values() if cluster.is_serving]
        deleted = sum(cluster.expire_items() for cluster in serving or [self._clusters[self._default]])
        self.settle()
        return {"deleted": deleted}

    def settle(self) -> None:
        """Wait until every acknowledged write is visible everywhere, except where a fault holds it back."""
        self._regions.catch_up()
        for cluster in self._clusters.values():
            cluster.catch_up()

    def _inject(self, target: str, fault: FaultEffect) -> Json:
        if len(self._targets) >= FAULTS_MAX:
            raise CommandError(f"there have been {FAULTS_MAX} faults since the last repair", hint="call repair")
        # A delay or a cut between regions must hold back only the writes that follow it.
        if fault.delays_ms or fault.paused_links or len(fault.killed) > 1:
            self.settle()
        number = next(self._ids)
        self._targets[number] = target
        self._set(number, fault)
        return {"fault": number, "target": target}

    def _set(self, number: int, fault: FaultEffect) -> None:
        self._faults[number] = fault
        self._apply()

    def _apply(self) -> None:
        for key, cluster in self._clusters.items():
            cluster.apply(combined(self._faults.values(), key))
        self._regions.pause_only(combined(self._faults.values(), self._default).paused_links)

    def _key_of(self, region: str | None) -> str:
        if region is None or "" in self._clusters:
            return self._default
        if region not in self._clusters:
            raise unknown_name("region", region, self._clusters)
        return region
