"""Takes snapshots of the nodes, partitions, routers and request rates, as JSON for the console.

This code runs in the thread of console.watcher. Invariant: it never writes state that belongs to the event loop,
and reads such state only if it is a plain number or is replaced as a whole.
"""

import shlex
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import Any

import orjson

from console import limits
from console.cluster_view import (
    UP,
    LagHistory,
    NodeSnapshot,
    is_degraded,
    node_of,
    partitions_of,
    storage_problems,
)
from console.fault_list import FaultList
from console.faults import FaultTargets, fault_targets_of
from console.history import History, Observation
from console.load import Load
from console.nodes import StateReader
from console.problems import ProblemReader, utc_text
from console.routers import HealthReader, RouterCredentials, RouterReader, fetch_counters
from console.splits import family_view
from console.traffic import Traffic, read_counters
from console.triggers import stream_sizes
from router.operations.tables import SYSTEM_REGION
from runtime.clock import Clock
from services.router_core import RouterCore
from topology.placement import balance
from topology.settings.cluster import ClusterSettings, RouterSettings
from topology.status import node_progress
from topology.status.fault_links import Network
from topology.status.faults import FAILS_WRITES, REQUEST
from topology.status.health import ClusterHealth, full_disks
from topology.status.lost_writes import recovery_problems
from topology.status.problems import (
    Problem,
    by_kind,
    hung_disk_problems,
    link_problems,
    node_key_problems,
    space_problems,
)
from topology.status.slow_parts import slow_problems
from wire import data_pb2 as pb
from wire.catalog_pb2 import Catalog
from wire.router_health import RouterHealth


class RouterContext:
    """The router's settings and cached view of the cluster, which can be read without network calls."""

    def __init__(
        self, settings: ClusterSettings, router_id: str, core: RouterCore, folder: Path, credentials: RouterCredentials
    ) -> None:
        self.credentials = credentials
        self.settings = settings
        self._first_routers = settings.routers
        self.router_id = router_id
        self.core = core
        self._folder = folder
        # The newest catalog that a node has reported, or an empty one. The snapshot thread replaces it as a whole.
        self.layout = Catalog()

    def update_routers(self) -> None:
        """Follow `trizone router add` and `remove`, which record their changes in the cluster's directory."""
        with suppress(OSError, ValueError):
            record = orjson.loads((self._folder / "members.json").read_bytes())
            added = map(RouterSettings.model_validate, record.get("added_routers", ()))
            known = {router.id: router for router in (*self._first_routers, *added)}
            removed = set(record.get("removed_routers", ())) - {self.router_id}
            routers = tuple(router for name, router in known.items() if name not in removed)
            self.settings = self.settings.model_copy(update={"routers": routers})

    @property
    def other_routers(self) -> list[RouterSettings]:
        return [router for router in self.settings.routers if router.id != self.router_id]

    def targets(self) -> FaultTargets:
        """Return the routers and nodes. Nodes come from the newest catalog, or from the settings until there is one."""
        return fault_targets_of(self.settings, self.core.copy.partition_map, self.layout)

    def command(self, *words: str, data: Path | None = None) -> str:
        """Return the command line to show to the user for these arguments of `trizone`."""
        if not self._is_started_by_up():
            return shlex.join(["trizone", *words])
        command = Path(sys.executable).with_name("trizone")
        program = str(command) if command.exists() else "trizone"
        return shlex.join([program, *words, "--data", str(data or self._folder)])

    def _is_started_by_up(self) -> bool:
        return (self._folder / "run" / f"{self.router_id}.pid").exists()

    def start_command(self, name: str) -> str:
        """Return the command that restarts the process `name`, or "" if `trizone up` did not start it."""
        # A node that joined from elsewhere has no log in this folder.
        is_local = self._is_started_by_up() and (self._folder / "logs" / f"{name}.log").exists()
        return self.command("start", name) if is_local else ""

    @property
    def _up_directory(self) -> Path | None:
        """The directory that `trizone up` has locked. Chaos runs and tests supervise their processes without it."""
        places = [self._folder, *([self._folder.parent] if self._folder.name == self.settings.regions.own else [])]
        return next((place for place in places if self._is_started_by_up() and (place / "lock").exists()), None)

    def restart_obstacle(self, node: str) -> str:
        """Return what the user must do if the console cannot restart a node, or "" if it can."""
        if not self.start_command(node):
            return f"Start its container or process where it runs, for example with `docker compose start {node}`."
        return "" if self._up_directory else "The chaos run or test that owns this cluster decides when it restarts."

    def enable_faults_command(self) -> str:
        """Return the command that restarts this cluster with fault injection, or "" if `up` did not start it."""
        if (place := self._up_directory) is None:
            return ""
        return f"{self.command('down', data=place)} && {self.command('up', '--fault-injection', data=place)}"


