"""Checks the signatures of one connection's requests, on a router that has an access file.

Invariant: `authenticate` gives every request either a verified caller or an error response. Only health checks and CORS
preflight requests need no signature.
"""

import re
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from access.signatures import Signature
from access.signing import body_hash
from dynamo.errors import DynamoError, internal_server_error
from router import limits
from router.access import sts
from router.access.gate import AccessVersion, Gate
from router.http import cloudwatch, refusals, responses
from router.http.exchange import Exchange
from router.http.fast_path import FastRequest
from router.http.headers import RawHeaders
from router.http.signed_path import KnownSigner, has_fast_path
from wire.router_health import HEALTH_PATH

if TYPE_CHECKING:
    from router.http.server import HttpServer

_HEALTH_PATHS: Final = (b"/", b"/majority", HEALTH_PATH.encode())
_is_lambda_path: Final = re.compile(rb"/20\d\d-\d\d-\d\d/").match


def is_public(method: bytes, path: bytes) -> bool:
    """Whether a request needs no signature."""
    return method == b"OPTIONS" or (method in (b"GET", b"HEAD") and path in _HEALTH_PATHS)


def service_of(path: bytes, target: bytes, headers: RawHeaders) -> str:
    """Return the name of the service that a request must be signed for."""
    if _is_lambda_path(path):
        return "lambda"
    if cloudwatch.operation_of(path, target) is not None:
        return cloudwatch.SIGNING_NAME
    if target.startswith(b"TrentService."):
        return "kms"
    if target.startswith(b"AmazonDAXV3."):
        return "dax"
    if target.startswith(b"AnyScaleFrontendService."):
        return "application-autoscaling"
    is_form = any(name.lower() == b"content-type" and b"urlencoded" in value for name, value in headers)
    return "sts" if not target and (is_form or path.startswith(b"/?")) else "dynamodb"


class Authenticator:
    def __init__(self, server: HttpServer, gate: Gate, source_ip: str, verified: Callable[[], None]) -> None:
        self.signer: KnownSigner | None = None
        self._server = server
        self._gate = gate
        self._source_ip = source_ip
        self._verified = verified
        self._version: AccessVersion = gate.version

    def fast_request(self, data: bytes) -> FastRequest | None:
        """Parse `data` if it is exactly one request with a valid signature by `signer`, or return None. Hot path."""
        signer, gate = self.signer, self._gate
        if signer is None or self._version is not gate.version:
            return None
        return signer.request(data, self._server.body_bytes_max, gate.clock.wall_ms())

    def check_head(self, target: bytes, method: bytes, path: bytes, headers: RawHeaders) -> DynamoError | None:
        """Return the authentication error that the headers alone reveal, if any, so that the body need not be read."""
        try:
            self._gate.check_key(self._gate.read(method, path, headers, service_of(path, target, headers)))
        except DynamoError as error:
            self._server.counts.count_authentication_failure(error.code)
            return error
        return None

    def authenticate(
        self, exchange: Exchange, method: bytes, path: bytes, headers: RawHeaders, proceed: Callable[[], None]
    ) -> None:
        """Set the caller and the region of `exchange` and call `proceed`, or respond with an error."""
        service = service_of(path, exchange.target, headers)
        refuse = partial(self._refuse, exchange, service, method == b"HEAD")
        try:
            signature = self._gate.read(method, path, headers, service)
        except DynamoError as error:
            if b"?" in path:
                # botocore's query signer announces an empty body. If one follows anyway, it is not the next request.
                exchange.keep_alive, exchange.connection.is_ending = False, True
            refuse(error)
            return

        def hashed(result: str | Exception) -> None:
            if isinstance(result, Exception):
                exchange.fail(internal_server_error())
                return
            try:
                self._log_in(exchange, signature, result)
            except DynamoError as error:
                refuse(error)
                return
            if self._server.is_within_rate(exchange, service):
                proceed()

        if len(exchange.body) <= limits.HASHED_ON_LOOP_BYTES_MAX:
            hashed(body_hash(exchange.body))
        else:
            self._hash_in_thread(exchange, hashed)

    def _hash_in_thread(self, exchange: Exchange, hashed: Callable[[str | Exception], None]) -> None:
        """Hash a large body in a thread, and pass the result to `hashed`.

        If the connection is not verified yet, the body counts in `unverified_bytes_buffered` until the hash is done.
        """
        server = self._server
        unverified_bytes = 0 if exchange.connection.is_verified else len(exchange.body)

        def ended(result: str | Exception) -> None:
            server.unverified_bytes_buffered -= unverified_bytes
            hashed(result)

        if server.offload.run(partial(body_hash, exchange.body), ended):
            server.unverified_bytes_buffered += unverified_bytes
        else:
            exchange.respond(503, refusals.BUSY)

    def _log_in(self, exchange: Exchange, signature: Signature, hash_of_body: str) -> None:
        version = self._gate.version
        login = self._gate.log_in(signature, hash_of_body, self._source_ip)
        exchange.caller = caller = self._gate.caller_of(login)
        exchange.region = self._server.shared_region or signature.region
        self._verified()
        is_known = self.signer is not None and self.signer.is_for(signature, caller)
        if not is_known and caller.grant is not None and has_fast_path(signature):
            self.signer = KnownSigner(signature, login.secret, caller, caller.grant.expires_ms, exchange.region)
            self._version = version

    def _refuse(self, exchange: Exchange, service: str, head_only: bool, error: DynamoError) -> None:
        self._server.counts.count_authentication_failure(error.code)
        if service == "sts":
            # Form requests are treated as STS, but an old CloudWatch client should learn why it is not served.
            error = cloudwatch.query_refusal(exchange.body) or error
        respond_with_error(exchange, service, error, head_only=head_only)


def respond_with_error(exchange: Exchange, service: str, error: DynamoError, *, head_only: bool = False) -> None:
    """Send an error in the protocol of `service`."""
    if service == "sts":
        status, body = sts.error_response(error, exchange.connection.server.responses.new_request_id())
        exchange.respond(status, body, content_type=responses.XML_TYPE, head_only=head_only)
    elif service == cloudwatch.SIGNING_NAME:
        cloudwatch.fail(exchange, error, head_only=head_only)
    elif service == "lambda":
        status = 429 if error.code == "ThrottlingException" else 403
        exchange.respond(status, responses.error_body(error), content_type=responses.REST_TYPE, head_only=head_only)
    else:
        exchange.respond(responses.error_status(error), responses.error_body(error), head_only=head_only)
