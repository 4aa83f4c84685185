"""`python -m chaos` runs `trizone chaos` from a source checkout."""

from __future__ import annotations

from cli.chaos.commands import app
from cli.lazy import HELP_OPTIONS
from cli.main import run

if __name__ == "__main__":
    run(lambda: app(prog_name="trizone chaos", help_option_names=HELP_OPTIONS))
