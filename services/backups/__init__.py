"""Backups and point-in-time recovery: their operations and jobs."""
