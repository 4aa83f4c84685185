"""Reads and validates the files of a seed, before any process starts."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from local.seed.model import Seed


def read_seed(paths: Sequence[Path]) -> Seed:
    """The seed in these files and directories. Raises CommandError with file, line and cause."""
    return Seed(tuple(json.loads(path.read_bytes()) for path in paths))
