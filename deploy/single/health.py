"""The container's health check: the start has finished, and every router accepts writes.

The image runs this file every few seconds with `python3 -I -S`, so it imports only the standard library.
"""

import os
import socket
import sys

TIMEOUT_S = 4.0


def ready_file(link: str) -> str:
    """Return the path of the file that lists the routers once they serve. `link` is a symlink to the data directory."""
    return f"{link}.ready"


def problem(link: str) -> str:
    """Return the reason why the cluster is unhealthy, or "" if it is healthy."""
    try:
        with open(ready_file(link), encoding="utf-8") as file:
            routers = [line.split() for line in file]
    except FileNotFoundError:
        return "the cluster is starting"
    for scheme, host, port in routers:
        try:
            response = _get_writes(host, int(port), tls=scheme == "https")
        except OSError as error:
            return f"port {port}: {error}"
        if not response.startswith("HTTP/1.1 200 "):
            return f"port {port}: " + response.rpartition("\r\n")[2]
    return ""


def _get_writes(host: str, port: int, *, tls: bool) -> str:
    connection = socket.create_connection((host, port), TIMEOUT_S)
    if tls:
        import ssl

        # The request has no secret, and does not leave the container.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = context.wrap_socket(connection)
    with connection:
        connection.sendall(b"GET /writes HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        return connection.recv(4096).decode(errors="replace")


if __name__ == "__main__":
    sys.exit(problem(os.environ["TRIZONE_DATA"]) or 0)
