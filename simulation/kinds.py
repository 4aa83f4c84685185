"""The kinds of run, and which kind a seed gets in a batch that mixes them. Pure.

Used by simulation.__main__ and simulation.worker. Ordinary runs have no backups and a single region, so only a mixed
batch covers everything.
"""

from __future__ import annotations

ORDINARY = ""
MIXED = "mixed"
# The other kinds by name, which is also that of their command-line option.
SPECIAL = {
    "transactions": "simulate only transactions, in shorter runs",
    "streams": "simulate only streams",
    "backups": "simulate only backups",
    "regions": "simulate three clusters with a global table",
    "everything": "simulate two clusters with one table that uses every feature at once",
    "dax": "simulate a cluster of DAX cache nodes",
}
# Every second seed is ordinary. Any twelve consecutive seeds cover all kinds.
ROTATION = tuple(kind for special in SPECIAL for kind in (ORDINARY, special))


def kind_of(seed: int, only: str) -> str:
    """The kind of run for `seed` when the user asked for `only`, which may be MIXED."""
    return ROTATION[seed % len(ROTATION)] if only == MIXED else only
