"""`make engine`: runs a private Docker engine in the foreground, for use with `make up-compose`. Requires root.

Ctrl-C or SIGTERM stops the engine and its containers, undoes its changes to the machine, and exits with status 0. The
status is 3 if this machine cannot run an engine.
"""

import os
import signal
import sys

from deploy.docker import EngineError, reason_without_engine
from deploy.image import cache_folder
from scripts.compose.prove import EXIT_CANNOT, EXIT_FAILED, CannotRun, engine, say

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)


def main() -> int:
    """Run the engine until a stop signal arrives, and return the exit status."""
    if not reason_without_engine():
        say("a Docker engine is already running; nothing to do")
        return 0
    try:
        with engine(cache_folder()):
            # Block the signals, so that `sigwait` receives them and none interrupts the cleanup.
            signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
            say(f"the engine is ready. In another terminal, run: export DOCKER_HOST={os.environ['DOCKER_HOST']}")
            say("Ctrl-C stops the engine and its containers; their data is deleted at the next start")
            signal.sigwait(STOP_SIGNALS)
    except CannotRun as reason:
        say(f"cannot start a Docker engine: {reason}")
        return EXIT_CANNOT
    except EngineError as error:
        say(f"failed: {error}")
        return EXIT_FAILED
    return 0


if __name__ == "__main__":
    # Turn SIGTERM during startup into an exception, so that the engine is stopped.
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit(EXIT_FAILED))
    sys.exit(main())
