"""tools: see OVERVIEW.md."""

from cli import interrupts as interrupts
