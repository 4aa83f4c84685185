"""One fork server for all the clusters of this process, so that the servers' code is imported only once."""

import atexit
import os
from functools import cache

from local.forking.client import ForkServer

# These take effect when an interpreter starts or imports a module, so a forked process would ignore a change.
_START_UP_PREFIXES = ("PYTHON", "LD_", "MALLOC_", "GRPC_", "TRIZONE_COMPILED", "HOME", "TZ")


def shared_fork_server() -> ForkServer:
    """Return the fork server for the current environment variables. It runs until this process exits."""
    return _server_for(frozenset(item for item in os.environ.items() if item[0].startswith(_START_UP_PREFIXES)))


@cache
def _server_for(_variables: frozenset[tuple[str, str]]) -> ForkServer:
    # Start a fresh interpreter, because a fork of the test process would inherit its memory and its mocks.
    server = ForkServer(is_fresh=True)
    atexit.register(server.close)
    return server
