"""Plays Raft text scenarios on real replicas (`make raft`). tests/replication/scenarios/README.md has the format."""
