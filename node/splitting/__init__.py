"""Partition splits on a node: when they happen, how the leader proposes them, and how the new group starts."""
