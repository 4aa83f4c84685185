"""Holds the replicas of a node and drives them: catalog, routers, turns and syncs."""
