"""Delivers operations to the nodes of their partitions and returns the results. See OVERVIEW.md."""
