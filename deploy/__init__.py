"""Runs Trizone in containers. See OVERVIEW.md."""
