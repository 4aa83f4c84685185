"""The `trizone load` commands."""
