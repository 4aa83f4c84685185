"""Runs of a DAX cluster. See OVERVIEW.md."""
