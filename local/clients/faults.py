"""The client of the nodes' fault injection service, for `trizone fault` and chaos runs.

Invariant: every rule expires (`for_s`), so a fault ends even if the process that injected it dies.
"""

from collections.abc import Iterable
from typing import Any

import grpc

from local.base.errors import CommandError
from wire import faults_pb2 as pb
from wire.channels import BlockingChannel, failure_reason
from wire.fault_rules import link_rule, machine_rule
from wire.services import FAULT_TOKEN_METADATA, FAULTS_CLEAR, FAULTS_DESCRIBE, FAULTS_SET
from wire.tls import Certificates

CALL_TIMEOUT_S = 5.0

# A wildcard for the id of a node or router.
ANY = "*"

BOTH = pb.FAULT_DIRECTION_BOTH
IN = pb.FAULT_DIRECTION_IN
OUT = pb.FAULT_DIRECTION_OUT

__all__ = ["ANY", "BOTH", "IN", "OUT", "FaultClient", "FaultError", "link_rule", "machine_rule"]


class FaultError(CommandError):
    """A call to the fault service failed. `code` is the gRPC status."""

    def __init__(self, message: str, *, code: grpc.StatusCode, hint: str = "") -> None:
        super().__init__(message, hint=hint)
        self.code = code


class FaultClient:
    """A client for one node's fault service, which must be closed. All calls raise FaultError."""

    def __init__(self, address: str, token: str, certificates: Certificates | None = None) -> None:
        self._address = address
        self._metadata = ((FAULT_TOKEN_METADATA, token),)
        self._channel = BlockingChannel(address, certificates)

    def __enter__(self) -> FaultClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection. The node's rules stay active until they expire."""
        self._channel.close()

    def set(self, rules: Iterable[pb.FaultRule], *, keep: bool = False) -> pb.FaultsReply:
        """Replace the node's rules with `rules`, or with `keep` add to them."""
        return self._call(FAULTS_SET, pb.SetFaultsRequest(rules=rules, keep=keep))

    def add(self, rule: pb.FaultRule) -> None:
        self.set([rule], keep=True)

    def clear(self, ids: Iterable[str] = ()) -> pb.FaultsReply:
        """Remove the rules with these ids, or all rules if `ids` is empty."""
        return self._call(FAULTS_CLEAR, pb.ClearFaultsRequest(ids=ids))

    def describe(self) -> pb.FaultsReply:
        return self._call(FAULTS_DESCRIBE, pb.DescribeFaultsRequest())

    def _call(self, path: str, request: Any) -> pb.FaultsReply:
        try:
            return self._call_once(path, request)
        except FaultError as error:
            if error.code != grpc.StatusCode.UNAVAILABLE:
                raise
        # If the node was killed since the last call, the first attempt only discovers that the connection is dead.
        # Retrying is safe, because a rule replaces any rule with the same id.
        return self._call_once(path, request)

    def _call_once(self, path: str, request: Any) -> pb.FaultsReply:
        try:
            # Wait for the connection, because the node may still be starting.
            reply: pb.FaultsReply = self._channel.start(
                path, request, pb.FaultsReply, CALL_TIMEOUT_S, metadata=self._metadata, wait_for_ready=True
            ).result()
            return reply
        except grpc.RpcError as error:
            raise self._error(error) from error

    def _error(self, error: grpc.RpcError) -> FaultError:
        # An RpcError from a call also implements grpc.Call, which the type stubs omit.
        code: grpc.StatusCode = error.code()
        hints = {
            grpc.StatusCode.UNIMPLEMENTED: "restart the cluster with --fault-injection to enable it",
            grpc.StatusCode.UNAUTHENTICATED: "use the token from `fault-token` in the data or secrets directory",
            grpc.StatusCode.INVALID_ARGUMENT: "correct the rule",
        }
        messages = {
            grpc.StatusCode.UNIMPLEMENTED: "fault injection is off",
            grpc.StatusCode.DEADLINE_EXCEEDED: f"no response within {CALL_TIMEOUT_S:g} s",
        }
        text = failure_reason(error, messages)
        return FaultError(f"{self._address}: {text}", code=code, hint=hints.get(code, "check that the node is running"))
