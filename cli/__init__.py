"""The `trizone` command and all of its subcommands. See OVERVIEW.md."""

# Import this first, so that Ctrl-C during the slow imports that follow exits quietly.
from cli import interrupts as interrupts
