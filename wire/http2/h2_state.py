"""h2's state of a connection, adapted to our use. Apart from wire.http2.connection, which is compiled."""

from __future__ import annotations

from h2.connection import H2Connection


class H2State(H2Connection):
    """Remembers few calls that have ended: with h2's own number the reports of a node would pile up for nine hours."""

    MAX_CLOSED_STREAMS = 1024

    @property
    def open_inbound_streams(self) -> int:
        """Always below the limit, at which h2 would end the connection. The caller refuses only the extra stream."""
        return min(super().open_inbound_streams, self.local_settings.max_concurrent_streams - 1)

    def take_content_length(self, stream_id: int) -> int:
        """A stream's content-length, or -1. The caller checks it from now on, because h2 does not see the body."""
        stream = self.streams[stream_id]
        length, stream._expected_content_length = stream._expected_content_length, None
        return -1 if length is None else length
