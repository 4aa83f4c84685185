"""Serves the control API for a running cluster: `python -P -m trizone_server.run local.control DATA SOCKET`.

SOCKET is the file descriptor of the listening socket. Until a client connects, the process imports almost nothing.
"""

import selectors
import socket
import sys
from pathlib import Path


def main() -> None:
    listener = socket.socket(fileno=int(sys.argv[2]))
    # The nodes that this process restarts must not keep the port open.
    listener.set_inheritable(False)
    with selectors.DefaultSelector() as selector:
        selector.register(listener, selectors.EVENT_READ)
        selector.select()
    from local.control.serving import serve_for_running_cluster

    serve_for_running_cluster(Path(sys.argv[1]), listener)


if __name__ == "__main__":
    main()
