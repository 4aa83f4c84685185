"""Parses source files for the tests that inspect them."""

from __future__ import annotations

import ast
import gc


def parse_source(text: str, name: str = "<unknown>") -> ast.Module:
    """Like `ast.parse`, but with the garbage collector paused.

    In early releases of Python 3.11, `ast.parse` raises SystemError if it is re-entered (CPython gh-106905). That
    happens when the collector finalizes an object, such as a failed task of an earlier test, that logs a traceback.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        return ast.parse(text, name)  # noqa: TID251
    finally:
        if was_enabled:
            gc.enable()
