"""Runs a server module as a process: `python -P -m trizone_server.run node --config DIR/cluster.yaml --id n1`.

This equals `python -m node` in the repository, but works from any folder and in any installation. Code that starts a
Trizone process gets this command line from local.base.processes.module_command.
"""

import runpy
import sys
from types import ModuleType
from typing import cast

from trizone_server import path

# structlog and grpcio import these wherever they are installed. The servers use none, and they take 8 MB.
UNUSED_BY_SERVERS = ("rich", "colorama", "grpc_tools")
SERVERS = ("node", "router", "services", "dax", "local.forking.server", "local.control")


def main() -> None:
    """Run the module named by the first argument as `__main__`, passing it the remaining arguments."""
    if len(sys.argv) < 2:
        sys.exit("usage: python -P -m trizone_server.run MODULE ARGUMENTS...")
    module = sys.argv.pop(1)
    path.prepare()
    if module in SERVERS:
        from runtime.garbage import begin_start_up

        begin_start_up()
        # Importing a module whose entry is None fails as if it were not installed.
        sys.modules.update(dict.fromkeys(UNUSED_BY_SERVERS, cast(ModuleType, None)))
    runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