def _shortened(problem: Problem) -> Problem:
    if len(problem.detail) <= limits.PROBLEM_CHARACTERS_MAX:
        return problem
    return replace(problem, detail=f"{problem.detail[: limits.PROBLEM_CHARACTERS_MAX]}…")


class ClusterSnapshots:
    """Takes snapshots of the cluster and records its history. Not thread-safe."""

    def __init__(
        self,
        context: RouterContext,
        problems: ProblemReader,
        faults: FaultList,
        load: Load,
        cluster_id: str,
        process: str,
        clock: Clock,
    ) -> None:
        self._context = context
        self._problems = problems
        self._faults = faults
        self._load = load
        self._process_id = process
        self._clock = clock
        own = context.settings.router(context.router_id)
        self._states = StateReader(cluster_id, clock, context.credentials.certificates)
        self._counters = RouterReader(partial(fetch_counters, credentials=context.credentials))
        # Poll this router at its bind address, because its host name may belong to a network that is cut off.
        self._own_router = own.model_copy(update={"http_host": own.bind_host})
        self._health = HealthReader(cluster_id, context.credentials)
        self._traffic = Traffic()
        self._lag_history = LagHistory()
        self._history = History(own.id)
        # A cache of the layout's version and its number of planned moves, which is slow to compute.
        self._planned = (0, 0)

    @property
    def record_interval_s(self) -> float:
        count = len(self._context.layout.partitions) - 1
        return max(limits.RECORD_INTERVAL_S, limits.RECORD_INTERVAL_S_PER_PARTITION * count)

    def record(self) -> None:
        """Add to the history without building a snapshot. This skips the write check, which reads every partition."""
        self._context.update_routers()
        self._observe(limits.RECORD_WAIT_S, limits.PROBLEM_INTERVAL_UNWATCHED_S)

    def _observe(
        self, wait_s: float, problem_interval_s: float
    ) -> tuple[Observation, list[pb.NodeStatus], dict[str, list[Problem]]]:
        """Add an observation to the history. Returns it with the node statuses and the problems of each view."""
        core = self._context.core
        targets = self._context.targets()
        self._counters.poll(self._context.other_routers)
        self._faults.poll(self._context.other_routers)
        self._states.poll(targets.addresses, wait_s)
        snapshots = self._states.read()
        statuses = [one.status for one in snapshots.values() if one.status is not None]
        layout = node_progress.newest_layout(statuses)
        if layout is not None and layout.version > self._context.layout.version:
            self._context.layout = layout
        counters = self._counters.read()
        now_s = self._clock.monotonic()
        self._traffic.add(now_s, {self._context.router_id: read_counters(core.counts), **counters})
        known = core.copy.partition_map
        partitions = partitions_of(
            snapshots, dict(known.replicas) if known is not None else {}, self._lag_history, now_s
        )
        node_problems = [*storage_problems(statuses, utc_text), *space_problems(statuses), *node_key_problems(statuses)]
        node_problems += [*link_problems(statuses), *hung_disk_problems(statuses), *recovery_problems(statuses)]
        node_problems += slow_problems(statuses)
        found = {"cluster": node_problems, **self._problems.read(now_s, problem_interval_s)}
        problems = {page: [_shortened(one) for one in some] for page, some in found.items()}
        seen = Observation(
            at_ms=self._clock.wall_ms(),
            nodes=self._nodes(targets, snapshots, partitions),
            partitions=partitions,
            traffic=self._traffic.report(),
            silent_routers=self._counters.silent,
            problems={one.subject: one for some in problems.values() for one in some},
            layout=self._context.layout,
            faults=self._faults.injected(Network(targets.nodes, targets.routers), statuses),
        )
        self._history.add(seen)
        return seen, statuses, problems

    def take(self) -> bytes:
        """Poll all nodes and routers, and return a snapshot as JSON."""
        self._context.update_routers()
        settings, copy = self._context.settings, self._context.core.copy
        self._health.poll([self._own_router, *self._context.other_routers])
        seen, statuses, problems = self._observe(limits.SNAPSHOT_WAIT_S, limits.PROBLEM_INTERVAL_S)
        full, failing = full_disks(statuses), dict.fromkeys(self._faults.failing_routers, FAILS_WRITES)
        health = {
            name: replace(one, reason=one.reason or full or failing.get(name, ""))
            for name, one in self._health.read().items()
        }
        figures = ClusterHealth(
            nodes=sum(node["state"] == UP or not node["retired"] for node in seen.nodes),
            nodes_up=sum(node["state"] == UP for node in seen.nodes),
            routers=len(health),
            routers_serving=sum(one.takes_writes for one in health.values()),
            leaders={partition["id"]: partition["leader"] for partition in seen.partitions},
        )
        is_healthy = figures.is_led and figures.routers_serving == figures.routers and not is_degraded(seen.nodes)
        faults = [*self._faults.outages(seen.nodes, health), *seen.faults]
        texts = {fault.text for fault in faults}
        return orjson.dumps(
            {
                "process": self._process_id,
                "at_ms": seen.at_ms,
                "cluster": settings.cluster.name,
                "region": settings.regions.own,
                "has_dax": bool(settings.dax.nodes),
                "router": self._context.router_id,
                "summary": figures.summary,
                "takes_writes": figures.takes_writes,
                "needs_attention": not is_healthy or bool(seen.problems or faults),
                "problems": [
                    {"page": page, "subject": first.subject, "detail": first.detail, "more": len(more)}
                    for page, some in problems.items()
                    for first, *more in by_kind(one for one in some if one.subject not in texts)
                ],
                "fault_injection": settings.fault_injection.enabled or any(node["can_break"] for node in seen.nodes),
                "enable_faults_command": self._context.enable_faults_command(),
                "faults": [fault.text for fault in seen.faults if fault.kind != REQUEST],
                "active_faults": [fault.to_json() for fault in faults],
                "load": self._load.report(),
                "nodes": seen.nodes,
                "routers": self._routers(health),
                "partitions": seen.partitions,
                "family": family_view(seen.layout, statuses),
                "partitions_max": settings.partitions.count_limit,
                **self._changes(seen.layout, statuses),
                "traffic": seen.traffic,
                "history": self._history.to_json(),
                "regions": sorted({region for region, _ in copy.tables.by_name} - {SYSTEM_REGION}),
                "streams": stream_sizes(copy.streams.values(), statuses),
            }
        )

    def _changes(self, layout: Catalog, statuses: list[pb.NodeStatus]) -> dict[str, Any]:
        """Return the replica moves, and advice about nodes that are down or not serving."""
        context = self._context
        if self._planned[0] != layout.version:
            self._planned = (layout.version, len(balance.planned_moves(layout)))
        return {
            "moves": [asdict(move) for move in node_progress.moves_in_progress(layout, statuses)],
            "planned_moves": self._planned[1],
            "advice": node_progress.advice(
                layout,
                {status.node_id for status in statuses},
                context.settings.membership.replace_after_ms,
                lambda words: context.command(*words.split()),
            ),
        }

    def _nodes(
        self, targets: FaultTargets, snapshots: Mapping[str, NodeSnapshot], partitions: list[dict[str, Any]]
    ) -> list[dict[str, Any]]:
        leaders = [partition["leader"] for partition in partitions]
        layout = self._context.layout
        states, retired = node_progress.node_states(layout), node_progress.retired_nodes(layout)
        drawn = []
        # Sort ids by length first, so that n10 follows n9.
        for node, az in sorted(targets.nodes.items(), key=lambda one: (one[1], len(one[0]), one[0])):
            if node in layout.former_nodes:
                continue
            view = node_of(
                node,
                az,
                snapshots[node],
                leads=leaders.count(node),
                membership=states.get(node, ""),
                retired=node in retired,
            )
            if not view["uptime_s"]:
                view["start_command"] = self._context.start_command(node)
                view["restart_obstacle"] = self._context.restart_obstacle(node)
            drawn.append(view)
        return drawn

    def _routers(self, health: Mapping[str, RouterHealth]) -> list[dict[str, Any]]:
        return [
            {
                "id": router.id,
                "az": router.az,
                "endpoint": self._context.settings.endpoint_of(router),
                "is_up": health[router.id].serves,
                "responds": health[router.id].responds,
                "reason": health[router.id].reason,
            }
            for router in self._context.settings.routers
            if router.id in health
        ]

    def close(self) -> None:
        self._states.close()
        self._counters.close()
        self._faults.close()
        self._health.close()
        self._problems.close()
