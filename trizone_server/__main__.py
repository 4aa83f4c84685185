"""The `trizone` command: the entry point of the distribution, and `python -m trizone_server`."""

from __future__ import annotations

from trizone_server import path


def main() -> None:
    path.prepare()
    # Only now: before, another project's `cli` may be found.
    from cli.main import main as run_command

    run_command()


if __name__ == "__main__":
    main()
