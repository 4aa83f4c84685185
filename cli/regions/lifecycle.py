"""`trizone start`, `stop` and `kill` for a whole region or for one of its processes.

Each region is a cluster in a subdirectory.
"""

import signal

from cli.console import say
from local.base.errors import EXIT_USAGE, CommandError, unknown_name
from local.base.invocation import TRIZONE
from local.base.signals import StopRequests
from local.data_dir.folder import ClusterFolder
from local.start.one_cluster import bring_up, in_region
from local.supervision.supervisor import Supervisor
from runtime.spelling import did_you_mean


def process_in(root: ClusterFolder, name: str) -> tuple[ClusterFolder, str]:
    """Resolve a name such as `n1` or `us-east-1/n1` to its cluster directory and process name. Raises CommandError."""
    regions = root.regions()
    if not regions:
        return root, name
    region, _, process = name.partition("/")
    if region not in regions and (process or did_you_mean(region, regions)):
        raise unknown_name("region", region, regions)
    if not process:
        raise CommandError(
            f"invalid process name {name!r}; expected REGION/NAME (regions: {', '.join(regions)})",
            hint=f"include the region, for example {region if region in regions else next(iter(regions))}/n1",
            exit_code=EXIT_USAGE,
        )
    return regions[region], process


def start_region(root: ClusterFolder, name: str) -> None:
    """Start the region's stopped processes, and wait until it serves requests."""
    folder = root.region(name)
    with StopRequests() as stops:
        cluster = Supervisor(folder, folder.settings(), stops, in_region(name, say), die_with_parent=False)
        bring_up(cluster, folder, in_region(name, say))


def end_region(root: ClusterFolder, name: str, number: signal.Signals) -> None:
    """Stop the region's processes gracefully, or kill them all at once if `number` is SIGKILL."""
    folder = root.region(name)
    with StopRequests() as stops:
        cluster = Supervisor(folder, folder.settings(), stops, in_region(name, say), die_with_parent=False)
        ended = cluster.kill_some(sorted(cluster.running())) if number == signal.SIGKILL else cluster.stop_all()
    if not ended:
        raise CommandError(f"region {name} is not running", hint=f"{TRIZONE} start {name}{root.option}")
