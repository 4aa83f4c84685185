"""The messages between processes, and the calls that carry them. See OVERVIEW.md."""
