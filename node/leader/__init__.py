"""The work that a node does for a partition while it is the leader."""
