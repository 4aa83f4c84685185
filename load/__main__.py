"""`python -m load`: the same as `trizone load`, from the sources."""

from __future__ import annotations

from cli.lazy import HELP_OPTIONS
from cli.load.commands import app
from cli.main import run

if __name__ == "__main__":
    run(lambda: app(prog_name="trizone load", help_option_names=HELP_OPTIONS))
