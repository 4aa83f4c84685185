"""The `trizone backup` commands."""
