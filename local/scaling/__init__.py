"""Adds and removes the nodes and routers of a running cluster, and splits its partitions."""
