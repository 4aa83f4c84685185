"""Clusters that are deleted when they end: `trizone run`, `trizone up --temporary` and the pytest fixture."""
