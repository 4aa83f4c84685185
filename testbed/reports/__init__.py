"""reports: see OVERVIEW.md."""
