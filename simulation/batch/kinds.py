"""The kinds of run, and the kind that each seed gets in a mixed batch.

Ordinary runs have a single region and rarely have backups, so only a mixed batch covers everything.
"""

ORDINARY = ""
MIXED = "mixed"
# Core runs cost a tenth of the others, so they get a share of the time instead of a place in the rotation.
CORE = "core"
ALL = "all"
# Not seeds, but the numbered runs of simulation.matrix.
MATRIX = "matrix"
PAIRS = "pairs"
# The share of the time that each part of an `--all` batch gets. Some rare situations occur only in mixed runs.
SHARES_OF_ALL = {CORE: 0.7, MIXED: 0.3}
SHARES_OF_SOAK = {CORE: 0.5, MIXED: 0.5}
# Help texts of the other kinds, keyed by the name of their command-line option.
SPECIAL = {
    "transactions": "simulate only transactions, in shorter runs",
    "streams": "simulate only streams",
    "backups": "simulate only backups",
    "regions": "simulate three clusters with a global table",
    "everything": "simulate two clusters with one table that uses every feature at once",
    "dax": "simulate a cluster of DAX cache nodes",
    "throttling": "simulate only tables with throttling on",
}
# About every second seed is ordinary, and any 13 consecutive seeds cover all kinds. Encryption depends on the seed
# modulo 7, so with a rotation of 14 each kind would use it either always or never.
*_ALTERNATING, _LAST = SPECIAL
ROTATION = (*(kind for special in _ALTERNATING for kind in (ORDINARY, special)), _LAST)


def kind_of(seed: int, only: str) -> str:
    """Return the kind of run for `seed`, given the requested kind `only`, which may be MIXED."""
    return ROTATION[seed % len(ROTATION)] if only == MIXED else only
