"""The streams that carry Raft messages between nodes."""
