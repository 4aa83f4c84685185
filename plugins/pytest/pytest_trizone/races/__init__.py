"""Runs calls into the application request by request, and compares the results. See OVERVIEW.md."""
