"""The `trizone stream` commands."""
