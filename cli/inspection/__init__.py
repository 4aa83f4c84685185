"""inspection: see OVERVIEW.md."""
