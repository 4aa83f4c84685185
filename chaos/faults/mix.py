"""A fault that injects one of several other faults. The seed determines the choice for each injection."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, ClassVar, Literal

from pydantic import field_validator

from chaos.faults.base import Arena, ChaosFault, FaultState, Steps
from runtime.spelling import did_you_mean


class Mix(ChaosFault):
    """Inject one of several faults, chosen at random each time based on the seed."""

    # All other fault types, by name. Filled in by chaos.faults.registry.
    known: ClassVar[dict[str, type[ChaosFault]]] = {}

    fault: Literal["mix"]
    # The faults to choose from. They omit `at`, `for`, `every` and `times`, which the mix provides.
    of: tuple[dict[str, Any], ...]

    @field_validator("of")
    @classmethod
    def _each_is_a_fault(cls, of: tuple[dict[str, Any], ...]) -> tuple[dict[str, Any], ...]:
        if not of:
            raise ValueError("must list at least one fault")
        for values in of:
            cls.make(values)
        return of

    @classmethod
    def make(cls, values: dict[str, Any]) -> ChaosFault:
        """Build a fault from one entry of `of`. Raises ValueError if the entry is invalid."""
        type_name = values.get("fault")
        if type_name not in cls.known:
            known = did_you_mean(str(type_name), cls.known) or f"; expected one of: {', '.join(cls.known)}"
            raise ValueError(f"unknown fault {type_name!r}{known}")
        if cls.known[type_name].is_permanent:
            raise ValueError(f"{type_name} changes the cluster permanently, so it cannot be part of a mix")
        return cls.known[type_name].model_validate({**values, "at": 0, "for": 0})

    @property
    def uses_injection(self) -> bool:
        return any(fault.uses_injection for fault in self.parts)

    @property
    def parts(self) -> Sequence[ChaosFault]:
        return [self.make(values) for values in self.of]

    def inject(self, arena: Arena, state: FaultState) -> Steps | None:
        chosen = self.make(arena.rng.choice(self.of))
        state.saved["chosen"] = chosen
        state.is_from_mix = True
        state.type_name = str(getattr(chosen, "fault", ""))
        return chosen.inject(arena, state)

    def heal(self, arena: Arena, state: FaultState) -> None:
        chosen: ChaosFault | None = state.saved.get("chosen")
        if chosen is not None:
            chosen.heal(arena, state)
