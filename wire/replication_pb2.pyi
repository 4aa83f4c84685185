from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Entry(_message.Message):
    __slots__ = ("index", "term", "payload")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    index: int
    term: int
    payload: bytes
    def __init__(self, index: _Optional[int] = ..., term: _Optional[int] = ..., payload: _Optional[bytes] = ...) -> None: ...

class RaftMessage(_message.Message):
    __slots__ = ("group", "kind", "term", "index", "log_term", "commit_index", "sequence", "flag", "sent_at", "payloads", "entry_terms", "chunk", "checksum", "membership", "log_checksum", "committed", "missing_since_ms")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LOG_TERM_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    FLAG_FIELD_NUMBER: _ClassVar[int]
    SENT_AT_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    ENTRY_TERMS_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    MEMBERSHIP_FIELD_NUMBER: _ClassVar[int]
    LOG_CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    MISSING_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    group: int
    kind: int
    term: int
    index: int
    log_term: int
    commit_index: int
    sequence: int
    flag: bool
    sent_at: float
    payloads: _containers.RepeatedScalarFieldContainer[bytes]
    entry_terms: _containers.RepeatedScalarFieldContainer[int]
    chunk: bytes
    checksum: int
    membership: Membership
    log_checksum: int
    committed: CommittedEntry
    missing_since_ms: int
    def __init__(self, group: _Optional[int] = ..., kind: _Optional[int] = ..., term: _Optional[int] = ..., index: _Optional[int] = ..., log_term: _Optional[int] = ..., commit_index: _Optional[int] = ..., sequence: _Optional[int] = ..., flag: _Optional[bool] = ..., sent_at: _Optional[float] = ..., payloads: _Optional[_Iterable[bytes]] = ..., entry_terms: _Optional[_Iterable[int]] = ..., chunk: _Optional[bytes] = ..., checksum: _Optional[int] = ..., membership: _Optional[_Union[Membership, _Mapping]] = ..., log_checksum: _Optional[int] = ..., committed: _Optional[_Union[CommittedEntry, _Mapping]] = ..., missing_since_ms: _Optional[int] = ...) -> None: ...

class CommittedEntry(_message.Message):
    __slots__ = ("index", "term", "checksum", "write_time", "next_write_time")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    WRITE_TIME_FIELD_NUMBER: _ClassVar[int]
    NEXT_WRITE_TIME_FIELD_NUMBER: _ClassVar[int]
    index: int
    term: int
    checksum: int
    write_time: int
    next_write_time: int
    def __init__(self, index: _Optional[int] = ..., term: _Optional[int] = ..., checksum: _Optional[int] = ..., write_time: _Optional[int] = ..., next_write_time: _Optional[int] = ...) -> None: ...

class Membership(_message.Message):
    __slots__ = ("voters", "learners", "index", "pair")
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    LEARNERS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PAIR_FIELD_NUMBER: _ClassVar[int]
    voters: _containers.RepeatedScalarFieldContainer[str]
    learners: _containers.RepeatedScalarFieldContainer[str]
    index: int
    pair: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, voters: _Optional[_Iterable[str]] = ..., learners: _Optional[_Iterable[str]] = ..., index: _Optional[int] = ..., pair: _Optional[_Iterable[str]] = ...) -> None: ...

class PeerHello(_message.Message):
    __slots__ = ("node_id", "cluster_id", "epoch", "target", "level", "address", "first_directories")
    class FirstDirectoriesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    FIRST_DIRECTORIES_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    cluster_id: str
    epoch: int
    target: str
    level: int
    address: str
    first_directories: _containers.ScalarMap[str, int]
    def __init__(self, node_id: _Optional[str] = ..., cluster_id: _Optional[str] = ..., epoch: _Optional[int] = ..., target: _Optional[str] = ..., level: _Optional[int] = ..., address: _Optional[str] = ..., first_directories: _Optional[_Mapping[str, int]] = ...) -> None: ...

class PeerFrame(_message.Message):
    __slots__ = ("hello", "messages")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    hello: PeerHello
    messages: _containers.RepeatedCompositeFieldContainer[RaftMessage]
    def __init__(self, hello: _Optional[_Union[PeerHello, _Mapping]] = ..., messages: _Optional[_Iterable[_Union[RaftMessage, _Mapping]]] = ...) -> None: ...

class PeerAck(_message.Message):
    __slots__ = ("accepted", "reason", "epoch", "level")
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    reason: str
    epoch: int
    level: int
    def __init__(self, accepted: _Optional[bool] = ..., reason: _Optional[str] = ..., epoch: _Optional[int] = ..., level: _Optional[int] = ...) -> None: ...

class PartitionFrame(_message.Message):
    __slots__ = ("sender", "messages", "via", "first_directories")
    class FirstDirectoriesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    SENDER_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    VIA_FIELD_NUMBER: _ClassVar[int]
    FIRST_DIRECTORIES_FIELD_NUMBER: _ClassVar[int]
    sender: str
    messages: _containers.RepeatedCompositeFieldContainer[RaftMessage]
    via: str
    first_directories: _containers.ScalarMap[str, int]
    def __init__(self, sender: _Optional[str] = ..., messages: _Optional[_Iterable[_Union[RaftMessage, _Mapping]]] = ..., via: _Optional[str] = ..., first_directories: _Optional[_Mapping[str, int]] = ...) -> None: ...
