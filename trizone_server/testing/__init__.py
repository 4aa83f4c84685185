"""The pytest plugin, and the types of its fixture `trizone_cluster` (docs/reference/pytest.md).

This package runs in the user's pytest process, where the server's other packages are not importable.
"""

from trizone_server.testing.cluster import Cluster, Fault
from trizone_server.testing.errors import TrizoneError

__all__ = ["Cluster", "Fault", "TrizoneError"]
