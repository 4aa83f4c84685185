"""Installs a snapshot: stages it as the next generation, then switches to it in one batch.

Created by node.machine.state. Invariant: the snapshot is invisible until `commit`, so a crash leaves the old state.
"""

from collections.abc import Callable

from node.machine.generation import Generation
from node.machine.indexes import OutboxRecord, decode_outbox_record
from node.machine.requests import RequestRecord, decode_request_record
from node.storage import keyspace
from replication.ports import Family

# Takes the loaded generation, the partition's own records, the applied index and the hybrid time.
SwitchGeneration = Callable[[Generation, dict[bytes, bytes], int, int], None]


class Installer:
    """Stages one snapshot. Implements replication.ports.StateInstaller."""

    def __init__(self, staged: Generation, switch: SwitchGeneration, finish: Callable[[], None]) -> None:
        self._staged = staged
        self._switch = switch
        self._finish = finish
        self._hybrid_time = 0
        self._own_records: dict[bytes, bytes] = {}
        self._outbox: list[tuple[int, OutboxRecord]] = []
        self._requests: list[RequestRecord | int] = []
        self._transactions: list[tuple[bytes, bytes]] = []
        staged.delete()

    def put(self, key: bytes, value: bytes) -> None:
        """Stage one key-value pair of the snapshot. The empty key carries the hybrid time."""
        if not key:
            self._hybrid_time = int.from_bytes(value, "big")
            return
        store, prefix = self._staged.store, self._staged.prefix
        if key >= keyspace.OUTBOX_FAMILY_START:
            store.put(Family.OUTBOX, prefix + key, value)
            if key.startswith(keyspace.OUTBOX):
                self._outbox.append(decode_outbox_record(key, value))
            elif key.startswith(keyspace.REQUESTS):
                self._requests.append(decode_request_record(key, value))
            elif key.startswith(keyspace.TRANSACTIONS):
                self._transactions.append((key, value))
            return
        store.put(Family.HISTORY if key >= keyspace.STREAMS else Family.DATA, prefix + key, value)
        if key.startswith(keyspace.OWN_RECORDS):
            self._own_records[key] = value

    def commit(self, applied_index: int) -> None:
        """Load the staged generation and make it current, with the next write of the shared batch."""
        self._staged.load(self._own_records, self._outbox, self._requests, self._transactions)
        self._switch(self._staged, self._own_records, applied_index, self._hybrid_time)

    def finish(self) -> None:
        self._finish()

    def abort(self) -> None:
        self._staged.delete()
