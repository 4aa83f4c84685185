"""Errors, command hints, signals, operating system processes and text tables for the rest of this package."""
