"""The `trizone chaos` commands."""
