"""Simulation runs of a DAX cluster. See OVERVIEW.md."""
