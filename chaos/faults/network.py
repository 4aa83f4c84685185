"""Faults that cut, slow or reset the links between processes, through the nodes' fault injection service.

A link between two nodes gets a rule at both ends, so that it stays cut if one of them restarts. Every rule expires
shortly after its fault should have been healed.
"""

from __future__ import annotations

from typing import Any, ClassVar, Literal

from pydantic import Field

from chaos.faults.base import Arena, ChaosFault, FaultState, Victim, heal_rules
from chaos.spans import SpanField
from chaos.targets.base import TargetError
from local.clients.faults import BOTH, IN, OUT, link_rule

# Rules outlive their fault by this margin. Healing normally removes them, but they expire if the runner is killed.
TTL_MARGIN_S = 15.0
_DIRECTIONS = {"both": BOTH, "out": OUT, "in": IN}
_REVERSED_DIRECTIONS = {"both": BOTH, "out": IN, "in": OUT}


class _LinkFault(ChaosFault):
    """A fault of the links between the victims and `to`, which defaults to all other processes."""

    needs_injection: ClassVar[bool] = True

    victim: Victim
    to: Victim | None = None
    # Restricts the default of `to` to nodes or to routers.
    only: Literal["all", "nodes", "routers"] = "all"
    # Relative to the victims: `out` is the traffic that they send.
    direction: Literal["both", "in", "out"] = "both"

    def effects(self, arena: Arena) -> dict[str, Any]:
        """Return the fields of the link rules."""
        raise NotImplementedError

    def inject(self, arena: Arena, state: FaultState) -> None:
        """Set rules on every running node at either end of an affected link. Raises TargetError if there is none."""
        own = arena.pick(self.victim)
        others = self._others(arena, own)
        if not others:
            raise TargetError(f"there is no other process to separate {', '.join(own)} from")
        state.victims = own
        arrow = {"both": "|", "out": "-x->", "in": "<-x-"}[self.direction]
        state.display_name = f"{', '.join(own)} {arrow} {', '.join(others)}"
        effects = self.effects(arena)
        state.detail = ", ".join(f"{name} {value:g}" for name, value in effects.items() if name != "cut")
        routers = set(arena.view().routers)
        for side, far, directions in ((own, others, _DIRECTIONS), (others, own, _REVERSED_DIRECTIONS)):
            for node in [name for name in side if name not in routers]:
                rules = [
                    link_rule(
                        for_s=state.for_s + TTL_MARGIN_S,
                        id=f"{state.id}-{name}",
                        direction=directions[self.direction],
                        **{"router" if name in routers else "peer": name},
                        **effects,
                    )
                    for name in far
                ]
                if arena.target.is_running(node):
                    # Record the ids first, so that the rules are removed even if this call fails partway.
                    state.rules[node] = [rule.id for rule in rules]
                    arena.set_rules(node, rules)
        if not state.rules:
            raise TargetError(f"no rule was set because no node is running at either end of {state.display_name}")

    def _others(self, arena: Arena, own: list[str]) -> list[str]:
        if self.to is not None:
            return [name for name in arena.pick(self.to) if name not in own]
        view = arena.view()
        members = [*view.nodes, *view.routers] if self.only == "all" else getattr(view, self.only)
        return [name for name in members if name not in own]

    def heal(self, arena: Arena, state: FaultState) -> None:
        heal_rules(arena, state)


class Isolate(_LinkFault):
    """Drop traffic between the victims, such as a node or an AZ, and the rest. All processes keep running."""

    fault: Literal["isolate"]

    def effects(self, arena: Arena) -> dict[str, Any]:
        del arena
        return {"cut": True}


class Cut(_LinkFault):
    """Drop traffic between two processes, such as two nodes or a router and a leader, in one or both directions."""

    fault: Literal["cut"]
    to: Victim

    def effects(self, arena: Arena) -> dict[str, Any]:
        del arena
        return {"cut": True}


class Reset(_LinkFault):
    """Reset the victims' connections. They reconnect immediately."""

    needs_duration: ClassVar[bool] = False

    fault: Literal["reset"]

    def effects(self, arena: Arena) -> dict[str, Any]:
        del arena
        return {"reset": True}


class SlowLink(_LinkFault):
    """Add latency, jitter, packet loss (as TCP retransmission delays) or a bandwidth limit to the victims' links."""

    fault: Literal["slow_link"]
    latency_ms: SpanField | None = None
    jitter_ms: SpanField | None = None
    loss_percent: SpanField | None = None
    bytes_per_s: int | None = Field(default=None, ge=1000)

    def effects(self, arena: Arena) -> dict[str, Any]:
        """Sample each effect once per injection, so that all links get the same values."""
        drawn: dict[str, Any] = {}
        if self.latency_ms is not None:
            drawn["latency_ms"] = round(self.latency_ms.draw(arena.rng))
        if self.jitter_ms is not None:
            drawn["jitter_ms"] = round(self.jitter_ms.draw(arena.rng))
        if self.loss_percent is not None:
            drawn["loss_percent"] = self.loss_percent.draw(arena.rng)
        if self.bytes_per_s is not None:
            drawn["bytes_per_s"] = self.bytes_per_s
        return drawn
