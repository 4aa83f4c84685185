"""Selects the built-in or the external KMS, according to the settings."""

from services.jobs.cluster import Cluster
from services.kms.builtin import BuiltInKms
from services.kms.external import external_kms
from services.kms.port import Kms


def kms_of(cluster: Cluster) -> Kms:
    """Return the KMS at `kms.endpoint` if that is set, or else the built-in KMS. Does no I/O."""
    return external_kms(cluster.settings.kms) if cluster.settings.kms.endpoint else BuiltInKms(cluster)
