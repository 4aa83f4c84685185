"""Combines the messages of all groups on a node into one message per peer (docs/decisions/0021)."""
