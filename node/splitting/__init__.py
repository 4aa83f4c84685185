"""Decides when partitions split, starts the planned splits, and reports finished splits to the catalog."""
