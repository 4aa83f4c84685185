"""The metrics and reports that are read from a node on request."""
