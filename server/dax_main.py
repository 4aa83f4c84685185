"""The entry point of a cache node.

Exit status: 0 after SIGTERM, 1 if it cannot run (the reason is the last line on standard error), 2 for wrong arguments.
"""

import argparse
import sys

import uvloop

from router.access.files import UnusableFile
from runtime import logs
from runtime.stopping import exiting_without
from server.cluster_files import CLUSTER_ID_FILE, add_process_options, load_cluster
from server.dax_process import run
from server.node_file import NodeOptions
from topology.settings.loader import SettingsError


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m dax", description="Run a Trizone cache node, which serves DAX.")
    add_process_options(parser, "cache node")
    options = parser.parse_args(arguments)
    try:
        settings, cluster_id = load_cluster(options.config)
        own = settings.dax.node(options.id)
    except (OSError, SettingsError, ValueError, KeyError) as error:
        sys.stderr.write(f"cache node {options.id}: {error.args[0] if isinstance(error, KeyError) else error}\n")
        return 1
    logs.configure(component=f"dax:{own.id}", level=settings.logging.level)
    folder = options.config.resolve().parent
    try:
        sources = NodeOptions(options.state or folder, options.join).sources(own.id, cluster_id)
        with exiting_without(folder / CLUSTER_ID_FILE):
            return uvloop.run(run(settings, own, cluster_id, folder, sources))
    except (OSError, UnusableFile) as error:
        logs.get_logger().error("cache_node_failed", reason=str(error))
        return 1
