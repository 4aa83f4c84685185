"""Deterministic simulation of a cluster in virtual time. See OVERVIEW.md."""
