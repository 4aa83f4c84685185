"""Adapts h2's connection state machine. This is separate from wire.http2.connection, which is compiled."""

from h2.connection import H2Connection


class H2State(H2Connection):
    """An H2Connection that remembers fewer closed streams.

    Each node report uses a stream, and by default h2 would remember the streams of nine hours of reports.
    """

    MAX_CLOSED_STREAMS = 1024

    @property
    def open_inbound_streams(self) -> int:
        """The number of open streams, capped so that h2 never closes the connection for exceeding the stream limit.

        The connection resets the excess streams itself.
        """
        return min(super().open_inbound_streams, self.local_settings.max_concurrent_streams - 1)

    def take_content_length(self, stream_id: int) -> int:
        """Return a stream's content-length, or -1, and disable h2's check of it, because h2 does not see the body."""
        stream = self.streams[stream_id]
        length, stream._expected_content_length = stream._expected_content_length, None
        return -1 if length is None else length
