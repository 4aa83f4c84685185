"""Empties a running cluster and loads a seed, for `trizone reset` and the pytest fixture."""
