"""Wiring of the router and worker processes. See OVERVIEW.md."""
