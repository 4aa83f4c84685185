"""Faults that cut, slow or reset the links between processes, through the nodes' fault injection service."""

from typing import Literal

from chaos.faults.base import Arena, FaultState, Victim
from chaos.faults.shared import TTL_MARGIN_S, RuleFault, describe_effects
from chaos.targets.base import TargetError
from wire.fault_rules import link_rules

_SUBJECTS = {"both": "traffic between {0} and {1}", "out": "traffic from {0} to {1}", "in": "traffic from {1} to {0}"}


class LinkFault(RuleFault):
    """A fault of the links between the victims and `to`, which defaults to all other processes."""

    victim: Victim
    to: Victim | None = None
    # Restricts the default of `to` to nodes or to routers.
    only: Literal["all", "nodes", "routers"] = "all"
    # Relative to the victims: `out` is the traffic that they send.
    direction: Literal["both", "in", "out"] = "both"

    def inject(self, arena: Arena, state: FaultState) -> None:
        """Set rules on every running node at either end of an affected link. Raises TargetError if there is none."""
        own = arena.pick(self.victim)
        others = self._others(arena, own)
        if not others:
            raise TargetError(f"there is no other process to separate {', '.join(own)} from")
        state.victims = own
        rest = "the rest of the cluster" if self.only == "all" else f"all other {self.only}"
        far = _name_of(arena, others) if self.to else rest
        state.display_name = _SUBJECTS[self.direction].format(_name_of(arena, own), far)
        effects = self.effects(arena)
        state.detail = describe_effects(effects)
        routers, for_s = arena.view().routers, state.for_s + TTL_MARGIN_S
        by_node = link_rules(own, others, routers, effects, direction=self.direction, for_s=for_s, id=state.id)
        for node, rules in by_node.items():
            if arena.target.is_running(node):
                # Record the ids first, so that the rules are removed even if this call fails partway.
                state.rules[node] = [rule.id for rule in rules]
                arena.set_rules(node, rules)
        if not state.rules:
            raise TargetError(f"no rule was set because no running node can affect the {state.display_name}")

    def _others(self, arena: Arena, own: list[str]) -> list[str]:
        if self.to is not None:
            if self.only != "all":
                arena.note(f"{self.fault} ignores `only`, because `to` is set")
            return [name for name in arena.pick(self.to) if name not in own]
        view = arena.view()
        members = [*view.nodes, *view.routers] if self.only == "all" else getattr(view, self.only)
        return [name for name in members if name not in own]


def _name_of(arena: Arena, names: list[str]) -> str:
    """Return `n1`, or for several processes their AZs too, as in `az-a (n1, r1)`."""
    zones = dict.fromkeys(member.az for member in arena.target.members if member.name in names)
    return names[0] if len(names) == 1 else f"{', '.join(zones)} ({', '.join(names)})"
