"""The HTML report of a load test. See testbed/load/OVERVIEW.md."""

from testbed.load.report.page import render, render_comparison

__all__ = ["render", "render_comparison"]
