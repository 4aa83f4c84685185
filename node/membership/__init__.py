"""Nodes that join, leave and fail: who belongs to the cluster, and how a node becomes a member."""
