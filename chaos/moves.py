"""Derives replica moves from successive layouts of the cluster. Pure.

Moves are timed by observation, so a move that starts and ends between two layouts has a duration of zero.
"""

from collections.abc import Callable, Set
from dataclasses import replace

from chaos.result import Move
from wire import catalog_pb2 as pb


class MoveLog:
    def __init__(self, emit: Callable[[str], None]) -> None:
        """`emit` receives a message when a move starts and when it ends."""
        self._emit = emit
        self._replicas: dict[int, set[str]] = {}
        self._running: dict[int, Move] = {}
        self._ended: list[Move] = []

    @property
    def moves(self) -> list[Move]:
        """All moves, ordered by start time. An unfinished move ends at the time it was last seen."""
        return sorted([*self._ended, *self._running.values()], key=lambda move: (move.began_s, move.partition))

    def note(self, layout: pb.Catalog, at_s: float) -> None:
        """Record a layout that is at least as new as the previous one."""
        for partition in layout.partitions:
            number, replicas = partition.id, set(partition.replicas)
            before = self._replicas.get(number, replicas)
            self._replicas[number] = replicas
            planned = _difference(number, replicas, set(partition.target_replicas) or replicas, at_s)
            running = self._running.pop(number, None)
            if running is not None:
                running = replace(running, ended_s=at_s)
                if planned and (planned.source, planned.destination) == (running.source, running.destination):
                    self._running[number] = running
                    continue
                is_complete = running.destination in replicas
                self._end(replace(running, outcome="completed" if is_complete else "cancelled"))
                if is_complete:
                    before = before - {running.source} | {running.destination}
            if missed := _difference(number, before, replicas, at_s):
                self._end(replace(missed, outcome="completed"))
            if planned:
                self._running[number] = planned
                self._emit(f"{_described(planned)} started")

    def _end(self, move: Move) -> None:
        self._ended.append(move)
        self._emit(f"{_described(move)} {move.outcome}")


def _difference(partition: int, before: Set[str], after: Set[str], at_s: float) -> Move | None:
    if before == after:
        return None
    source, destination = (", ".join(sorted(nodes)) for nodes in (before - after, after - before))
    return Move(partition=partition, source=source, destination=destination, began_s=at_s, ended_s=at_s)


def _described(move: Move) -> str:
    subject = f"partition {move.partition}" if move.partition else "the catalog"
    return f"move of {subject} from {move.source} to {move.destination}"
