"""Cluster membership: how nodes join, leave and are declared lost."""
