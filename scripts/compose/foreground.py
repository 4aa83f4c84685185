"""`make engine`: a docker engine of our own in the foreground, for `make up-compose` where none runs.

Run by people, as root. Invariant: it ends with Ctrl-C or SIGTERM, and with it its containers and what it changed on the
machine.
Exit status: 0 after it was asked to end, 3 when this machine cannot run one.
"""

from __future__ import annotations

import os
import signal
import sys

from deploy.docker import EngineError, reason_without_engine
from deploy.image import cache_folder
from scripts.compose.prove import EXIT_CANNOT, EXIT_FAILED, CannotRun, engine, say

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)


def main() -> int:
    """Until somebody ends it; the exit status."""
    if not reason_without_engine():
        say("a Docker engine is already running; nothing to do")
        return 0
    try:
        with engine(cache_folder()):
            # Blocked from here on: a signal is waited for, and none interrupts the tidying up.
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
    # Asked to end while it starts, it ends what it has begun.
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit(EXIT_FAILED))
    sys.exit(main())
