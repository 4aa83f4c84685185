"""Builds the output of `trizone node list`. Pure."""

from dataclasses import dataclass

from rich.markup import escape

from local.base.invocation import TRIZONE
from local.base.text_tables import FittedTable
from local.status.member_discovery import Survey
from local.status.node_changes import replicas_on
from local.status.text import unresponsive_state
from runtime.plurals import counted
from topology.placement import balance, nodes
from topology.settings.cluster import NodeSettings
from topology.status.node_progress import Move, moves_in_progress


@dataclass(frozen=True, slots=True)
class NodeRow:
    """One node in the list. `replicas` and `leaders` include the catalog partition."""

    id: str
    az: str
    address: str
    state: str
    up: bool
    replicas: int
    leaders: int
    # Why the node did not respond. Empty if it responded.
    reason: str


@dataclass(frozen=True, slots=True)
class NodeList:
    nodes: list[NodeRow]
    moves: list[Move]
    planned_moves: int
    azs_in_need: list[str]
    removed: list[str]


def node_list(survey: Survey) -> NodeList:
    return NodeList(
        nodes=[_row(survey, node) for node in survey.nodes],
        moves=moves_in_progress(survey.layout, survey.statuses.values()),
        planned_moves=len(balance.planned_moves(survey.layout)),
        azs_in_need=balance.zones_in_need(survey.layout),
        removed=list(survey.layout.former_nodes),
    )


def _row(survey: Survey, node: NodeSettings) -> NodeRow:
    layout, status = survey.layout, survey.statuses.get(node.id)
    held = status.replicas if status is not None else ()
    if not layout.nodes:
        # No node that responds has a catalog yet.
        state, replicas = "active", len(held)
    else:
        listed = nodes.find(layout, node.id)
        state = "not joined" if listed is None else nodes.state_name(layout, listed)
        replicas = len(replicas_on(layout, node.id))
    leaders = sum(replica.role == "leader" for replica in held)
    reason = next(answer.reason for answer in survey.responses if answer.node_id == node.id)
    return NodeRow(node.id, node.az, node.address, state, status is not None, replicas, leaders, reason)


def node_table(listed: NodeList) -> FittedTable:
    headings = ("node", "AZ", "state", "process", "replicas", "leaders", "address")
    table = FittedTable(*headings, numbers=("replicas", "leaders"), drops=("address", "leaders"))
    for row in listed.nodes:
        state = row.state if row.state == "active" else f"[{'red' if row.state == 'lost' else 'yellow'}]{row.state}[/]"
        process = "up" if row.up else f"[red]{unresponsive_state(row.reason)}[/]"
        table.add_row(row.id, row.az, state, process, str(row.replicas), str(row.leaders), escape(row.address))
    return table


def notes(listed: NodeList, option: str) -> list[str]:
    """Return the lines to print below the table. `option` is the `--data` option for hints."""
    lines = [f"moving {move.route}: {move.progress}" for move in listed.moves]
    if listed.planned_moves:
        lines.append(f"{counted(listed.planned_moves, 'move')} not started yet")
    return lines + [f"{az} needs a node: {TRIZONE} node add --az {az}{option}" for az in listed.azs_in_need]
