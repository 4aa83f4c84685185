"""Simulation runs of several clusters that share a global table. See OVERVIEW.md."""
