"""A seed that has been read and validated. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Seed:
    """Tables with their items. It can be loaded any number of times."""

    tables: tuple[dict[str, Any], ...] = ()
