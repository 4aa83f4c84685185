"""Clients of a cluster under test, and the log of their requests."""
