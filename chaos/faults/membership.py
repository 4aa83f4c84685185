"""Steps that change the cluster's nodes: add a node, remove a node, or lose a node permanently.

Unlike other faults, these steps are never undone. A step ends when the cluster has finished moving replicas, and fails
if the moves time out. The steps read the roster's layout, which the run's monitor keeps up to date.
"""

from collections import Counter
from typing import ClassVar, Literal

from chaos.faults.base import Arena, ChaosFault, FaultState, Steps, Victim, nodes_only
from topology.placement import nodes

MOVES_TIMEOUT_S = 180.0
EXIT_TIMEOUT_S = 30.0
# The longest membership.replace_after_ms that a scenario with `lose_node` may have.
REPLACE_AFTER_MS_MAX = 60_000


class MembershipStep(ChaosFault):
    needs_duration: ClassVar[bool] = False
    is_permanent: ClassVar[bool] = True


class AddNode(MembershipStep):
    """Start a new node that joins the cluster, and wait until it has received its share of the replicas."""

    # The default is the AZ with the fewest nodes.
    az: Literal["az-a", "az-b", "az-c"] | None = None

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        view = arena.view()
        counts = Counter(map(view.az_of, view.nodes))
        zones = {member.az for member in (*view.members, *view.former)}
        smallest = min(sorted(zones), key=lambda zone: counts[zone])
        az = self.az or smallest
        state.display_name = f"in {az}"
        node = arena.target.add_node(az)
        state.victims = [node]
        state.display_name = f"{node} in {az}"
        yield

        def has_joined() -> bool:
            # Another step may remove or lose the node before it becomes active.
            return _state_of(arena, node) == "active" or not _is_member(arena, node)

        yield from arena.wait(has_joined, f"{node} has received its replicas", MOVES_TIMEOUT_S)


class RemoveNode(MembershipStep):
    """Drain a node and remove it from the cluster. The node must then exit with status 0."""

    hits_nodes: ClassVar[bool] = True

    victim: Victim

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        node = _one_node(arena, self.victim, state)
        arena.target.remove_node(node)
        arena.expect_exit(node, status=0, is_counted=False)
        yield
        yield from _await_removal(arena, node)
        yield from arena.wait(lambda: not arena.target.is_running(node), f"{node} has exited", EXIT_TIMEOUT_S)
        arena.target.discard_node(node)


class LoseNode(MembershipStep):
    """Kill a node and never restart it. The cluster must rebuild its replicas on other nodes without help."""

    hits_nodes: ClassVar[bool] = True

    victim: Victim

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        """Destroy a node, and remove it only after its replicas are rebuilt, as a removal would force the rebuild."""
        node = _one_node(arena, self.victim, state)
        roster = arena.target.roster
        arena.target.discard_node(node)
        yield
        # A node that was being removed may be gone from the layout as soon as it is lost.
        yield from arena.wait(
            lambda: _state_of(arena, node) in ("lost", ""), f"{node} is marked as lost", MOVES_TIMEOUT_S
        )
        arena.note(f"the cluster marked {node} as lost")
        rebuilt = f"the replicas of {node} are rebuilt, which requires another node in {roster.zones[node]}"
        yield from arena.wait(lambda: not nodes.held_by(roster.layout, node), rebuilt, MOVES_TIMEOUT_S)
        arena.note(f"the replicas of {node} have been rebuilt on other nodes")
        arena.target.remove_node(node)
        yield from _await_removal(arena, node)


def _one_node(arena: Arena, victim: str, state: FaultState) -> str:
    """Resolve `victim` to one node and record it in `state`. If several nodes match, choose one at random."""
    state.victims = [arena.rng.choice(nodes_only(arena, arena.pick(victim)))]
    return state.victims[0]


def _is_member(arena: Arena, node: str) -> bool:
    return any(member.name == node for member in arena.target.members)


def _state_of(arena: Arena, node: str) -> str:
    layout = arena.target.roster.layout
    found = nodes.find(layout, node)
    return nodes.state_name(layout, found) if found is not None else ""


def _await_removal(arena: Arena, node: str) -> Steps:
    roster = arena.target.roster
    return arena.wait(lambda: node in roster.layout.former_nodes, f"{node} has left the cluster", MOVES_TIMEOUT_S)
