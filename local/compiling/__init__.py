"""Compiles the hot modules to C extensions, on request or in the background (docs/decisions/0031)."""
