"""The pytest plugin, and the types of its fixture `trizone_cluster`."""

from pytest_trizone.cluster import Cluster, Fault
from pytest_trizone.errors import TrizoneError

__all__ = ["Cluster", "Fault", "TrizoneError"]
