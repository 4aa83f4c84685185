from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DaxAdminRequest(_message.Message):
    __slots__ = ("cluster_id",)
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    def __init__(self, cluster_id: _Optional[str] = ...) -> None: ...

class DaxCacheStatus(_message.Message):
    __slots__ = ("hits", "misses", "entries", "bytes", "bytes_max", "evictions", "ttl_ms")
    HITS_FIELD_NUMBER: _ClassVar[int]
    MISSES_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    EVICTIONS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    hits: int
    misses: int
    entries: int
    bytes: int
    bytes_max: int
    evictions: int
    ttl_ms: int
    def __init__(self, hits: _Optional[int] = ..., misses: _Optional[int] = ..., entries: _Optional[int] = ..., bytes: _Optional[int] = ..., bytes_max: _Optional[int] = ..., evictions: _Optional[int] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class DaxStatus(_message.Message):
    __slots__ = ("cluster_id", "node_id", "leader_id", "epoch", "is_caching", "live_nodes", "items", "queries", "connections", "attribute_lists", "level")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    IS_CACHING_FIELD_NUMBER: _ClassVar[int]
    LIVE_NODES_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    QUERIES_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_LISTS_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    node_id: str
    leader_id: str
    epoch: int
    is_caching: bool
    live_nodes: _containers.RepeatedScalarFieldContainer[str]
    items: DaxCacheStatus
    queries: DaxCacheStatus
    connections: int
    attribute_lists: int
    level: int
    def __init__(self, cluster_id: _Optional[str] = ..., node_id: _Optional[str] = ..., leader_id: _Optional[str] = ..., epoch: _Optional[int] = ..., is_caching: _Optional[bool] = ..., live_nodes: _Optional[_Iterable[str]] = ..., items: _Optional[_Union[DaxCacheStatus, _Mapping]] = ..., queries: _Optional[_Union[DaxCacheStatus, _Mapping]] = ..., connections: _Optional[int] = ..., attribute_lists: _Optional[int] = ..., level: _Optional[int] = ...) -> None: ...

class DaxFrame(_message.Message):
    __slots__ = ("messages",)
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    messages: _containers.RepeatedCompositeFieldContainer[DaxMessage]
    def __init__(self, messages: _Optional[_Iterable[_Union[DaxMessage, _Mapping]]] = ...) -> None: ...

class DaxMessage(_message.Message):
    __slots__ = ("hello", "ping", "acknowledged", "request", "goodbye", "welcome", "grant", "invalidation", "update", "reply")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    PING_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    GOODBYE_FIELD_NUMBER: _ClassVar[int]
    WELCOME_FIELD_NUMBER: _ClassVar[int]
    GRANT_FIELD_NUMBER: _ClassVar[int]
    INVALIDATION_FIELD_NUMBER: _ClassVar[int]
    UPDATE_FIELD_NUMBER: _ClassVar[int]
    REPLY_FIELD_NUMBER: _ClassVar[int]
    hello: DaxHello
    ping: DaxPing
    acknowledged: int
    request: DaxRequest
    goodbye: bool
    welcome: DaxWelcome
    grant: DaxGrant
    invalidation: DaxInvalidation
    update: DaxUpdate
    reply: DaxReply
    def __init__(self, hello: _Optional[_Union[DaxHello, _Mapping]] = ..., ping: _Optional[_Union[DaxPing, _Mapping]] = ..., acknowledged: _Optional[int] = ..., request: _Optional[_Union[DaxRequest, _Mapping]] = ..., goodbye: _Optional[bool] = ..., welcome: _Optional[_Union[DaxWelcome, _Mapping]] = ..., grant: _Optional[_Union[DaxGrant, _Mapping]] = ..., invalidation: _Optional[_Union[DaxInvalidation, _Mapping]] = ..., update: _Optional[_Union[DaxUpdate, _Mapping]] = ..., reply: _Optional[_Union[DaxReply, _Mapping]] = ...) -> None: ...

class DaxHello(_message.Message):
    __slots__ = ("cluster_id", "node_id", "epoch", "member")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    node_id: str
    epoch: int
    member: str
    def __init__(self, cluster_id: _Optional[str] = ..., node_id: _Optional[str] = ..., epoch: _Optional[int] = ..., member: _Optional[str] = ...) -> None: ...

class DaxWelcome(_message.Message):
    __slots__ = ("member", "invalidation", "doubt_all_s")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    INVALIDATION_FIELD_NUMBER: _ClassVar[int]
    DOUBT_ALL_S_FIELD_NUMBER: _ClassVar[int]
    member: str
    invalidation: DaxInvalidation
    doubt_all_s: float
    def __init__(self, member: _Optional[str] = ..., invalidation: _Optional[_Union[DaxInvalidation, _Mapping]] = ..., doubt_all_s: _Optional[float] = ...) -> None: ...

class DaxPing(_message.Message):
    __slots__ = ("sent_s", "granted_s", "is_draining")
    SENT_S_FIELD_NUMBER: _ClassVar[int]
    GRANTED_S_FIELD_NUMBER: _ClassVar[int]
    IS_DRAINING_FIELD_NUMBER: _ClassVar[int]
    sent_s: float
    granted_s: float
    is_draining: bool
    def __init__(self, sent_s: _Optional[float] = ..., granted_s: _Optional[float] = ..., is_draining: _Optional[bool] = ...) -> None: ...

class DaxGrant(_message.Message):
    __slots__ = ("sent_s", "granted_s", "lease_s", "live_nodes")
    SENT_S_FIELD_NUMBER: _ClassVar[int]
    GRANTED_S_FIELD_NUMBER: _ClassVar[int]
    LEASE_S_FIELD_NUMBER: _ClassVar[int]
    LIVE_NODES_FIELD_NUMBER: _ClassVar[int]
    sent_s: float
    granted_s: float
    lease_s: float
    live_nodes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, sent_s: _Optional[float] = ..., granted_s: _Optional[float] = ..., lease_s: _Optional[float] = ..., live_nodes: _Optional[_Iterable[str]] = ...) -> None: ...

