"""Shared code for the HTML reports of chaos runs and load tests. See OVERVIEW.md."""
