"""One module of the server as a process: `python -P -m trizone_server.run node --config DIR/cluster.yaml --id n1`.

What `python -m node` does in the repository, from any folder and wherever the server is installed. Used by whatever
starts processes of ours (local.base.processes.module_command).
"""

from __future__ import annotations

import runpy
import sys
from types import ModuleType
from typing import cast

from trizone_server import path

# structlog and grpcio import these wherever they are installed. The servers use none, and they take 8 MB.
UNUSED_BY_SERVERS = ("rich", "colorama", "grpc_tools")
SERVERS = ("node", "router", "services", "dax", "local.forking.server", "local.control")


def main() -> None:
    """Become the module that the first argument names; the others are its own."""
    if len(sys.argv) < 2:
        sys.exit("usage: python -P -m trizone_server.run MODULE ARGUMENTS...")
    module = sys.argv.pop(1)
    path.prepare()
    if module in SERVERS:
        from runtime.garbage import begin_start_up

        begin_start_up()
        # With None in its place a module counts as not installed.
        sys.modules.update(dict.fromkeys(UNUSED_BY_SERVERS, cast(ModuleType, None)))
    runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
