"""Reads the logs on a copy of a node's disk, whether or not the node is running."""

from typing import TYPE_CHECKING, Any

from node.encryption.keys import StoreKeys
from node.encryption.store import EncryptedStore
from node.storage.in_memory import MemoryStore
from replication.log.group_records import stored_groups
from replication.log.journal import GroupJournal
from replication.log.marks import has_lost_tail_mark, read_mark
from replication.raft.log_survey import LogCondition
from runtime.root_key import RootKey
from runtime.secret_files import MemorySecretFile

if TYPE_CHECKING:
    from simulation.cluster.machine import Machine


class _NoHost:
    def journal_changed(self, group_id: int) -> None:
        """Do nothing: the copy is never synced."""


class DiskContents:
    def __init__(self, machine: Machine, copy: MemoryStore) -> None:
        """Open `copy`, a copy of the machine's disk that no process uses."""
        keys = StoreKeys(MemorySecretFile(machine.keys_file.text), RootKey(machine.root_key_file))
        self.store = EncryptedStore(copy, keys)
        self.logs = {group_id: self._open(group_id) for group_id in sorted(stored_groups(copy))}

    def _open(self, group_id: int) -> GroupJournal:
        host: Any = _NoHost()
        return GroupJournal(self.store, host, group_id, (), lambda _: None)

    def condition(self, group_id: int) -> LogCondition:
        if read_mark(self.store, group_id) is None:
            return LogCondition.INTACT
        # A node that has rejoined a group counts as having a log only once it reaches the end of its deleted one.
        # That also holds if the disk has forgotten the new replica altogether.
        log = self.logs[group_id] if group_id in self.logs else self._open(group_id)
        is_cut = log.covers_previous_replica and has_lost_tail_mark(self.store, group_id)
        return LogCondition.TAIL_LOST if is_cut else LogCondition.DISK_LOST
