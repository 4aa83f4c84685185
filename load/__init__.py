"""Keeps `python -m load` working. The load generator is in testbed/load."""
