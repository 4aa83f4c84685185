"""Disposable clusters and low-level clients for tests, chaos runs and load tests. See testbed/OVERVIEW.md."""
