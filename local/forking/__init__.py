"""Starts server processes by forking one that has already imported their code."""
