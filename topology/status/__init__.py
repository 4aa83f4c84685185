"""Derives the state of a cluster from what its processes report."""
