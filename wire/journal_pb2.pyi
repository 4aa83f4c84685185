from wire import data_pb2 as _data_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SlotBallot(_message.Message):
    __slots__ = ("slot", "ballot")
    SLOT_FIELD_NUMBER: _ClassVar[int]
    BALLOT_FIELD_NUMBER: _ClassVar[int]
    slot: int
    ballot: int
    def __init__(self, slot: _Optional[int] = ..., ballot: _Optional[int] = ...) -> None: ...

class JournalHead(_message.Message):
    __slots__ = ("promised", "last", "chosen", "applied_slot", "trimmed_slot", "erased_slot", "size_bytes", "forgotten_slot", "base_time", "is_sealed", "is_complete", "is_open")
    PROMISED_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    CHOSEN_FIELD_NUMBER: _ClassVar[int]
    APPLIED_SLOT_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_SLOT_FIELD_NUMBER: _ClassVar[int]
    ERASED_SLOT_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FORGOTTEN_SLOT_FIELD_NUMBER: _ClassVar[int]
    BASE_TIME_FIELD_NUMBER: _ClassVar[int]
    IS_SEALED_FIELD_NUMBER: _ClassVar[int]
    IS_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    IS_OPEN_FIELD_NUMBER: _ClassVar[int]
    promised: int
    last: SlotBallot
    chosen: SlotBallot
    applied_slot: int
    trimmed_slot: int
    erased_slot: int
    size_bytes: int
    forgotten_slot: int
    base_time: int
    is_sealed: bool
    is_complete: bool
    is_open: bool
    def __init__(self, promised: _Optional[int] = ..., last: _Optional[_Union[SlotBallot, _Mapping]] = ..., chosen: _Optional[_Union[SlotBallot, _Mapping]] = ..., applied_slot: _Optional[int] = ..., trimmed_slot: _Optional[int] = ..., erased_slot: _Optional[int] = ..., size_bytes: _Optional[int] = ..., forgotten_slot: _Optional[int] = ..., base_time: _Optional[int] = ..., is_sealed: _Optional[bool] = ..., is_complete: _Optional[bool] = ..., is_open: _Optional[bool] = ...) -> None: ...

class ForgottenWrites(_message.Message):
    __slots__ = ("slot", "issued_at")
    SLOT_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_FIELD_NUMBER: _ClassVar[int]
    slot: int
    issued_at: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, slot: _Optional[int] = ..., issued_at: _Optional[_Iterable[int]] = ...) -> None: ...

class JournalEntry(_message.Message):
    __slots__ = ("slot", "ballot", "request_ids", "issued_at", "forgotten", "size_bytes", "body")
    SLOT_FIELD_NUMBER: _ClassVar[int]
    BALLOT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_IDS_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_FIELD_NUMBER: _ClassVar[int]
    FORGOTTEN_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    slot: int
    ballot: int
    request_ids: _containers.RepeatedScalarFieldContainer[bytes]
    issued_at: _containers.RepeatedScalarFieldContainer[int]
    forgotten: ForgottenWrites
    size_bytes: int
    body: bytes
    def __init__(self, slot: _Optional[int] = ..., ballot: _Optional[int] = ..., request_ids: _Optional[_Iterable[bytes]] = ..., issued_at: _Optional[_Iterable[int]] = ..., forgotten: _Optional[_Union[ForgottenWrites, _Mapping]] = ..., size_bytes: _Optional[int] = ..., body: _Optional[bytes] = ...) -> None: ...

class JournalBody(_message.Message):
    __slots__ = ("rows", "verdicts")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    VERDICTS_FIELD_NUMBER: _ClassVar[int]
    rows: _data_pb2.Rows
    verdicts: _containers.RepeatedCompositeFieldContainer[_data_pb2.Result]
    def __init__(self, rows: _Optional[_Union[_data_pb2.Rows, _Mapping]] = ..., verdicts: _Optional[_Iterable[_Union[_data_pb2.Result, _Mapping]]] = ...) -> None: ...

class JournalRead(_message.Message):
    __slots__ = ("after_slot", "until_slot", "with_bodies")
    AFTER_SLOT_FIELD_NUMBER: _ClassVar[int]
    UNTIL_SLOT_FIELD_NUMBER: _ClassVar[int]
    WITH_BODIES_FIELD_NUMBER: _ClassVar[int]
    after_slot: int
    until_slot: int
    with_bodies: bool
    def __init__(self, after_slot: _Optional[int] = ..., until_slot: _Optional[int] = ..., with_bodies: _Optional[bool] = ...) -> None: ...

class JournalRequest(_message.Message):
    __slots__ = ("member_id", "open", "close", "prepare", "accept", "read", "seals", "news")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    OPEN_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    PREPARE_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    SEALS_FIELD_NUMBER: _ClassVar[int]
    NEWS_FIELD_NUMBER: _ClassVar[int]
    member_id: int
    open: bool
    close: bool
    prepare: int
    accept: JournalEntry
    read: JournalRead
    seals: bool
    news: JournalHead
    def __init__(self, member_id: _Optional[int] = ..., open: _Optional[bool] = ..., close: _Optional[bool] = ..., prepare: _Optional[int] = ..., accept: _Optional[_Union[JournalEntry, _Mapping]] = ..., read: _Optional[_Union[JournalRead, _Mapping]] = ..., seals: _Optional[bool] = ..., news: _Optional[_Union[JournalHead, _Mapping]] = ...) -> None: ...

