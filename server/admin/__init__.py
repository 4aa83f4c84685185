"""server.admin: see OVERVIEW.md."""
