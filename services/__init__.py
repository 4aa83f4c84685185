"""Features that need background work, one folder each. See OVERVIEW.md."""
