"""router.admin: see OVERVIEW.md."""
