"""The metrics and reports that a node produces on request."""
