"""Computes the progress of a node's join, drain or removal, and what blocks it.

Used by `trizone node` while it waits. Invariant: progress is derived from the cluster's layout alone, so waiting can
stop and resume at any time.
"""

from dataclasses import dataclass
from typing import Literal

from local.status.member_discovery import Survey
from topology.placement import balance, nodes, splits
from topology.status.node_progress import STALLED, WAITING, Move, moves_in_progress
from wire import catalog_pb2 as pb

Goal = Literal["joined", "drained", "removed"]


@dataclass(frozen=True, slots=True)
class Progress:
    is_complete: bool
    running: list[Move]
    planned: list[Move]
    # The number of replicas that have already moved to the joining node, or off the departing one.
    done: int
    # Why nothing can move at the moment. Empty if something can.
    obstacle: str

    @property
    def total(self) -> int:
        return self.done + len(self.running) + len(self.planned)


def replicas_on(layout: pb.Catalog, node_id: str) -> set[int]:
    """The partitions that have a complete replica on the node."""
    return {one.id for one in layout.partitions if node_id in one.replicas}


def is_settled(layout: pb.Catalog) -> bool:
    """Whether no replica is moving or about to, no node is joining or leaving, and no split is pending."""
    is_changing = any(
        nodes.state_name(layout, node) == "joining" or node.state == pb.NODE_LEAVING for node in layout.nodes
    )
    is_moving = any(one.target_replicas or one.awaits_placement for one in layout.partitions)
    is_moving = is_moving or bool(balance.planned_moves(layout))
    return bool(layout.nodes) and not is_changing and not is_moving and not splits.has_plans(layout)


def progress(survey: Survey, node_id: str, goal: Goal, before: set[int]) -> Progress:
    """Return a node's progress towards `goal`. `before` is the result of `replicas_on` when the wait began."""
    layout = survey.layout
    node = nodes.find(layout, node_id)
    started = moves_in_progress(layout, survey.statuses.values())
    planned = [Move(*move, WAITING) for move in balance.planned_moves(layout)]
    held = replicas_on(layout, node_id)
    if goal == "joined":
        is_complete, done = node is not None and node.state == pb.NODE_ACTIVE, len(held - before)
    else:
        is_drained = goal == "drained" and not nodes.held_by(layout, node_id)
        is_complete, done = is_drained or node_id in layout.former_nodes, len(before - held)
    obstacle = cluster_obstacle(survey) or _node_obstacle(survey, node_id, goal)
    return Progress(
        is_complete=is_complete,
        running=[move for move in started if node_id in (move.source, move.destination)],
        planned=[move for move in planned if node_id in (move.source, move.destination)],
        done=done,
        obstacle=obstacle or move_obstacle(survey, [*started, *planned]),
    )


def cluster_obstacle(survey: Survey) -> str:
    """Return the reason why the catalog cannot be changed, or "" if it can."""
    if not survey.statuses:
        return "no node is responding"
    return "" if survey.has_catalog_leader else "the catalog has no leader"


def _node_obstacle(survey: Survey, node_id: str, goal: Goal) -> str:
    node = nodes.find(survey.layout, node_id)
    if node is None:
        return f"node {node_id} is not a member of the cluster"
    if node.state != {"joined": pb.NODE_JOINING, "drained": pb.NODE_DRAINING, "removed": pb.NODE_LEAVING}[goal]:
        return f"node {node_id} is now {nodes.state_name(survey.layout, node)}"
    if goal == "joined" and node.full:
        return f"the disk of node {node_id} is too full to receive replicas"
    if goal == "joined":
        return "" if node_id in survey.statuses else f"node {node_id} is not responding"
    if node.az in balance.zones_in_need(survey.layout):
        return f"{node.az} needs another node to take over the replicas of {node_id}"
    return ""


def move_obstacle(survey: Survey, moves: list[Move]) -> str:
    """Return the reason why none of the moves can continue, or "" if one can."""
    statuses, leaders = survey.statuses, survey.leaders
    able = leaders.keys() - {move.partition for move in moves if move.phase == STALLED}
    if not moves or any(move.destination in statuses and move.partition in able for move in moves):
        return ""
    if moves[0].destination not in statuses:
        return f"node {moves[0].destination}, which is to receive partition {moves[0].partition}, is not responding"
    if moves[0].partition in leaders:
        return f"the move of {moves[0].route} has stalled"
    return f"partition {moves[0].partition} has no leader"
