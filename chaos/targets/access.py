"""The credentials and certificates for reaching a secure cluster. On an open cluster, every field is None."""

import ssl
from dataclasses import dataclass

from access.signing import Credentials
from local.security.credentials import client_tls, required_credentials
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from wire.tls import Certificates


@dataclass(frozen=True, slots=True)
class Access:
    # The workloads sign their requests with these credentials, and verify the routers with this context.
    credentials: Credentials | None
    tls: ssl.SSLContext | None
    # For status queries and fault injection on the nodes.
    certificates: Certificates | None


def access_of(settings: ClusterSettings) -> Access:
    """Load the operator's credentials and certificates. Raises CommandError."""
    credentials = required_credentials(settings)
    return Access(credentials, client_tls(settings), operator_certificates(settings))
