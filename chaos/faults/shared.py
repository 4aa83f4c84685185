"""Derives the scenario's form of a fault from the table that all interfaces share (topology.base.faults)."""

from collections.abc import Mapping
from functools import partial
from typing import Annotated, Any, ClassVar, Self

from pydantic import BeforeValidator, create_model, model_validator

from chaos import spans
from chaos.faults.base import Arena, ChaosFault, FaultState, Victim, on_each
from topology.base.faults import Arguments, Fault, Parameter
from topology.settings.values import coerce

# Rules outlive their fault by this margin. Healing normally removes them, but they expire if the runner is killed.
TTL_MARGIN_S = 15.0
_DETAILS = {
    "latency_ms": "{:,} ms of added latency",
    "jitter_ms": "up to {:,} ms of jitter",
    "loss_percent": "{:.3g}% packet loss",
    "bytes_per_s": "at most {:,} bytes per second",
    "sync_delay_ms": "every sync takes {:,} ms longer",
    "stall_ms": "blocked for {:,} ms",
    "clock_offset_ms": "the wall clock is off by {:+,} ms",
    "clock_drift_ppm": "the monotonic clock drifts by {:+,} ppm",
}


class RuleFault(ChaosFault):
    """A fault that is injected by setting rules."""

    needs_injection: ClassVar[bool] = True
    # Set by `derive`.
    row: ClassVar[Fault]

    @model_validator(mode="after")
    def _has_an_effect(self) -> Self:
        if hasattr(self, "row"):
            self.row.require_effect(dict(self))
        return self

    def arguments(self, arena: Arena | None = None) -> Arguments:
        """Return the row's arguments except `for`. A range is sampled, or without `arena` gives its upper bound."""
        values = {}
        for parameter in _own_parameters(self.row):
            value = getattr(self, parameter.name)
            if isinstance(value, spans.Span):
                value = _fitted(parameter, max(value.draw(arena.rng) if arena else value.high, parameter.minimum or 0))
            values[parameter.name] = value
        return values

    def effects(self, arena: Arena) -> dict[str, Any]:
        """Return the fields of the rules for one injection."""
        return self.row.effects(self.arguments(arena))

    def heal(self, arena: Arena, state: FaultState) -> None:
        """Remove the rules from all nodes. Rules that cannot be removed stay in `state` for a retry."""

        def clear(node: str) -> None:
            arena.clear_rules(node, state.rules[node])
            del state.rules[node]

        on_each(state.rules, clear)


def describe_effects(effects: Mapping[str, Any]) -> str:
    return ", ".join(_DETAILS[field].format(value) for field, value in effects.items() if value and field in _DETAILS)


def derive(row: Fault, base: type[ChaosFault]) -> type[ChaosFault]:
    """Return a subclass of `base` with the row's description and parameters."""
    fields: dict[str, Any] = {}
    for parameter in _own_parameters(row):
        kind: Any = Annotated[Any, BeforeValidator(partial(_parse, parameter))]
        if parameter.name in ("victim", "to"):
            kind = Victim if parameter.is_required else Victim | None
        fields[parameter.name] = (kind, ... if parameter.is_required else parameter.default)
    derived: Any = create_model(row.name, __base__=base, __doc__=row.description, **fields)
    derived.row, derived.needs_duration = row, not row.acts_once
    return derived  # type: ignore[no-any-return]


def _own_parameters(row: Fault) -> list[Parameter]:
    return [parameter for parameter in row.parameters if parameter.name != "for"]


def _parse(parameter: Parameter, value: Any) -> Any:
    """Validate a value in a scenario, where a number that cannot be negative may be a range."""
    if parameter.minimum is None or parameter.minimum < 0 or value is None:
        return parameter.checked(coerce(value, parameter.annotation))
    span = spans.parse(value)
    high = parameter.checked(_fitted(parameter, span.high))
    return high if span.low == span.high else span


def _fitted(parameter: Parameter, value: float) -> float:
    return round(value) if parameter.type is int else value
