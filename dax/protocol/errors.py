"""The exception for input that does not follow the protocol.

A request that follows the protocol but is invalid raises DynamoError instead, and its connection stays open.
"""


class ProtocolError(Exception):
    """The client's bytes are malformed or exceed a limit. The server must close the connection."""


class UnknownMethodError(ProtocolError):
    """The method id is unknown, so the server cannot tell where the next request starts."""
