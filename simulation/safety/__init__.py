"""Safety invariants that are checked directly, after each turn of a node."""
