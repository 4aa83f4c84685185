"""Starts the fork server before the CLI imports a command, so that both processes import their code concurrently.

The command and the servers both need what this module imports, so those imports happen only once, before the fork.
"""

import encodings.idna  # noqa: F401

import access.accounts  # noqa: F401
import topology.catalog.state_machine  # noqa: F401
import wire.channels  # noqa: F401
from local.forking.client import ForkServer
from topology.settings.cluster import ClusterSettings


def early_fork_server() -> ForkServer:
    """A fork server that has begun to import the code of nodes."""
    # Every process would otherwise build this validator for itself.
    ClusterSettings.model_rebuild()
    forks = ForkServer()
    forks.preload("node")
    return forks
