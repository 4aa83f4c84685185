"""Samples the time and duration of each fault from the seed, before the run begins. Pure.

The same scenario and seed give the same schedule. Victims are chosen at injection time. Each injection has its own
random generator, so a late one does not affect the choices of the others.
"""

import random
from dataclasses import dataclass

from chaos.faults.base import ChaosFault
from chaos.scenario import Scenario


@dataclass(frozen=True, slots=True)
class PlannedFault:
    number: int
    fault: ChaosFault
    at_s: float
    # Seconds until the fault is healed, or None if it ends on its own.
    for_s: float | None
    rng: random.Random


def plan(scenario: Scenario, seed: int) -> list[PlannedFault]:
    """Return every injection of a run in chronological order."""
    drawn: list[tuple[float, float | None, ChaosFault, random.Random]] = []
    for number, fault in enumerate(scenario.faults):
        rng = random.Random(f"{seed}/schedule/{number}")
        at_s = fault.at.draw(rng)
        for time in range(fault.times):
            for_s = fault.for_.draw(rng) if fault.for_ is not None else None
            drawn.append((at_s, for_s, fault, random.Random(f"{seed}/victim/{number}/{time}")))
            at_s += fault.every.draw(rng) if fault.every is not None else 0.0
    drawn.sort(key=lambda entry: entry[0])
    return [PlannedFault(number, fault, at_s, for_s, rng) for number, (at_s, for_s, fault, rng) in enumerate(drawn)]
