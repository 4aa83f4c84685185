"""Partition splits on a node: when they happen, what the leader does, and how the new group starts."""
