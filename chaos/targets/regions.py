"""A cluster of local processes for each of several regions.

Made by cli.chaos.commands for a scenario with `regions`. Invariant: the first region is *the* cluster for every fault
and workload that knows nothing of regions; the others are started, watched and closed with it.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from itertools import combinations
from pathlib import Path

from chaos.targets.base import NotSupported, ProcessExit, Target, TargetError
from chaos.targets.local import RESPONSE_TIMEOUT_S, LocalTarget
from local.clients.console_api import NoResponse, Refused, best_api
from testbed.harness.regions import LocalRegions


class RegionsTarget(LocalTarget):
    """Three nodes and one router in each."""

    def __init__(
        self, folder: Path, names: Sequence[str], *, settings: Mapping[str, object] | None = None, secure: bool = False
    ) -> None:
        """Nothing runs yet. `settings` are further sections of each cluster.yaml."""
        clusters = LocalRegions(folder, names, overrides=settings, secure=secure)
        super().__init__(clusters[names[0]], settings=settings)
        self.others = {name: LocalTarget(clusters[name]) for name in names[1:]}
        self.regions = {names[0]: self, **self.others}
        # Which region had no process from when to when (monotonic).
        self.outages: list[tuple[str, float, float]] = []
        self._killed_s: dict[str, float] = {}

    def start(self) -> None:
        """Start every region and wait until it serves."""
        super().start()
        for other in self.others.values():
            other.start()

    def wait_healthy(self, timeout_s: float) -> None:
        """Until each region is whole by itself."""
        super().wait_healthy(timeout_s)
        for other in self.others.values():
            other.wait_healthy(timeout_s)

    def close(self) -> None:
        """Close every region, also when one fails to."""
        with ExitStack() as stack:
            for other in self.others.values():
                stack.callback(other.close)
            super().close()

    def ended(self) -> Sequence[ProcessExit]:
        """Processes that ended by themselves; those of other regions as `us-west-1.n2`."""
        found = list(super().ended())
        for region, other in self.others.items():
            found += [ProcessExit(f"{region}.{one.name}", one.status) for one in other.ended()]
        return found

    def delay_links(self, delay_ms: int) -> None:
        """As `trizone region delay`, for each two regions. Raises TargetError."""
        try:
            api = best_api(self._cluster.settings, self._cluster.cluster_id, RESPONSE_TIMEOUT_S)
            for first, second in combinations(self.regions, 2):
                if missed := api.post("links", {"first": first, "second": second, "delay_ms": delay_ms})["missed"]:
                    raise NoResponse("; ".join(missed.values()))
        except (Refused, NoResponse) as error:
            raise TargetError(f"cannot set the delay between regions: {error}") from error

    def kill_region(self, name: str) -> None:
        """SIGKILL for all its processes. Raises TargetError."""
        region = self.regions[name]
        running = [member.name for member in region.members if region.is_running(member.name)]
        if not running:
            raise TargetError(f"no process to kill: {name} is not running")
        region.kill(running)
        self._killed_s[name] = time.monotonic()

    def start_region(self, name: str) -> None:
        """Start those of its processes that do not run. Raises TargetError."""
        if name in self._killed_s:
            self.outages.append((name, self._killed_s.pop(name), time.monotonic()))
        region = self.regions[name]
        region.start_processes([member.name for member in region.members])


def regions_of(target: Target) -> RegionsTarget:
    """The same target. Raises NotSupported when it is one region."""
    if not isinstance(target, RegionsTarget):
        raise NotSupported("this fault or workload requires a cluster with several regions")
    return target


def logs_of(target: Target) -> dict[str, str]:
    """What each process has logged, also those of other regions."""
    logs = {member.name: target.log_text(member.name) for member in (*target.members, *target.roster.former)}
    if isinstance(target, RegionsTarget):
        for region, other in target.others.items():
            logs |= {f"{region}.{name}": text for name, text in logs_of(other).items()}
    return logs
