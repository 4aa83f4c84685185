"""Replaces a replica whose log the majority contradicts with an empty one, which its leader then rebuilds.

Invariant: the replica is deleted only after a durable copy of the store has its data. Until then it takes no part in
its group. After a restart, the leader finds the difference again (replication.raft.log_checks).
"""

from collections.abc import Callable
from functools import partial

from node.base.interfaces import Compute
from node.hosting.replica_registry import Replicas
from node.storage.errors import StoreError
from replication.raft.replica import RaftReplica
from runtime.logs import get_logger
from wire import data_pb2

log = get_logger()

_Position = tuple[int, int, int]


def _position(group: RaftReplica) -> _Position:
    return group.journal.last_term, group.journal.last_index, group.applied_index


class DivergedReplicas:
    def __init__(
        self,
        replicas: Replicas,
        keep_copy: Callable[[], str] | None,
        in_thread: Compute,
        replace: Callable[[int], None],
    ) -> None:
        """`keep_copy` copies the store and returns the copy's path. Without it, a diverged replica is left as it is."""
        self._replicas = replicas
        self._keep_copy = keep_copy
        self._in_thread = in_thread
        self._replace = replace
        # The replicas that have diverged since the process started.
        self.found: dict[int, data_pb2.Divergence] = {}
        # Those that have not been replaced yet.
        self._waiting: list[RaftReplica] = []
        self._is_copying = False
        # The latest copy, and the state of each replica in it. After a power cut, one copy serves many partitions.
        self._copy_path = ""
        self._copied: dict[int, _Position] = {}

    def check(self, group: RaftReplica) -> None:
        """Start to replace a replica if it has just diverged."""
        if group.follower.has_diverged and group not in self._waiting:
            log.error("replica_diverged", partition=group.group_id)
            problem = "" if self._keep_copy is not None else "storage.on_damage is `stop`"
            self.found[group.group_id] = data_pb2.Divergence(problem=problem)
            self._waiting.append(group)
            self._continue()

    def _continue(self) -> None:
        for group in list(self._waiting):
            group_id = group.group_id
            if self._is_copying or self._keep_copy is None or self.found[group_id].problem:
                continue
            if self._replicas.groups.get(group_id) is not group:
                self._waiting.remove(group)  # it has left this node in the meantime
            elif self._copied.get(group_id) == _position(group):
                log.warning("replica_set_aside", partition=group_id, aside=self._copy_path)
                self.found[group_id].kept_in = self._copy_path
                self._waiting.remove(group)
                del self._copied[group_id]
                self._replace(group_id)
            else:
                self._replicas[group_id].state.write_batch_now()
                self._is_copying = True
                positions = {other_id: _position(other) for other_id, other in self._replicas.groups.items()}
                self._in_thread(self._keep_copy, partial(self._copy_ended, group_id, positions))

    def _copy_ended(self, group_id: int, positions: dict[int, _Position], result: object) -> None:
        self._is_copying = False
        if isinstance(result, StoreError):
            log.error("store_not_set_aside", partition=group_id, reason=str(result))
            self.found[group_id].problem = str(result)
        elif isinstance(result, BaseException):
            raise result
        else:
            self._copy_path, self._copied = str(result), positions
        self._continue()
