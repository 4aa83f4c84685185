"""A target with one cluster of local processes per region.

Faults and workloads that are not region-aware use the first region. The other regions are started, monitored and closed
along with it.
"""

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
    """Three nodes and one router in each region."""

    def __init__(
        self, folder: Path, names: Sequence[str], *, settings: Mapping[str, object] | None = None, secure: bool = False
    ) -> None:
        """`settings` overrides sections of every region's cluster.yaml."""
        clusters = LocalRegions(folder, names, overrides=settings, secure=secure)
        super().__init__(clusters[names[0]], settings=settings)
        self.others = {name: LocalTarget(clusters[name]) for name in names[1:]}
        self.regions = {names[0]: self, **self.others}
        # The region and the monotonic start and end times of each outage.
        self.outages: list[tuple[str, float, float]] = []
        self._killed_s: dict[str, float] = {}

    def start(self) -> None:
        super().start()
        for other in self.others.values():
            other.start()

    def wait_healthy(self, timeout_s: float) -> None:
        super().wait_healthy(timeout_s)
        for other in self.others.values():
            other.wait_healthy(timeout_s)

    def close(self) -> None:
        """Close every region, even if closing one of them fails."""
        with ExitStack() as stack:
            for other in self.others.values():
                stack.callback(other.close)
            super().close()

    def ended(self) -> Sequence[ProcessExit]:
        """Return the exits in all regions. Names outside the first region have a prefix, as in `us-west-1.n2`."""
        found = list(super().ended())
        for region, other in self.others.items():
            found += [ProcessExit(f"{region}.{one.name}", one.status) for one in other.ended()]
        return found

    def delay_links(self, delay_ms: int) -> None:
        """Set the delay between every pair of regions, as `trizone region delay` does. Raises TargetError."""
        try:
            api = best_api(self._cluster.settings, self._cluster.cluster_id, RESPONSE_TIMEOUT_S)
            for first, second in combinations(self.regions, 2):
                if missed := api.post("links", {"first": first, "second": second, "delay_ms": delay_ms})["missed"]:
                    raise NoResponse("; ".join(missed.values()))
        except (Refused, NoResponse) as error:
            raise TargetError(f"cannot set the delay between regions: {error}") from error

    def kill_region(self, name: str) -> None:
        """Send SIGKILL to all processes of a region. Raises TargetError if none is running."""
        region = self.regions[name]
        running = [member.name for member in region.members if region.is_running(member.name)]
        if not running:
            raise TargetError(f"no process to kill: {name} is not running")
        region.kill(running)
        self._killed_s[name] = time.monotonic()

    def start_region(self, name: str) -> None:
        """Start the stopped processes of a region, and record the outage. Raises TargetError."""
        if name in self._killed_s:
            self.outages.append((name, self._killed_s.pop(name), time.monotonic()))
        region = self.regions[name]
        region.start_processes([member.name for member in region.members])


def regions_of(target: Target) -> RegionsTarget:
    """Return `target` as a RegionsTarget. Raises NotSupported if it has only one region."""
    if not isinstance(target, RegionsTarget):
        raise NotSupported("this fault or workload requires a cluster with several regions")
    return target


def logs_of(target: Target) -> dict[str, str]:
    """Return the log of every current and former process, in all regions."""
    logs = {member.name: target.log_text(member.name) for member in (*target.members, *target.roster.former)}
    if isinstance(target, RegionsTarget):
        for region, other in target.others.items():
            logs |= {f"{region}.{name}": text for name, text in logs_of(other).items()}
    return logs
