"""The `trizone` command: the entry point of the distribution, and `python -m trizone_server`."""

from __future__ import annotations

import atexit
import gc

from trizone_server import path


def main() -> None:
    # Python's final garbage collections would scan every imported object, which takes a fifth of a short command.
    atexit.register(gc.freeze)
    # Imports leave little garbage. cli.lazy enables the collector again once it has imported the command.
    gc.disable()
    path.prepare()
    # Only now: before, another project's `cli` may be found.
    from cli.main import main as run_command

    run_command()


if __name__ == "__main__":
    main()
