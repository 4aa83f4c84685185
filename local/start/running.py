"""Starts the clusters of a data directory, and stops them at the end of a `with` block.

Invariant: if a region does not start or the seed cannot be loaded, everything that was started is stopped again.
"""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from dynamo.arns import use_account
from local.base.invocation import DATA_VARIABLE, TRIZONE, option
from local.base.signals import StopRequests
from local.data_dir.folder import ClusterFolder
from local.forking.client import ForkServer
from local.security.credentials import client_environment
from local.seed.remembered import Source, parse_parameters, remember_seed, remembered_source, unfinished_seed
from local.settings.ports import PortClaims
from local.start.one_cluster import bring_up, in_region, warn_of_risks
from local.start.options import StartOptions
from local.start.plans import SINGLE, StartPlan, record_plan
from local.supervision.supervisor import Echo, Supervisor
from runtime import compiled

if TYPE_CHECKING:
    from local.seed.model import Seed


@dataclass(frozen=True, slots=True)
class Running:
    """The clusters of one data directory, all serving."""

    folder: ClusterFolder
    # By region. The key of a single cluster is the empty string.
    clusters: Mapping[str, Supervisor]
    stops: StopRequests
    forks: ForkServer

    def environment(self) -> dict[str, str]:
        """The environment variables that point AWS clients and `trizone` commands at the first cluster."""
        return {**client_environment(self.folder.first_cluster().settings()), DATA_VARIABLE: str(self.folder.path)}


@contextmanager
def running(
    root: ClusterFolder, plan: StartPlan, options: StartOptions, echo: Echo, forks: ForkServer | None = None
) -> Iterator[Running]:
    """Start the missing processes and load the seed. Main thread only. Raises CommandError or InterruptedByUser.

    Unless `options.detach` is set, the processes end with the block, or with this process if it is killed.
    `forks` is a fork server that has already been started. It is closed with the block.
    """
    with ExitStack() as stack:
        forks = stack.enter_context(forks or ForkServer())
        forks.preload("node")
        use_account(next(iter(plan.wanted.values())).account_id)
        seed = _read_seed(options, next(iter(plan.wanted)))
        if SINGLE in plan.wanted:
            root.create()
        else:
            root.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        stack.enter_context(root.lock())
        stops, is_temporary = stack.enter_context(StopRequests()), root.is_temporary
        settings = record_plan(root, plan, options, stack.enter_context(PortClaims()), echo)
        warn_of_risks(next(iter(settings.values())), echo, is_temporary=is_temporary)
        echo(f"execution mode: {compiled.INTERPRETED if options.compiles else compiled.describe(TRIZONE)}")
        clusters: dict[str, Supervisor] = {}
        with ExitStack() as undo:
            for name, one in settings.items():
                folder, region_echo = root.region(name), in_region(name, echo)
                clusters[name] = Supervisor(
                    folder, one, stops, region_echo, die_with_parent=not options.detach, forks=forks
                )
                undo.callback(clusters[name].stop_all, but=clusters[name].running())
                bring_up(clusters[name], folder, region_echo)
            if seed is not None:
                _load_seed(seed, root, options, stops, echo)
            elif paths := unfinished_seed(root):
                again = root.commands.up + "".join(option("--seed", path) for path in paths)
                for name, value in remembered_source(root).parameters.items():
                    again += option("--seed-parameter", f"{name}={value}")
                echo(f"warning: the seed was not loaded completely; `{again}` finishes it")
            undo.pop_all()
        if not options.detach:
            for cluster in clusters.values():
                # A temporary cluster's data is discarded, so there is nothing to drain.
                stack.callback(cluster.kill_all if is_temporary else cluster.stop_all)
        yield Running(root, clusters, stops, forks)


def _read_seed(options: StartOptions, region: str) -> Seed | None:
    source = Source(options.seeds, region).overridden(parse_parameters(options.seed_parameters))
    if not source.paths:
        return None
    from local.seed.reading import read_source

    return read_source(source)


def _load_seed(seed: Seed, root: ClusterFolder, options: StartOptions, stops: StopRequests, echo: Echo) -> None:
    from local.seed.loading import load_seed

    for warning in seed.warnings:
        echo(f"warning: {warning}")
    remember_seed(root, Source(options.seeds, "", parse_parameters(options.seed_parameters), seed.variables))
    with stops.interrupting():
        report = load_seed(seed, root)
    echo(str(report))
