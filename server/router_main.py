"""The entry point of a router process: `python -m router --config DIR/cluster.yaml --id r1`.

Exit status: 0 after SIGTERM, 1 if it cannot run (the reason is the last line on standard error), 2 for wrong arguments.
SIGUSR1 announces a stop: from then on, the router closes each HTTP connection after a response.
"""

import argparse
import sys
from pathlib import Path

import uvloop

from console.router_console import RouterIdentity
from router.access.files import UnusableFile
from runtime import logs
from runtime.fault_token import MissingFaultToken, read_token
from runtime.stopping import exiting_without
from server.cluster_files import CLUSTER_ID_FILE, add_process_options, load_cluster
from server.node_file import NodeOptions
from server.router_process import run
from topology.settings.loader import SettingsError

TAKE_OVER_OPTION = "--take-over"


def _fault_token(folder: Path, *, is_enabled: bool) -> str:
    """Read the token for the console's fault buttons. If it is missing, the console prompts the user for it."""
    try:
        return read_token(folder) if is_enabled else ""
    except MissingFaultToken as error:
        logs.get_logger().warning("no_fault_token", reason=str(error))
        return ""


def main(arguments: list[str] | None = None) -> int:
    """Run the router, and return the exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m router", description="Run a Trizone router, which serves the DynamoDB API."
    )
    add_process_options(parser, "router")
    # Used by `trizone upgrade`: connect to the nodes, report readiness on this descriptor, then wait for the ports.
    parser.add_argument(TAKE_OVER_OPTION, type=int, dest="ready_descriptor", help=argparse.SUPPRESS)
    # The router of a temporary cluster, which `trizone router add` replaces before it starts another one.
    parser.add_argument("--temporary", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    try:
        settings, cluster_id = load_cluster(options.config)
        settings = settings.with_router_replicas([options.id])
        settings.router(options.id)
    except (OSError, SettingsError, ValueError, KeyError) as error:
        sys.stderr.write(f"router {options.id}: {error.args[0] if isinstance(error, KeyError) else error}\n")
        return 1
    logs.configure(component=f"router:{options.id}", level=settings.logging.level)
    folder = options.config.resolve().parent
    fault_token = _fault_token(folder, is_enabled=settings.fault_injection.enabled)
    identity = RouterIdentity(options.id, cluster_id, folder, fault_token, options.temporary)
    node_options = NodeOptions(options.state or folder, options.join)

    def worker_options(addresses: list[str]) -> list[str]:
        # A router that was added later is not in cluster.yaml.
        return [f"--config={options.config.resolve()}", *node_options.for_worker(addresses)]

    try:
        sources = node_options.sources(options.id, cluster_id)
        with exiting_without(folder / CLUSTER_ID_FILE):
            return uvloop.run(run(settings, identity, sources, worker_options, options.ready_descriptor))
    except (OSError, UnusableFile) as error:
        logs.get_logger().error("router_failed", reason=str(error))
        return 1
