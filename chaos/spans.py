"""Scenario values that are either a number (`5`) or a range that is sampled with the seed (`2..4`). Pure."""

import random
from dataclasses import dataclass
from typing import Annotated, Any

from pydantic import BeforeValidator


@dataclass(frozen=True, slots=True)
class Span:
    """A range of numbers. For a fixed number, `low` equals `high`."""

    low: float
    high: float

    def draw(self, rng: random.Random) -> float:
        """Sample the range uniformly. A fixed number does not advance `rng`."""
        return self.low if self.low == self.high else rng.uniform(self.low, self.high)

    def __str__(self) -> str:
        return f"{self.low:g}" if self.low == self.high else f"{self.low:g}..{self.high:g}"


def parse(value: Any) -> Span:
    if isinstance(value, Span):
        return value
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        raise ValueError("must be a number or a range such as 2..5")
    if isinstance(value, str):
        low_text, dots, high_text = value.partition("..")
        try:
            low, high = float(low_text), float(high_text if dots else low_text)
        except ValueError:
            raise ValueError(f"must be a number or a range such as 2..5, not {value!r}") from None
    else:
        low = high = float(value)
    if not 0 <= low <= high < 1e9:
        raise ValueError(f"must be non-negative, with the lower bound first, not {value!r}")
    return Span(low, high)


SpanField = Annotated[Span, BeforeValidator(parse)]
