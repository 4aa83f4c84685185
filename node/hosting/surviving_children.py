"""Asks other nodes about a child partition: whether it has survived a lost split, and whether it has committed.

Invariant: a child counts as lost only if every node that may have a replica of it has denied that, in the current term
of the parent. A repeated split would otherwise replace the child with older rows (docs/decisions/0042).
"""

from collections.abc import Iterable
from typing import Final

from node.hosting.replica_registry import NodeParts, Replicas
from replication.messages import Kind, Message

CHILD_QUERY_KINDS: Final = frozenset((Kind.CHILD_QUERY, Kind.CHILD_FOUND, Kind.CHILD_MISSING))


class SurvivingChildren:
    def __init__(self, parts: NodeParts, replicas: Replicas) -> None:
        self._parts = parts
        self._replicas = replicas
        # By child and term of the parent: whether each node that has responded has the child.
        self._responses: dict[tuple[int, int], dict[str, bool]] = {}
        # The children, each with a term of its parent, that are known to have committed an entry after their split.
        self._committed: set[tuple[int, int]] = set()

    def _has_child(self, child_id: int) -> bool:
        child = self._replicas.groups.get(child_id)
        return child is not None and bool(child.membership.voters)

    def query(self, child_id: int, parent_term: int, nodes: Iterable[str]) -> bool | None:
        """Return whether the child exists here or on one of `nodes`. If that is unknown, ask them and return None."""
        responses = self._responses.setdefault((child_id, parent_term), {})
        responses[self._parts.settings.node_id] = self._has_child(child_id)
        if any(responses.values()):
            return True
        awaited = sorted(set(nodes) - responses.keys())
        for node_id in awaited:
            self._parts.host.send(child_id, node_id, Message(Kind.CHILD_QUERY, parent_term), durable=False)
        return None if awaited else False

    def has_committed(self, child_id: int, parent_term: int, split_index: int, nodes: Iterable[str]) -> bool:
        """Return whether one of `nodes` has seen the child commit beyond `split_index`. If none has, ask them again."""
        if (child_id, parent_term) in self._committed:
            return True
        for node_id in nodes:
            query = Message(Kind.CHILD_QUERY, parent_term, index=split_index)
            self._parts.host.send(child_id, node_id, query, durable=False)
        return False

    def receive(self, sender: str, child_id: int, message: Message) -> None:
        if message.kind is Kind.CHILD_QUERY:
            kind = Kind.CHILD_FOUND if self._has_child(child_id) else Kind.CHILD_MISSING
            is_committed = kind is Kind.CHILD_FOUND and self._replicas.groups[child_id].commit_index > message.index
            response = Message(kind, message.term, index=message.index if is_committed else 0)
            self._parts.host.send(child_id, sender, response, durable=kind is Kind.CHILD_FOUND)
        elif message.index:
            self._committed.add((child_id, message.term))
        elif (responses := self._responses.get((child_id, message.term))) is not None:
            responses[sender] = message.kind is Kind.CHILD_FOUND
