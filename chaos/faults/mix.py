"""A fault that injects one of several other faults. The seed determines the choice for each injection."""

from collections.abc import Callable, Sequence
from typing import Any, ClassVar

from pydantic import ValidationError, field_validator

from chaos.faults.base import Arena, ChaosFault, FaultState, Steps
from runtime.plurals import listed
from topology.settings.error_messages import model_error_reason


class Mix(ChaosFault):
    """Inject one of several faults, chosen at random each time based on the seed."""

    # Finds a fault type by name. Set by chaos.faults.registry.
    class_of: ClassVar[Callable[[object], type[ChaosFault]]]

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
        kind = Mix.class_of(type_name)
        if kind.is_permanent or kind is Mix:
            reason = "chooses among other faults" if kind is Mix else "changes the cluster permanently"
            raise ValueError(f"{type_name} {reason}, so it cannot be part of a mix")
        try:
            return kind.model_validate({**values, "at": 0, "for": 0})
        except ValidationError as error:
            details = error.errors()[0]
            reason = model_error_reason(kind, details).removeprefix("Value error, ")
            raise ValueError(": ".join(map(str, (type_name, *details["loc"], reason)))) from None

    @property
    def parts(self) -> Sequence[ChaosFault]:
        return [self.make(values) for values in self.of]

    def inject(self, arena: Arena, state: FaultState) -> Steps | None:
        values = arena.rng.choice(self.of)
        if ignored := [f"`{key}`" for key in ("at", "for", "every", "times", "when_settled", "name") if key in values]:
            arena.note(f"{values['fault']} ignores {listed(ignored)}, which the mix sets")
        state.chosen = self.make(values)
        return state.chosen.inject(arena, state)

    def heal(self, arena: Arena, state: FaultState) -> None:
        if state.chosen is not None:
            state.chosen.heal(arena, state)
