"""Fault injection for a node's links, disk, clocks and process. See OVERVIEW.md."""
