"""The roles that certificates give to processes, and which role may call which gRPC method. Pure.

Invariant: on a port with TLS, a method that is missing from METHOD_ROLES is refused.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

NODE: Final = "node"
ROUTER: Final = "router"
OPERATOR: Final = "operator"
MONITOR: Final = "monitor"
ROLES: Final = (NODE, ROUTER, OPERATOR, MONITOR)
# The roles whose processes listen on ports.
SERVER_ROLES: Final = (NODE, ROUTER)
# A certificate with this DNS name is accepted at any address by the processes of a cluster, but not by other clients.
ANY_HOST: Final = "any-host.trizone.invalid"
# Includes callers without a certificate or without a role.
_ANYONE: Final = (*ROLES, "")

METHOD_ROLES: Final[Mapping[str, tuple[str, ...]]] = {
    "/trizone.v1.Peer/Pipe": (NODE,),
    "/trizone.v1.Control/Report": (NODE,),
    "/trizone.v1.Control/Reports": (NODE,),
    "/trizone.v1.Control/Join": (NODE,),
    "/trizone.v1.Data/Pipe": (ROUTER,),
    "/trizone.v1.Relay/Router": (ROUTER,),
    "/trizone.v1.Relay/Node": (NODE,),
    "/trizone.v1.Admin/Status": (NODE, ROUTER, OPERATOR),
    "/trizone.v1.Admin/Statuses": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/Raft": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/Compare": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/Transactions": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/Transfer": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/Sweep": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/SetIndexDelay": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/Tune": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/RollOver": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/Move": (ROUTER, OPERATOR),
    "/trizone.v1.Admin/Split": (ROUTER, OPERATOR),
    # `trizone node remove` also runs on the machine of the node that leaves.
    "/trizone.v1.Admin/SetNode": (NODE, ROUTER, OPERATOR),
    "/trizone.v1.Admin/FinishUpgrade": (ROUTER, OPERATOR),
    "/trizone.v1.Faults/SetRules": (ROUTER, OPERATOR),
    "/trizone.v1.Faults/ClearRules": (ROUTER, OPERATOR),
    "/trizone.v1.Faults/Describe": (ROUTER, OPERATOR),
    "/trizone.v1.Regions/Pipe": (ROUTER,),
    # Cache nodes have the router role, because each embeds a router core.
    "/trizone.v1.Dax/Pipe": (ROUTER,),
    "/trizone.v1.Dax/Status": (ROUTER, OPERATOR),
    "/trizone.v1.Dax/Flush": (ROUTER, OPERATOR),
    "/trizone.v1.Dax/Reload": (ROUTER, OPERATOR),
    # SDK sessions are authenticated by their signature.
    "/trizone.api.v1.Database/Session": _ANYONE,
    "/grpc.health.v1.Health/Check": _ANYONE,
    "/grpc.health.v1.Health/List": _ANYONE,
    "/grpc.health.v1.Health/Watch": _ANYONE,
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo": _ANYONE,
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": _ANYONE,
}

_ROLE_URI: Final = re.compile(r"trizone://[^/]+/([^/]+)(?:/[^/]*)?")
_UNIT_PREFIX: Final = "trizone-"


def role_uri(cluster: str, role: str) -> str:
    """Return the subject alternative name that gives a certificate its role."""
    return f"trizone://{cluster}/{role}"


def role_in(uris: Iterable[str], organizational_units: Iterable[str]) -> str:
    """Return the role that these certificate fields name, or "" if they name none or several."""
    named = {found[1] for uri in uris if (found := _ROLE_URI.fullmatch(uri))}
    named |= {role for unit in organizational_units for role in ROLES if unit == _UNIT_PREFIX + role}
    return named.pop() if len(named) == 1 and named <= set(ROLES) else ""


def role_of(peer_certificate: Mapping[str, Any] | None) -> str:
    """Return the role of a verified certificate from `getpeercert()`, or "" if it is missing or has no role."""
    if not peer_certificate:
        return ""
    subject = [attribute for part in peer_certificate.get("subject", ()) for attribute in part]
    return role_in(
        (value for kind, value in peer_certificate.get("subjectAltName", ()) if kind == "URI"),
        (value for kind, value in subject if kind == "organizationalUnitName"),
    )


def describe_role(role: str) -> str:
    """Return the phrase that follows "the certificate has" in an error message."""
    return f"the role {role}" if role else "no role"


def method_refusal(path: str, role: str) -> str:
    """Return the reason why a caller with this role may not call the method, or "" if it may."""
    allowed = METHOD_ROLES.get(path, ())
    if role in allowed:
        return ""
    if not allowed:
        return f"no role may call {path}"
    return f"{path} accepts certificates with these roles: {', '.join(allowed)}; the caller has {describe_role(role)}"
