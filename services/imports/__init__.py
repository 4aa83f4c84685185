"""Loads items from files in a bucket: ImportTable into a new table, and bulk puts into an existing one."""
