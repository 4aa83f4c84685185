"""The `trizone trigger` commands."""