class JournalReply(_message.Message):
    __slots__ = ("head", "is_refused", "entries", "until_slot")
    HEAD_FIELD_NUMBER: _ClassVar[int]
    IS_REFUSED_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    UNTIL_SLOT_FIELD_NUMBER: _ClassVar[int]
    head: JournalHead
    is_refused: bool
    entries: _containers.RepeatedCompositeFieldContainer[JournalEntry]
    until_slot: int
    def __init__(self, head: _Optional[_Union[JournalHead, _Mapping]] = ..., is_refused: _Optional[bool] = ..., entries: _Optional[_Iterable[_Union[JournalEntry, _Mapping]]] = ..., until_slot: _Optional[int] = ...) -> None: ...

class Submission(_message.Message):
    __slots__ = ("table_name", "receiver_id", "origin_seat", "writes", "after_slot", "failed_ballot", "patience_ms", "time_left_ms")
    TABLE_NAME_FIELD_NUMBER: _ClassVar[int]
    RECEIVER_ID_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_SEAT_FIELD_NUMBER: _ClassVar[int]
    WRITES_FIELD_NUMBER: _ClassVar[int]
    AFTER_SLOT_FIELD_NUMBER: _ClassVar[int]
    FAILED_BALLOT_FIELD_NUMBER: _ClassVar[int]
    PATIENCE_MS_FIELD_NUMBER: _ClassVar[int]
    TIME_LEFT_MS_FIELD_NUMBER: _ClassVar[int]
    table_name: str
    receiver_id: int
    origin_seat: int
    writes: _containers.RepeatedCompositeFieldContainer[_data_pb2.Operation]
    after_slot: int
    failed_ballot: int
    patience_ms: int
    time_left_ms: int
    def __init__(self, table_name: _Optional[str] = ..., receiver_id: _Optional[int] = ..., origin_seat: _Optional[int] = ..., writes: _Optional[_Iterable[_Union[_data_pb2.Operation, _Mapping]]] = ..., after_slot: _Optional[int] = ..., failed_ballot: _Optional[int] = ..., patience_ms: _Optional[int] = ..., time_left_ms: _Optional[int] = ...) -> None: ...

class SubmissionReply(_message.Message):
    __slots__ = ("results", "ballot", "chosen", "is_serving")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    BALLOT_FIELD_NUMBER: _ClassVar[int]
    CHOSEN_FIELD_NUMBER: _ClassVar[int]
    IS_SERVING_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[_data_pb2.Result]
    ballot: int
    chosen: SlotBallot
    is_serving: bool
    def __init__(self, results: _Optional[_Iterable[_Union[_data_pb2.Result, _Mapping]]] = ..., ballot: _Optional[int] = ..., chosen: _Optional[_Union[SlotBallot, _Mapping]] = ..., is_serving: _Optional[bool] = ...) -> None: ...

class Trial(_message.Message):
    __slots__ = ("writes", "bytes_max")
    WRITES_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    writes: _containers.RepeatedCompositeFieldContainer[_data_pb2.Operation]
    bytes_max: int
    def __init__(self, writes: _Optional[_Iterable[_Union[_data_pb2.Operation, _Mapping]]] = ..., bytes_max: _Optional[int] = ...) -> None: ...

class TriedWrite(_message.Message):
    __slots__ = ("result", "item")
    RESULT_FIELD_NUMBER: _ClassVar[int]
    ITEM_FIELD_NUMBER: _ClassVar[int]
    result: _data_pb2.Result
    item: bytes
    def __init__(self, result: _Optional[_Union[_data_pb2.Result, _Mapping]] = ..., item: _Optional[bytes] = ...) -> None: ...

class TrialAnswer(_message.Message):
    __slots__ = ("writes",)
    WRITES_FIELD_NUMBER: _ClassVar[int]
    writes: _containers.RepeatedCompositeFieldContainer[TriedWrite]
    def __init__(self, writes: _Optional[_Iterable[_Union[TriedWrite, _Mapping]]] = ...) -> None: ...

class CopyRequest(_message.Message):
    __slots__ = ("table_name", "receiver_id", "partition_place", "after")
    TABLE_NAME_FIELD_NUMBER: _ClassVar[int]
    RECEIVER_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_PLACE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    table_name: str
    receiver_id: int
    partition_place: int
    after: bytes
    def __init__(self, table_name: _Optional[str] = ..., receiver_id: _Optional[int] = ..., partition_place: _Optional[int] = ..., after: _Optional[bytes] = ...) -> None: ...

class CopyPage(_message.Message):
    __slots__ = ("rows", "partitions")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    rows: _data_pb2.VersionedRows
    partitions: int
    def __init__(self, rows: _Optional[_Union[_data_pb2.VersionedRows, _Mapping]] = ..., partitions: _Optional[int] = ...) -> None: ...
