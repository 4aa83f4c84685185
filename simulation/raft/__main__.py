"""The entry point of `make raft`."""

import signal
import sys

if __name__ == "__main__":
    # There is nothing to clean up, so Ctrl-C ends the process without a traceback, even during the imports.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    from runtime import logs
    from simulation.raft.command import main

    # The trace already contains the replicas' events.
    logs.configure(component="simulation", level="critical")
    sys.exit(main(sys.argv[1:]))