class DaxInvalidation(_message.Message):
    __slots__ = ("sequence", "keys", "is_flush")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    IS_FLUSH_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    is_flush: bool
    def __init__(self, sequence: _Optional[int] = ..., keys: _Optional[_Iterable[bytes]] = ..., is_flush: _Optional[bool] = ...) -> None: ...

class DaxEntry(_message.Message):
    __slots__ = ("key", "value", "age_s", "is_being_written")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    AGE_S_FIELD_NUMBER: _ClassVar[int]
    IS_BEING_WRITTEN_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    age_s: float
    is_being_written: bool
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., age_s: _Optional[float] = ..., is_being_written: _Optional[bool] = ...) -> None: ...

class DaxUpdate(_message.Message):
    __slots__ = ("entries", "settled")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[DaxEntry]
    settled: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, entries: _Optional[_Iterable[_Union[DaxEntry, _Mapping]]] = ..., settled: _Optional[_Iterable[bytes]] = ...) -> None: ...

class DaxRequest(_message.Message):
    __slots__ = ("id", "kind", "keys", "ticket", "entries", "unknown")
    class Kind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        KIND_UNSPECIFIED: _ClassVar[DaxRequest.Kind]
        BEGIN_READ: _ClassVar[DaxRequest.Kind]
        BEGIN_WRITE: _ClassVar[DaxRequest.Kind]
        END: _ClassVar[DaxRequest.Kind]
        FLUSH: _ClassVar[DaxRequest.Kind]
    KIND_UNSPECIFIED: DaxRequest.Kind
    BEGIN_READ: DaxRequest.Kind
    BEGIN_WRITE: DaxRequest.Kind
    END: DaxRequest.Kind
    FLUSH: DaxRequest.Kind
    ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    id: int
    kind: DaxRequest.Kind
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    ticket: int
    entries: _containers.RepeatedCompositeFieldContainer[DaxEntry]
    unknown: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, id: _Optional[int] = ..., kind: _Optional[_Union[DaxRequest.Kind, str]] = ..., keys: _Optional[_Iterable[bytes]] = ..., ticket: _Optional[int] = ..., entries: _Optional[_Iterable[_Union[DaxEntry, _Mapping]]] = ..., unknown: _Optional[_Iterable[bytes]] = ...) -> None: ...

class DaxReply(_message.Message):
    __slots__ = ("id", "is_confirmed", "entries", "uncached")
    ID_FIELD_NUMBER: _ClassVar[int]
    IS_CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    UNCACHED_FIELD_NUMBER: _ClassVar[int]
    id: int
    is_confirmed: bool
    entries: _containers.RepeatedCompositeFieldContainer[DaxEntry]
    uncached: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, id: _Optional[int] = ..., is_confirmed: _Optional[bool] = ..., entries: _Optional[_Iterable[_Union[DaxEntry, _Mapping]]] = ..., uncached: _Optional[_Iterable[bytes]] = ...) -> None: ...
