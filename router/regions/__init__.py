"""The transport between regions. See OVERVIEW.md."""
