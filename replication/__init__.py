"""Raft over opaque bytes. See OVERVIEW.md."""
