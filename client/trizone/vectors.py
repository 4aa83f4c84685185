"""Vectors, the definitions of vector indexes, and the results of a search. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import KW_ONLY, dataclass
from decimal import Decimal
from typing import Any, Literal, NamedTuple, SupportsFloat

from trizone.values import Item


def vector(elements: Iterable[SupportsFloat]) -> list[Decimal]:
    """Convert a list of floats or a NumPy array to an attribute value: `{"embedding": trizone.vector(floats)}`."""
    return [Decimal(repr(float(element))) for element in elements]


class Match(NamedTuple):
    """One result of a search. A lower score is better, except with DOT_PRODUCT."""

    item: Item
    score: float


@dataclass(frozen=True, slots=True)
class VectorIndex:
    """A vector index for `create_table`. It projects all attributes.

    Every search must give a value for `partition_key`, if there is one, and may give values for `filters`.
    """

    name: str
    attribute: str
    dimensions: int
    _: KW_ONLY
    distance: Literal["COSINE", "EUCLIDEAN", "DOT_PRODUCT"] = "COSINE"
    partition_key: str | None = None
    filters: Sequence[str] = ()

    def definition(self) -> dict[str, Any]:
        """Return the index as CreateTable and UpdateTable take it."""
        if isinstance(self.filters, str):
            raise TypeError(f"filters must be a list of attribute names, such as [{self.filters!r}]")
        roles = [] if self.partition_key is None else [(self.partition_key, "HASH")]
        roles += [(name, "INLINE_FILTER") for name in self.filters]
        schema = [{"AttributeName": name, "SearchSchemaElementType": role} for name, role in roles]
        return {
            "IndexName": self.name,
            "VectorAttribute": {"AttributeName": self.attribute},
            "Dimensions": self.dimensions,
            "DistanceFunction": self.distance,
            "Projection": {"ProjectionType": "ALL"},
            **({"SearchSchema": schema} if schema else {}),
        }
