"""Fault injection tests on a real cluster. See OVERVIEW.md."""
