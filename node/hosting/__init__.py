"""Holds and drives the replicas of a node: its catalog, its routers, its turns and its syncs."""
