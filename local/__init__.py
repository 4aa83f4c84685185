"""A cluster of processes on this machine. See OVERVIEW.md."""
