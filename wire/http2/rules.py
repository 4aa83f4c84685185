"""h2's state of a connection, with our limit. Apart from wire.http2.connection, which is compiled."""

from __future__ import annotations

from h2.connection import H2Connection


class Rules(H2Connection):
    """Remembers few calls that have ended: with h2's own number the reports of a node would pile up for nine hours."""

    MAX_CLOSED_STREAMS = 1024
