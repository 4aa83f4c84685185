"""AWS's Python DAX client, connected to dax.protocol in memory instead of through a socket."""

import copy
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from amazondax.DaxClient import DaxClient
from amazondax.Tube import Tube

from dax.protocol import session
from dax.protocol.error_replies import Cancellation, error_reply
from dax.protocol.keys import KeyAttributes
from dax.protocol.methods import DATA_METHODS, WRITES, Method
from dax.protocol.reader import MAGIC, Frame, RequestReader
from dax.protocol.replies import Reply
from dax.protocol.requests import decode_call, json_request
from dynamo.errors import DynamoError
from runtime.json_type import Json

HELLO = MAGIC + b"\x00\xf6\xf6\x00"
SCHEMAS: dict[str, KeyAttributes] = {"simple": (("pk", "S"),), "sorted": (("pk", "S"), ("sk", "N"))}


class _UnsignedTube(Tube):
    def reauth(self) -> None:
        pass


class Wire:
    """Acts as the client's connection pool, its socket and the server. Records the last request and all bytes."""

    family = socket.AF_INET

    def __init__(self, schemas: dict[str, KeyAttributes] = SCHEMAS) -> None:
        self.request: Json = {}
        self.sent = b""
        self.lists: dict[int, tuple[str, ...]] = {}
        self._schemas = schemas
        self._outcome: Json | DynamoError = {}
        self._reader = RequestReader()
        self._replies = b""
        self._user_agent = ""
        self._tube = _UnsignedTube(self, None, None, "us-east-1")
        self._client = DaxClient(self)

    def call(self, operation: str, request: Json, outcome: Json | DynamoError | None = None) -> Json:
        """What the client returns when the engine responds to its request with `outcome`."""
        self._outcome = outcome or {}
        result = getattr(self._client, operation)(**copy.deepcopy(request))
        assert not self._replies, "the client did not read the whole reply"
        assert not self._tube.dec.buffer, "the client did not decode the whole reply"
        return result

    @contextmanager
    def get(self) -> Iterator[Tube]:
        yield self._tube

    def sendall(self, data: bytes) -> None:
        self.sent += data
        self._reader.feed(data)
        while frame := self._reader.next_frame():
            self._replies += self._data_reply(frame) if frame.method in DATA_METHODS else self._session_reply(frame)

    def recv(self, count: int) -> bytes:
        data, self._replies = self._replies[:count], self._replies[count:]
        return data

    def _session_reply(self, frame: Frame) -> bytes:
        if frame.method is Method.DEFINE_KEY_SCHEMA:
            return session.key_schema_reply(self._schemas[session.table_name_of(frame)])
        if frame.method is Method.DEFINE_ATTRIBUTE_LIST:
            return session.attribute_list_reply(self.lists[session.attribute_list_id_of(frame)])
        if frame.method is Method.DEFINE_ATTRIBUTE_LIST_ID:
            return session.attribute_list_id_reply(self._new_id(session.attribute_names_of(frame)))
        self._user_agent = session.user_agent_of(frame)
        return b""

    def _data_reply(self, frame: Frame) -> bytes:
        call, outcome = decode_call(frame, self._user_agent), self._outcome
        schemas = {name: self._schemas[name] for name in call.table_names}
        self.request = json_request(call, schemas, {list_id: self.lists[list_id] for list_id in call.list_ids})
        if not isinstance(outcome, DynamoError):
            return self._encoded(Reply(call, outcome, schemas))
        reasons = self._encoded(Cancellation(call, outcome, schemas))
        is_write = frame.method in WRITES
        return error_reply(outcome, request_id="R1", user_agent=self._user_agent, is_write=is_write, reasons=reasons)

    def _encoded(self, reply: Any) -> bytes:
        return reply.encode({names: self._new_id(names) for names in sorted(reply.attribute_lists)})

    def _new_id(self, names: tuple[str, ...]) -> int:
        list_id = len(self.lists) + 2
        self.lists[list_id] = names
        return list_id


def frames_of(data: bytes) -> list[Frame]:
    """The requests in bytes that follow a hello."""
    reader = RequestReader()
    reader.feed(HELLO + data)
    return list(iter(reader.next_frame, None))[1:]
