"""Simulation runs in which one table has every feature enabled. See OVERVIEW.md."""
