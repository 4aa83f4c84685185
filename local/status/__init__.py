"""Collects the status of a running cluster, and presents it as JSON or text."""
