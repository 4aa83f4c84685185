"""The pytest plugin, and the types of its fixture `trizone_cluster`."""

from .cluster import Cluster, Fault
from .errors import SeedWarning, TrizoneError

__all__ = ["Cluster", "Fault", "SeedWarning", "TrizoneError"]
