"""The `trizone` command: the entry point of the distribution, and `python -m trizone_server`."""

import atexit
import gc
import os
import sys

from trizone_server import path


def main() -> None:
    if sys.platform == "win32":
        sys.exit("error: the Trizone server does not run on Windows, so run its container or install it in WSL 2.")
    # Python's final garbage collections would scan every imported object, which takes a fifth of a short command.
    atexit.register(gc.freeze)
    # Imports leave little garbage. cli.lazy enables the collector again once it has imported the command.
    gc.disable()
    _open_standard_streams()
    path.prepare()
    # Imported after `path.prepare`, because another project's `cli` could be found before that.
    from cli.main import main as run_command

    run_command()


def _open_standard_streams() -> None:
    """Replace closed standard streams with /dev/null.

    Otherwise a pipe or socket would get the stream's descriptor number, and a forked child would overwrite it.
    """
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            # A new file gets the lowest free number, which is this stream's.
            stream = open(os.devnull, mode, encoding="utf-8", errors="backslashreplace")  # noqa: SIM115
            os.set_inheritable(stream.fileno(), True)
            setattr(sys, name, stream)


if __name__ == "__main__":
    main()
