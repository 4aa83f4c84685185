"""`python -m deploy.single ARGUMENTS`, which the image installs as `java`."""

import contextlib
import os
import sys
from pathlib import Path

from deploy.single.flags import OPTIONS_VARIABLE, parse, usage
from deploy.single.init import fork_init
from local.base.errors import EXIT_USAGE, CommandError, InterruptedByUser, explain
from local.base.invocation import DATA_VARIABLE


def say(text: str) -> None:
    with contextlib.suppress(BrokenPipeError):
        os.write(sys.stdout.fileno(), f"{text}\n".encode(errors="replace"))


def _run() -> None:
    launch = parse(sys.argv[1:], os.environ.get(OPTIONS_VARIABLE, ""))
    if launch.action == "help":
        say(usage())
    elif launch.action == "version":
        from importlib.metadata import version

        say(f"trizone {version('trizone-server')}")
    elif link := os.environ.get(DATA_VARIABLE):
        for note in launch.notes:
            say(note)
        # Imported after the fork, so that init stays small.
        from deploy.single.serving import serve

        serve(launch, Path(link).absolute(), say)
    else:
        hint = "set it to the path at which a link to the data directory should be created"
        raise CommandError(f"{DATA_VARIABLE} is not set", hint=hint, exit_code=EXIT_USAGE)


def main() -> int:
    """Run the container's command and return the exit status, which is 0 after a stop signal."""
    if os.getpid() == 1:
        fork_init()
    try:
        _run()
    except InterruptedByUser, KeyboardInterrupt:
        return 0
    except (CommandError, OSError) as raised:
        error = raised if isinstance(raised, CommandError) else explain(raised)
        sys.stderr.write(f"error: {error}\n" + (f"next: {error.hint}\n" if error.hint else ""))
        return error.exit_code
    return 0


if __name__ == "__main__":
    sys.exit(main())
