"""The HTML report of a load test. See load/OVERVIEW.md."""

from load.report.page import render, render_comparison

__all__ = ["render", "render_comparison"]
