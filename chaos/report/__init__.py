"""The HTML report of a chaos run."""

from chaos.report.page import render

__all__ = ["render"]
