"""Histories of client requests and responses, and the checkers that evaluate them. See OVERVIEW.md."""
