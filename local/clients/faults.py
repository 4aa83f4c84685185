"""Tells nodes what to break, and to heal: the client of the fault service.

Used by `trizone fault` (cli.faults) and by chaos runs. Invariants: every rule has an end (`for_s`), so that whoever
set it may die; what a node refuses is an error with the node's own words.
"""

from __future__ import annotations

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

# In place of an id: every node, every router.
ANY = "*"

BOTH = pb.FAULT_DIRECTION_BOTH
IN = pb.FAULT_DIRECTION_IN
OUT = pb.FAULT_DIRECTION_OUT

__all__ = ["ANY", "BOTH", "IN", "OUT", "FaultClient", "FaultError", "link_rule", "machine_rule"]


class FaultError(CommandError):
    """A node did not do what it was told; `code` is the gRPC status."""

    def __init__(self, message: str, *, code: grpc.StatusCode, hint: str = "") -> None:
        super().__init__(message, hint=hint)
        self.code = code


class FaultClient:
    """The fault service of one node; close it. Every call raises FaultError."""

    def __init__(self, address: str, token: str, certificates: Certificates | None = None) -> None:
        self._address = address
        self._metadata = ((FAULT_TOKEN_METADATA, token),)
        self._channel = BlockingChannel(address, certificates)

    def __enter__(self) -> FaultClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Give up the connection; rules stay until their time is over."""
        self._channel.close()

    def set(self, rules: Iterable[pb.FaultRule], *, keep: bool = False) -> pb.FaultsReply:
        """Make `rules` the whole plan, or with `keep` add them to it."""
        return self._call(FAULTS_SET, pb.SetFaultsRequest(rules=rules, keep=keep))

    def add(self, rule: pb.FaultRule) -> None:
        """Put one rule in force beside the others."""
        self.set([rule], keep=True)

    def clear(self, ids: Iterable[str] = ()) -> pb.FaultsReply:
        """Heal the rules of these ids, or all."""
        return self._call(FAULTS_CLEAR, pb.ClearFaultsRequest(ids=ids))

    def describe(self) -> pb.FaultsReply:
        """The rules in force."""
        return self._call(FAULTS_DESCRIBE, pb.DescribeFaultsRequest())

    def _call(self, path: str, request: Any) -> pb.FaultsReply:
        try:
            return self._call_once(path, request)
        except FaultError as error:
            if error.code != grpc.StatusCode.UNAVAILABLE:
                raise
        # A connection to a node that was killed since the last call is found dead only by using it. Every call may be
        # repeated: a rule replaces that of its id.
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
        # Every error of a call is also the call, which the type stubs do not say.
        code: grpc.StatusCode = error.code()
        hints = {
            grpc.StatusCode.UNIMPLEMENTED: "restart the cluster with --fault-injection to enable it",
            grpc.StatusCode.UNAUTHENTICATED: "use the token from `fault-token` in the cluster's data directory",
            grpc.StatusCode.INVALID_ARGUMENT: "correct the rule",
        }
        messages = {
            grpc.StatusCode.UNIMPLEMENTED: "fault injection is off",
            grpc.StatusCode.DEADLINE_EXCEEDED: f"no response within {CALL_TIMEOUT_S:g} s",
        }
        text = failure_reason(error, messages)
        return FaultError(f"{self._address}: {text}", code=code, hint=hints.get(code, "check that the node is running"))
