"""load: see OVERVIEW.md."""
