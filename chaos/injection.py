"""Clients for the nodes' fault injection services.

Every rule has a time to live, so a runner that crashes leaves no fault behind.
"""

from collections.abc import Sequence

from chaos.targets.base import Target, TargetError
from local.base.errors import CommandError
from local.clients.faults import FaultClient
from runtime.fault_token import token_path
from topology.base.addresses import join_address
from wire import faults_pb2


class FaultServiceClients:
    """One client per node, created on first use."""

    def __init__(self, target: Target) -> None:
        self._target = target
        # Keyed by node and address, because the published port of a container can change when it restarts.
        self._clients: dict[tuple[str, str], FaultClient] = {}

    def set_rules(self, node: str, rules: Sequence[faults_pb2.FaultRule]) -> None:
        try:
            self._client(node).set(rules, keep=True)
        except CommandError as error:
            raise TargetError(f"{node}: {error}") from error

    def clear_rules(self, node: str, ids: Sequence[str]) -> None:
        try:
            self._client(node).clear(ids)
        except CommandError as error:
            raise TargetError(f"{node}: {error}") from error

    def left(self) -> list[str]:
        """Describe the scenario's rules that are still active. Rules that a user has set are not included."""
        found = []
        for node in dict.fromkeys(node for node, _ in self._clients):
            if self._target.is_running(node):
                active = self._client(node).describe().faults
                found += [f"{node}: {fault.text}" for fault in active if fault.rule.id.startswith("chaos-")]
        return found

    def close(self) -> None:
        for client in self._clients.values():
            client.close()
        self._clients.clear()

    def _client(self, node: str) -> FaultClient:
        address = join_address(*self._target.grpc_address(node))
        client = self._clients.get((node, address))
        if client is None:
            try:
                token = token_path(self._target.data_directory()).read_text(encoding="utf-8").strip()
            except OSError as error:
                raise TargetError(f"cannot read the fault injection token: {error}") from error
            certificates = self._target.roster.access.certificates
            client = self._clients[node, address] = FaultClient(address, token, certificates)
        return client
