"""The messages that are not data operations: hello, authorizeConnection, endpoints and the three define methods.

The functions that take a frame raise ProtocolError for arguments of the wrong type. The hello and authorizeConnection
have no reply: any byte sent for them would shift all later replies.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

import cbor2

from dax.protocol.cbor import SUCCESS, decode_scanned, expect, name_of, optional
from dax.protocol.errors import ProtocolError
from dax.protocol.keys import KeyAttributes
from dax.protocol.limits import ATTRIBUTE_LIST_BYTES_MAX
from dax.protocol.reader import Frame
from dynamo.errors import validation

_LEADER: Final = 1
_REPLICA: Final = 2
_LIST_ID_BITS_MAX: Final = 64


@dataclass(frozen=True, slots=True)
class Authorization:
    access_key_id: str
    signature: str = field(repr=False)
    string_to_sign: bytes
    session_token: str | None = field(repr=False)
    user_agent: str


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One cache node as clients discover it. They connect to `address`, a packed IP address, and not to `host`."""

    node_id: int
    host: str
    address: bytes
    port: int
    is_leader: bool
    zone: str
    # Changes with the leader. It must be below 2**53 for JavaScript.
    leader_session: int


def user_agent_of(hello: Frame) -> str:
    """The user agent in a hello, or an empty string."""
    _layering, _session, header, _mode = decode_scanned(hello.payload)
    fields = optional(header, dict, "the header of the hello") or {}
    return optional(fields.get("UserAgent"), str, "the user agent") or ""


def authorization_of(frame: Frame) -> Authorization:
    access_key_id, signature, string_to_sign, session_token, user_agent = decode_scanned(frame.payload)
    return Authorization(
        expect(access_key_id, str, "the access key id"),
        expect(signature, str, "the signature"),
        expect(string_to_sign, bytes, "the string to sign"),
        optional(session_token, str, "the session token") or None,
        optional(user_agent, str, "the user agent") or "",
    )


def table_name_of(frame: Frame) -> str:
    """The argument of defineKeySchema."""
    return name_of(decode_scanned(frame.payload)[0], "the table name")


def attribute_names_of(frame: Frame) -> tuple[str, ...]:
    """Parse the names of defineAttributeListId, in order. Raises ValidationException if no item could have them."""
    if len(frame.payload) > ATTRIBUTE_LIST_BYTES_MAX:
        raise validation("Item size has exceeded the maximum allowed size")
    sent = expect(decode_scanned(frame.payload)[0], list, "an attribute list")
    names = tuple([expect(name, str, "an attribute name") for name in sent])
    if len(set(names)) != len(names):
        raise validation("The attribute list contains a name more than once")
    return names


def attribute_list_id_of(frame: Frame) -> int:
    """The argument of defineAttributeList."""
    list_id = expect(decode_scanned(frame.payload)[0], int, "the id of an attribute list")
    if list_id.bit_length() > _LIST_ID_BITS_MAX:
        raise ProtocolError(f"the id of an attribute list has more than {_LIST_ID_BITS_MAX} bits")
    return list_id


def endpoints_reply(endpoints: Sequence[Endpoint]) -> bytes:
    """Encode the reply to the `endpoints` method. Clients fail on a missing, null or additional field."""
    rows = [
        (e.node_id, e.host, e.address, e.port, _LEADER if e.is_leader else _REPLICA, e.zone, e.leader_session)
        for e in endpoints
    ]
    return SUCCESS + cbor2.dumps([dict(enumerate(row)) for row in rows])


def key_schema_reply(schema: KeyAttributes) -> bytes:
    return SUCCESS + cbor2.dumps(dict(schema))


def attribute_list_id_reply(list_id: int) -> bytes:
    return SUCCESS + cbor2.dumps(list_id)


def attribute_list_reply(names: Sequence[str]) -> bytes:
    return SUCCESS + cbor2.dumps(list(names))
