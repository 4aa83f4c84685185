"""Imports Zstandard from the standard library on Python 3.14 and later, and from its backport otherwise."""

import sys

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

__all__ = ["zstd"]
