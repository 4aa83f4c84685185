"""Verifies the signature in the stream metadata that opens an SDK session (docs/reference/grpc.md)."""

from collections.abc import Iterable

from dynamo.errors import DynamoError
from router.access.gate import Gate, Login
from router.http.authorization import parse_scope
from wire.http2.server import PipeContext
from wire.services import CLIENT_SESSION, REGION_PIPE
from wire.tls_roles import ROUTER


def access_key_of(metadata: Iterable[tuple[str, str]]) -> str:
    """Return the access key in a session's metadata, without verifying it."""
    return parse_scope(dict(metadata).get("authorization", "").encode("latin-1", "replace")).access_key


def log_in(gate: Gate, context: PipeContext) -> Login:
    """Verify the signature of a new session. Raises DynamoError."""
    given = dict(context.invocation_metadata())
    # A proxy may rewrite the authority, so the signed host is sent in a separate header.
    given["host"] = given.get("x-trizone-host", "")
    headers = [(name.encode("latin-1", "replace"), value.encode("latin-1", "replace")) for name, value in given.items()]
    path = CLIENT_SESSION.encode()
    return gate.verify(b"POST", path, headers, b"", service="dynamodb", source_ip=context.peer_host())


def wrong_region() -> DynamoError:
    """Return the error for a session whose signature and first frame name different regions."""
    return DynamoError("InvalidSignatureException", "Credential should be scoped to the region of the session.")


def is_authentic(gate: Gate, is_tls: bool, path: str, context: PipeContext) -> bool:
    """Whether a call comes from a client with a valid key, or from another router."""
    if path == REGION_PIPE:
        # Without TLS, routers can identify themselves only in the stream's first message.
        return not gate.link and (not is_tls or context.peer_role() == ROUTER)
    try:
        log_in(gate, context)
    except DynamoError:
        return False
    return True
