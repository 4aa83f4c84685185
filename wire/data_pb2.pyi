from wire import catalog_pb2 as _catalog_pb2
from wire import faults_pb2 as _faults_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class OperationKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OPERATION_KIND_UNSPECIFIED: _ClassVar[OperationKind]
    GET_STRONG: _ClassVar[OperationKind]
    GET_EVENTUAL: _ClassVar[OperationKind]
    PUT: _ClassVar[OperationKind]
    UPDATE: _ClassVar[OperationKind]
    DELETE: _ClassVar[OperationKind]
    CATALOG_COMMAND: _ClassVar[OperationKind]
    CATALOG_READ: _ClassVar[OperationKind]
    RANGE_STRONG: _ClassVar[OperationKind]
    RANGE_EVENTUAL: _ClassVar[OperationKind]
    EXPIRE: _ClassVar[OperationKind]
    WRITE_ROWS: _ClassVar[OperationKind]
    TRANSACT: _ClassVar[OperationKind]
    TRANSACTION_END: _ClassVar[OperationKind]
    TRANSACTION_ASK: _ClassVar[OperationKind]
    TRANSACTIONS_APPLIED: _ClassVar[OperationKind]
    READ_TOGETHER: _ClassVar[OperationKind]
    READ_UNCHANGED: _ClassVar[OperationKind]
    CHECK: _ClassVar[OperationKind]
    READ_COLOCATED: _ClassVar[OperationKind]
    STREAM_READ: _ClassVar[OperationKind]
    STREAM_SHARDS: _ClassVar[OperationKind]
    RECORDING_STATE: _ClassVar[OperationKind]
    RECORDING_MARK: _ClassVar[OperationKind]
    BASE_READ: _ClassVar[OperationKind]
    LOAD_ROWS: _ClassVar[OperationKind]
    LOAD_ITEM: _ClassVar[OperationKind]
    MERGE: _ClassVar[OperationKind]
    VERSIONS_READ: _ClassVar[OperationKind]
    JOURNAL: _ClassVar[OperationKind]
    TRY_WRITES: _ClassVar[OperationKind]
    DISK_SHORTAGE: _ClassVar[OperationKind]

class OperationFlag(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OPERATION_FLAG_NONE: _ClassVar[OperationFlag]
    RETURN_OLD: _ClassVar[OperationFlag]
    RETURN_OLD_ON_CONDITION_FAILURE: _ClassVar[OperationFlag]
    RETURN_SIZES: _ClassVar[OperationFlag]
    RETURN_ALL_NEW: _ClassVar[OperationFlag]
    RETURN_UPDATED_OLD: _ClassVar[OperationFlag]
    RETURN_UPDATED_NEW: _ClassVar[OperationFlag]
    RETURN_COLLECTION_SIZE: _ClassVar[OperationFlag]
    BEHIND_JOURNAL: _ClassVar[OperationFlag]
    MEASURE: _ClassVar[OperationFlag]

class TokenState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TOKEN_FREE: _ClassVar[TokenState]
    TOKEN_IN_PROGRESS: _ClassVar[TokenState]
    TOKEN_MISMATCH: _ClassVar[TokenState]
    TOKEN_DONE: _ClassVar[TokenState]

class Vote(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VOTE_UNSPECIFIED: _ClassVar[Vote]
    VOTE_YES: _ClassVar[Vote]
    VOTE_NO: _ClassVar[Vote]
    VOTE_APPLIED: _ClassVar[Vote]
    VOTE_FORGOTTEN: _ClassVar[Vote]

class RequestOwner(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROUTER: _ClassVar[RequestOwner]
    CLIENT: _ClassVar[RequestOwner]
    CLIENT_AGAIN: _ClassVar[RequestOwner]

class ResultStatus(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RESULT_STATUS_UNSPECIFIED: _ClassVar[ResultStatus]
    OK: _ClassVar[ResultStatus]
    CONDITION_FAILED: _ClassVar[ResultStatus]
    VALIDATION_FAILED: _ClassVar[ResultStatus]
    TABLE_GONE: _ClassVar[ResultStatus]
    NOT_LEADER: _ClassVar[ResultStatus]
    WRONG_PARTITION: _ClassVar[ResultStatus]
    OVERLOADED: _ClassVar[ResultStatus]
    UNAVAILABLE: _ClassVar[ResultStatus]
    UNKNOWN: _ClassVar[ResultStatus]
    COLLECTION_TOO_LARGE: _ClassVar[ResultStatus]
    FORGOTTEN: _ClassVar[ResultStatus]
    TABLE_INDEXED: _ClassVar[ResultStatus]
    TRANSACTION_CONFLICT: _ClassVar[ResultStatus]
    HISTORY_FULL: _ClassVar[ResultStatus]
    REPLICATED_CONFLICT: _ClassVar[ResultStatus]
    THROTTLED: _ClassVar[ResultStatus]
    MOVED: _ClassVar[ResultStatus]
    ASK_PARENT: _ClassVar[ResultStatus]

class CompareStep(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    COMPARE_OPEN: _ClassVar[CompareStep]
    COMPARE_PROPOSE: _ClassVar[CompareStep]
    COMPARE_READ: _ClassVar[CompareStep]
    COMPARE_CLOSE: _ClassVar[CompareStep]
    COMPARE_NAMES: _ClassVar[CompareStep]
OPERATION_KIND_UNSPECIFIED: OperationKind
GET_STRONG: OperationKind
GET_EVENTUAL: OperationKind
PUT: OperationKind
UPDATE: OperationKind
DELETE: OperationKind
CATALOG_COMMAND: OperationKind
CATALOG_READ: OperationKind
RANGE_STRONG: OperationKind
RANGE_EVENTUAL: OperationKind
EXPIRE: OperationKind
WRITE_ROWS: OperationKind
TRANSACT: OperationKind
TRANSACTION_END: OperationKind
TRANSACTION_ASK: OperationKind
TRANSACTIONS_APPLIED: OperationKind
READ_TOGETHER: OperationKind
READ_UNCHANGED: OperationKind
CHECK: OperationKind
READ_COLOCATED: OperationKind
STREAM_READ: OperationKind
STREAM_SHARDS: OperationKind
RECORDING_STATE: OperationKind
RECORDING_MARK: OperationKind
BASE_READ: OperationKind
LOAD_ROWS: OperationKind
LOAD_ITEM: OperationKind
MERGE: OperationKind
VERSIONS_READ: OperationKind
JOURNAL: OperationKind
TRY_WRITES: OperationKind
DISK_SHORTAGE: OperationKind
OPERATION_FLAG_NONE: OperationFlag
RETURN_OLD: OperationFlag
RETURN_OLD_ON_CONDITION_FAILURE: OperationFlag
RETURN_SIZES: OperationFlag
RETURN_ALL_NEW: OperationFlag
RETURN_UPDATED_OLD: OperationFlag
RETURN_UPDATED_NEW: OperationFlag
RETURN_COLLECTION_SIZE: OperationFlag
BEHIND_JOURNAL: OperationFlag
MEASURE: OperationFlag
TOKEN_FREE: TokenState
TOKEN_IN_PROGRESS: TokenState
TOKEN_MISMATCH: TokenState
TOKEN_DONE: TokenState
VOTE_UNSPECIFIED: Vote
VOTE_YES: Vote
VOTE_NO: Vote
VOTE_APPLIED: Vote
VOTE_FORGOTTEN: Vote
ROUTER: RequestOwner
CLIENT: RequestOwner
CLIENT_AGAIN: RequestOwner
RESULT_STATUS_UNSPECIFIED: ResultStatus
OK: ResultStatus
CONDITION_FAILED: ResultStatus
VALIDATION_FAILED: ResultStatus
TABLE_GONE: ResultStatus
NOT_LEADER: ResultStatus
WRONG_PARTITION: ResultStatus
OVERLOADED: ResultStatus
UNAVAILABLE: ResultStatus
UNKNOWN: ResultStatus
COLLECTION_TOO_LARGE: ResultStatus
FORGOTTEN: ResultStatus
TABLE_INDEXED: ResultStatus
TRANSACTION_CONFLICT: ResultStatus
HISTORY_FULL: ResultStatus
REPLICATED_CONFLICT: ResultStatus
THROTTLED: ResultStatus
MOVED: ResultStatus
ASK_PARENT: ResultStatus
COMPARE_OPEN: CompareStep
COMPARE_PROPOSE: CompareStep
COMPARE_READ: CompareStep
COMPARE_CLOSE: CompareStep
COMPARE_NAMES: CompareStep

class RangeRead(_message.Message):
    __slots__ = ("index_id", "start", "end", "backward", "limit", "bytes_max", "count_only", "key_names", "projected", "fetch", "search", "vector_dimensions")
    class VectorDimensionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    BACKWARD_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    COUNT_ONLY_FIELD_NUMBER: _ClassVar[int]
    KEY_NAMES_FIELD_NUMBER: _ClassVar[int]
    PROJECTED_FIELD_NUMBER: _ClassVar[int]
    FETCH_FIELD_NUMBER: _ClassVar[int]
    SEARCH_FIELD_NUMBER: _ClassVar[int]
    VECTOR_DIMENSIONS_FIELD_NUMBER: _ClassVar[int]
    index_id: int
    start: bytes
    end: bytes
    backward: bool
    limit: int
    bytes_max: int
    count_only: bool
    key_names: _containers.RepeatedScalarFieldContainer[str]
    projected: _containers.RepeatedScalarFieldContainer[str]
    fetch: bool
    search: VectorSearch
    vector_dimensions: _containers.ScalarMap[str, int]
    def __init__(self, index_id: _Optional[int] = ..., start: _Optional[bytes] = ..., end: _Optional[bytes] = ..., backward: _Optional[bool] = ..., limit: _Optional[int] = ..., bytes_max: _Optional[int] = ..., count_only: _Optional[bool] = ..., key_names: _Optional[_Iterable[str]] = ..., projected: _Optional[_Iterable[str]] = ..., fetch: _Optional[bool] = ..., search: _Optional[_Union[VectorSearch, _Mapping]] = ..., vector_dimensions: _Optional[_Mapping[str, int]] = ...) -> None: ...

class VectorSearch(_message.Message):
    __slots__ = ("attribute", "distance", "vector", "top_k", "below")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    DISTANCE_FIELD_NUMBER: _ClassVar[int]
    VECTOR_FIELD_NUMBER: _ClassVar[int]
    TOP_K_FIELD_NUMBER: _ClassVar[int]
    BELOW_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    distance: str
    vector: bytes
    top_k: int
    below: float
    def __init__(self, attribute: _Optional[str] = ..., distance: _Optional[str] = ..., vector: _Optional[bytes] = ..., top_k: _Optional[int] = ..., below: _Optional[float] = ...) -> None: ...

class VectorMatches(_message.Message):
    __slots__ = ("distances", "items")
    DISTANCES_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    distances: _containers.RepeatedScalarFieldContainer[float]
    items: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, distances: _Optional[_Iterable[float]] = ..., items: _Optional[_Iterable[bytes]] = ...) -> None: ...

class Expiry(_message.Message):
    __slots__ = ("attribute", "now_s")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    NOW_S_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    now_s: int
    def __init__(self, attribute: _Optional[str] = ..., now_s: _Optional[int] = ...) -> None: ...

class Rows(_message.Message):
    __slots__ = ("keys", "items")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    items: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, keys: _Optional[_Iterable[bytes]] = ..., items: _Optional[_Iterable[bytes]] = ...) -> None: ...

class Transaction(_message.Message):
    __slots__ = ("id", "partitions", "actions", "token")
    ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ACTIONS_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    id: bytes
    partitions: _containers.RepeatedScalarFieldContainer[int]
    actions: _containers.RepeatedCompositeFieldContainer[Operation]
    token: TokenClaim
    def __init__(self, id: _Optional[bytes] = ..., partitions: _Optional[_Iterable[int]] = ..., actions: _Optional[_Iterable[_Union[Operation, _Mapping]]] = ..., token: _Optional[_Union[TokenClaim, _Mapping]] = ...) -> None: ...

class TokenClaim(_message.Message):
    __slots__ = ("key", "digest")
    KEY_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    digest: bytes
    def __init__(self, key: _Optional[bytes] = ..., digest: _Optional[bytes] = ...) -> None: ...

class TransactionAnswer(_message.Message):
    __slots__ = ("vote", "time", "actions", "token", "done_id", "done_time", "done_partitions")
    VOTE_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    ACTIONS_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    DONE_ID_FIELD_NUMBER: _ClassVar[int]
    DONE_TIME_FIELD_NUMBER: _ClassVar[int]
    DONE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    vote: Vote
    time: int
    actions: _containers.RepeatedCompositeFieldContainer[Result]
    token: TokenState
    done_id: bytes
    done_time: int
    done_partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, vote: _Optional[_Union[Vote, str]] = ..., time: _Optional[int] = ..., actions: _Optional[_Iterable[_Union[Result, _Mapping]]] = ..., token: _Optional[_Union[TokenState, str]] = ..., done_id: _Optional[bytes] = ..., done_time: _Optional[int] = ..., done_partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class Shard(_message.Message):
    __slots__ = ("start", "end", "last_position", "last_place")
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    LAST_POSITION_FIELD_NUMBER: _ClassVar[int]
    LAST_PLACE_FIELD_NUMBER: _ClassVar[int]
    start: int
    end: int
    last_position: int
    last_place: int
    def __init__(self, start: _Optional[int] = ..., end: _Optional[int] = ..., last_position: _Optional[int] = ..., last_place: _Optional[int] = ...) -> None: ...

class StreamShards(_message.Message):
    __slots__ = ("table_id", "view", "shards", "rollovers", "trimmed_position", "trimmed_changes", "trimmed_bytes", "trimmed_shard_start", "last_position", "clock", "epoch", "horizon", "forgotten_key", "is_sealed", "gap_end", "stored_index", "parent_partition", "parent_shard_start", "parent_position")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    ROLLOVERS_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_POSITION_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_CHANGES_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_BYTES_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_SHARD_START_FIELD_NUMBER: _ClassVar[int]
    LAST_POSITION_FIELD_NUMBER: _ClassVar[int]
    CLOCK_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    FORGOTTEN_KEY_FIELD_NUMBER: _ClassVar[int]
    IS_SEALED_FIELD_NUMBER: _ClassVar[int]
    GAP_END_FIELD_NUMBER: _ClassVar[int]
    STORED_INDEX_FIELD_NUMBER: _ClassVar[int]
    PARENT_PARTITION_FIELD_NUMBER: _ClassVar[int]
    PARENT_SHARD_START_FIELD_NUMBER: _ClassVar[int]
    PARENT_POSITION_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    view: _catalog_pb2.StreamView
    shards: _containers.RepeatedCompositeFieldContainer[Shard]
    rollovers: int
    trimmed_position: int
    trimmed_changes: int
    trimmed_bytes: int
    trimmed_shard_start: int
    last_position: int
    clock: int
    epoch: int
    horizon: int
    forgotten_key: bytes
    is_sealed: bool
    gap_end: int
    stored_index: int
    parent_partition: int
    parent_shard_start: int
    parent_position: int
    def __init__(self, table_id: _Optional[int] = ..., view: _Optional[_Union[_catalog_pb2.StreamView, _Mapping]] = ..., shards: _Optional[_Iterable[_Union[Shard, _Mapping]]] = ..., rollovers: _Optional[int] = ..., trimmed_position: _Optional[int] = ..., trimmed_changes: _Optional[int] = ..., trimmed_bytes: _Optional[int] = ..., trimmed_shard_start: _Optional[int] = ..., last_position: _Optional[int] = ..., clock: _Optional[int] = ..., epoch: _Optional[int] = ..., horizon: _Optional[int] = ..., forgotten_key: _Optional[bytes] = ..., is_sealed: _Optional[bool] = ..., gap_end: _Optional[int] = ..., stored_index: _Optional[int] = ..., parent_partition: _Optional[int] = ..., parent_shard_start: _Optional[int] = ..., parent_position: _Optional[int] = ...) -> None: ...

class StreamRead(_message.Message):
    __slots__ = ("shard_ms", "position", "place", "skips_trimmed", "limit", "until")
    SHARD_MS_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    PLACE_FIELD_NUMBER: _ClassVar[int]
    SKIPS_TRIMMED_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    shard_ms: int
    position: int
    place: int
    skips_trimmed: bool
    limit: int
    until: int
    def __init__(self, shard_ms: _Optional[int] = ..., position: _Optional[int] = ..., place: _Optional[int] = ..., skips_trimmed: _Optional[bool] = ..., limit: _Optional[int] = ..., until: _Optional[int] = ...) -> None: ...

class StreamPage(_message.Message):
    __slots__ = ("positions", "rows", "ends_shard", "is_trimmed")
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    ENDS_SHARD_FIELD_NUMBER: _ClassVar[int]
    IS_TRIMMED_FIELD_NUMBER: _ClassVar[int]
    positions: _containers.RepeatedScalarFieldContainer[int]
    rows: _containers.RepeatedScalarFieldContainer[bytes]
    ends_shard: bool
    is_trimmed: bool
    def __init__(self, positions: _Optional[_Iterable[int]] = ..., rows: _Optional[_Iterable[bytes]] = ..., ends_shard: _Optional[bool] = ..., is_trimmed: _Optional[bool] = ...) -> None: ...

class RecordingState(_message.Message):
    __slots__ = ("opened_time", "applied_time", "closed_time", "newest_position", "size_bytes", "trimmed_position", "clock", "is_forgetting", "gap_end", "applied_bytes", "parent_partition", "parent_position")
    OPENED_TIME_FIELD_NUMBER: _ClassVar[int]
    APPLIED_TIME_FIELD_NUMBER: _ClassVar[int]
    CLOSED_TIME_FIELD_NUMBER: _ClassVar[int]
    NEWEST_POSITION_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_POSITION_FIELD_NUMBER: _ClassVar[int]
    CLOCK_FIELD_NUMBER: _ClassVar[int]
    IS_FORGETTING_FIELD_NUMBER: _ClassVar[int]
    GAP_END_FIELD_NUMBER: _ClassVar[int]
    APPLIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    PARENT_PARTITION_FIELD_NUMBER: _ClassVar[int]
    PARENT_POSITION_FIELD_NUMBER: _ClassVar[int]
    opened_time: int
    applied_time: int
    closed_time: int
    newest_position: int
    size_bytes: int
    trimmed_position: int
    clock: int
    is_forgetting: bool
    gap_end: int
    applied_bytes: int
    parent_partition: int
    parent_position: int
    def __init__(self, opened_time: _Optional[int] = ..., applied_time: _Optional[int] = ..., closed_time: _Optional[int] = ..., newest_position: _Optional[int] = ..., size_bytes: _Optional[int] = ..., trimmed_position: _Optional[int] = ..., clock: _Optional[int] = ..., is_forgetting: _Optional[bool] = ..., gap_end: _Optional[int] = ..., applied_bytes: _Optional[int] = ..., parent_partition: _Optional[int] = ..., parent_position: _Optional[int] = ...) -> None: ...

class RecordingMark(_message.Message):
    __slots__ = ("shipped_position", "has_base", "horizon", "seals", "pauses", "resumes")
    SHIPPED_POSITION_FIELD_NUMBER: _ClassVar[int]
    HAS_BASE_FIELD_NUMBER: _ClassVar[int]
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    SEALS_FIELD_NUMBER: _ClassVar[int]
    PAUSES_FIELD_NUMBER: _ClassVar[int]
    RESUMES_FIELD_NUMBER: _ClassVar[int]
    shipped_position: int
    has_base: bool
    horizon: int
    seals: bool
    pauses: bool
    resumes: bool
    def __init__(self, shipped_position: _Optional[int] = ..., has_base: _Optional[bool] = ..., horizon: _Optional[int] = ..., seals: _Optional[bool] = ..., pauses: _Optional[bool] = ..., resumes: _Optional[bool] = ...) -> None: ...

class BaseRead(_message.Message):
    __slots__ = ("after", "time_min", "needs_snapshot")
    AFTER_FIELD_NUMBER: _ClassVar[int]
    TIME_MIN_FIELD_NUMBER: _ClassVar[int]
    NEEDS_SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    after: bytes
    time_min: int
    needs_snapshot: bool
    def __init__(self, after: _Optional[bytes] = ..., time_min: _Optional[int] = ..., needs_snapshot: _Optional[bool] = ...) -> None: ...

class BasePage(_message.Message):
    __slots__ = ("rows", "time")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    rows: Rows
    time: int
    def __init__(self, rows: _Optional[_Union[Rows, _Mapping]] = ..., time: _Optional[int] = ...) -> None: ...

class VersionedRows(_message.Message):
    __slots__ = ("keys", "items", "versions")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    items: _containers.RepeatedScalarFieldContainer[bytes]
    versions: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, keys: _Optional[_Iterable[bytes]] = ..., items: _Optional[_Iterable[bytes]] = ..., versions: _Optional[_Iterable[bytes]] = ...) -> None: ...

class Merge(_message.Message):
    __slots__ = ("rows", "clock", "epoch", "is_load")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    CLOCK_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    IS_LOAD_FIELD_NUMBER: _ClassVar[int]
    rows: VersionedRows
    clock: int
    epoch: int
    is_load: bool
    def __init__(self, rows: _Optional[_Union[VersionedRows, _Mapping]] = ..., clock: _Optional[int] = ..., epoch: _Optional[int] = ..., is_load: _Optional[bool] = ...) -> None: ...

class MergeAnswer(_message.Message):
    __slots__ = ("is_complete",)
    IS_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    is_complete: bool
    def __init__(self, is_complete: _Optional[bool] = ...) -> None: ...

class VersionedPage(_message.Message):
    __slots__ = ("rows",)
    ROWS_FIELD_NUMBER: _ClassVar[int]
    rows: VersionedRows
    def __init__(self, rows: _Optional[_Union[VersionedRows, _Mapping]] = ...) -> None: ...

class Shipment(_message.Message):
    __slots__ = ("table_name", "sender_id", "receiver_id", "rows", "clock")
    TABLE_NAME_FIELD_NUMBER: _ClassVar[int]
    SENDER_ID_FIELD_NUMBER: _ClassVar[int]
    RECEIVER_ID_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    CLOCK_FIELD_NUMBER: _ClassVar[int]
    table_name: str
    sender_id: int
    receiver_id: int
    rows: VersionedRows
    clock: int
    def __init__(self, table_name: _Optional[str] = ..., sender_id: _Optional[int] = ..., receiver_id: _Optional[int] = ..., rows: _Optional[_Union[VersionedRows, _Mapping]] = ..., clock: _Optional[int] = ...) -> None: ...

class Operation(_message.Message):
    __slots__ = ("id", "partition", "kind", "table_id", "key", "item", "expressions", "flags", "request_id", "range", "term", "is_repeat", "issued_at", "owner", "exhausted_indexes", "splits", "moved_from")
    ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ITEM_FIELD_NUMBER: _ClassVar[int]
    EXPRESSIONS_FIELD_NUMBER: _ClassVar[int]
    FLAGS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    RANGE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    IS_REPEAT_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    EXHAUSTED_INDEXES_FIELD_NUMBER: _ClassVar[int]
    SPLITS_FIELD_NUMBER: _ClassVar[int]
    MOVED_FROM_FIELD_NUMBER: _ClassVar[int]
    id: int
    partition: int
    kind: OperationKind
    table_id: int
    key: bytes
    item: bytes
    expressions: bytes
    flags: int
    request_id: bytes
    range: RangeRead
    term: int
    is_repeat: bool
    issued_at: int
    owner: RequestOwner
    exhausted_indexes: _containers.RepeatedCompositeFieldContainer[ExhaustedIndex]
    splits: int
    moved_from: int
    def __init__(self, id: _Optional[int] = ..., partition: _Optional[int] = ..., kind: _Optional[_Union[OperationKind, str]] = ..., table_id: _Optional[int] = ..., key: _Optional[bytes] = ..., item: _Optional[bytes] = ..., expressions: _Optional[bytes] = ..., flags: _Optional[int] = ..., request_id: _Optional[bytes] = ..., range: _Optional[_Union[RangeRead, _Mapping]] = ..., term: _Optional[int] = ..., is_repeat: _Optional[bool] = ..., issued_at: _Optional[int] = ..., owner: _Optional[_Union[RequestOwner, str]] = ..., exhausted_indexes: _Optional[_Iterable[_Union[ExhaustedIndex, _Mapping]]] = ..., splits: _Optional[int] = ..., moved_from: _Optional[int] = ...) -> None: ...

class Moved(_message.Message):
    __slots__ = ("children", "parent")
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    children: _containers.RepeatedCompositeFieldContainer[ChildRange]
    parent: int
    def __init__(self, children: _Optional[_Iterable[_Union[ChildRange, _Mapping]]] = ..., parent: _Optional[int] = ...) -> None: ...

class ChildRange(_message.Message):
    __slots__ = ("partition", "first_hash")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_HASH_FIELD_NUMBER: _ClassVar[int]
    partition: int
    first_hash: bytes
    def __init__(self, partition: _Optional[int] = ..., first_hash: _Optional[bytes] = ...) -> None: ...

class ExhaustedIndex(_message.Message):
    __slots__ = ("index_id", "key_ranges", "slices")
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_RANGES_FIELD_NUMBER: _ClassVar[int]
    SLICES_FIELD_NUMBER: _ClassVar[int]
    index_id: int
    key_ranges: _containers.RepeatedScalarFieldContainer[int]
    slices: int
    def __init__(self, index_id: _Optional[int] = ..., key_ranges: _Optional[_Iterable[int]] = ..., slices: _Optional[int] = ...) -> None: ...

class RouterHello(_message.Message):
    __slots__ = ("router_id", "cluster_id", "az", "process_id", "stream", "level", "via")
    ROUTER_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    AZ_FIELD_NUMBER: _ClassVar[int]
    PROCESS_ID_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    VIA_FIELD_NUMBER: _ClassVar[int]
    router_id: str
    cluster_id: str
    az: str
    process_id: bytes
    stream: int
    level: int
    via: str
    def __init__(self, router_id: _Optional[str] = ..., cluster_id: _Optional[str] = ..., az: _Optional[str] = ..., process_id: _Optional[bytes] = ..., stream: _Optional[int] = ..., level: _Optional[int] = ..., via: _Optional[str] = ...) -> None: ...

class RouterFrame(_message.Message):
    __slots__ = ("hello", "operations", "catalog_version", "is_encrypting", "ping", "wants_whole_catalog")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_FIELD_NUMBER: _ClassVar[int]
    CATALOG_VERSION_FIELD_NUMBER: _ClassVar[int]
    IS_ENCRYPTING_FIELD_NUMBER: _ClassVar[int]
    PING_FIELD_NUMBER: _ClassVar[int]
    WANTS_WHOLE_CATALOG_FIELD_NUMBER: _ClassVar[int]
    hello: RouterHello
    operations: _containers.RepeatedCompositeFieldContainer[Operation]
    catalog_version: int
    is_encrypting: bool
    ping: Ping
    wants_whole_catalog: bool
    def __init__(self, hello: _Optional[_Union[RouterHello, _Mapping]] = ..., operations: _Optional[_Iterable[_Union[Operation, _Mapping]]] = ..., catalog_version: _Optional[int] = ..., is_encrypting: _Optional[bool] = ..., ping: _Optional[_Union[Ping, _Mapping]] = ..., wants_whole_catalog: _Optional[bool] = ...) -> None: ...

class LatencySpan(_message.Message):
    __slots__ = ("low_s", "high_s", "latest_s")
    LOW_S_FIELD_NUMBER: _ClassVar[int]
    HIGH_S_FIELD_NUMBER: _ClassVar[int]
    LATEST_S_FIELD_NUMBER: _ClassVar[int]
    low_s: float
    high_s: float
    latest_s: float
    def __init__(self, low_s: _Optional[float] = ..., high_s: _Optional[float] = ..., latest_s: _Optional[float] = ...) -> None: ...

class Ping(_message.Message):
    __slots__ = ("sent_at", "round_trip", "lag_s")
    SENT_AT_FIELD_NUMBER: _ClassVar[int]
    ROUND_TRIP_FIELD_NUMBER: _ClassVar[int]
    LAG_S_FIELD_NUMBER: _ClassVar[int]
    sent_at: float
    round_trip: LatencySpan
    lag_s: float
    def __init__(self, sent_at: _Optional[float] = ..., round_trip: _Optional[_Union[LatencySpan, _Mapping]] = ..., lag_s: _Optional[float] = ...) -> None: ...

class LatencyReport(_message.Message):
    __slots__ = ("round_trips", "syncs", "lag_s", "has_slow_reads", "is_slow_leader")
    class RoundTripsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: LatencySpan
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[LatencySpan, _Mapping]] = ...) -> None: ...
    class SyncsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: LatencySpan
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[LatencySpan, _Mapping]] = ...) -> None: ...
    ROUND_TRIPS_FIELD_NUMBER: _ClassVar[int]
    SYNCS_FIELD_NUMBER: _ClassVar[int]
    LAG_S_FIELD_NUMBER: _ClassVar[int]
    HAS_SLOW_READS_FIELD_NUMBER: _ClassVar[int]
    IS_SLOW_LEADER_FIELD_NUMBER: _ClassVar[int]
    round_trips: _containers.MessageMap[str, LatencySpan]
    syncs: _containers.MessageMap[str, LatencySpan]
    lag_s: float
    has_slow_reads: bool
    is_slow_leader: bool
    def __init__(self, round_trips: _Optional[_Mapping[str, LatencySpan]] = ..., syncs: _Optional[_Mapping[str, LatencySpan]] = ..., lag_s: _Optional[float] = ..., has_slow_reads: _Optional[bool] = ..., is_slow_leader: _Optional[bool] = ...) -> None: ...

class IndexUnits(_message.Message):
    __slots__ = ("index_id", "units", "ring_hash", "key_json", "vector_bytes")
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    UNITS_FIELD_NUMBER: _ClassVar[int]
    RING_HASH_FIELD_NUMBER: _ClassVar[int]
    KEY_JSON_FIELD_NUMBER: _ClassVar[int]
    VECTOR_BYTES_FIELD_NUMBER: _ClassVar[int]
    index_id: int
    units: int
    ring_hash: bytes
    key_json: bytes
    vector_bytes: int
    def __init__(self, index_id: _Optional[int] = ..., units: _Optional[int] = ..., ring_hash: _Optional[bytes] = ..., key_json: _Optional[bytes] = ..., vector_bytes: _Optional[int] = ...) -> None: ...

class Result(_message.Message):
    __slots__ = ("id", "status", "item", "message", "leader", "old_size", "new_size", "index_units", "collection_bytes", "count", "scanned", "bytes_read", "fetched_units", "last_key", "packing_bytes")
    ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ITEM_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    OLD_SIZE_FIELD_NUMBER: _ClassVar[int]
    NEW_SIZE_FIELD_NUMBER: _ClassVar[int]
    INDEX_UNITS_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_BYTES_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    SCANNED_FIELD_NUMBER: _ClassVar[int]
    BYTES_READ_FIELD_NUMBER: _ClassVar[int]
    FETCHED_UNITS_FIELD_NUMBER: _ClassVar[int]
    LAST_KEY_FIELD_NUMBER: _ClassVar[int]
    PACKING_BYTES_FIELD_NUMBER: _ClassVar[int]
    id: int
    status: ResultStatus
    item: bytes
    message: str
    leader: str
    old_size: int
    new_size: int
    index_units: _containers.RepeatedCompositeFieldContainer[IndexUnits]
    collection_bytes: int
    count: int
    scanned: int
    bytes_read: int
    fetched_units: int
    last_key: bytes
    packing_bytes: int
    def __init__(self, id: _Optional[int] = ..., status: _Optional[_Union[ResultStatus, str]] = ..., item: _Optional[bytes] = ..., message: _Optional[str] = ..., leader: _Optional[str] = ..., old_size: _Optional[int] = ..., new_size: _Optional[int] = ..., index_units: _Optional[_Iterable[_Union[IndexUnits, _Mapping]]] = ..., collection_bytes: _Optional[int] = ..., count: _Optional[int] = ..., scanned: _Optional[int] = ..., bytes_read: _Optional[int] = ..., fetched_units: _Optional[int] = ..., last_key: _Optional[bytes] = ..., packing_bytes: _Optional[int] = ...) -> None: ...

class PartitionLeader(_message.Message):
    __slots__ = ("partition", "leader", "term")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    partition: int
    leader: str
    term: int
    def __init__(self, partition: _Optional[int] = ..., leader: _Optional[str] = ..., term: _Optional[int] = ...) -> None: ...

class NodeHello(_message.Message):
    __slots__ = ("node_id", "az", "cluster_id", "level")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    AZ_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    az: str
    cluster_id: str
    level: int
    def __init__(self, node_id: _Optional[str] = ..., az: _Optional[str] = ..., cluster_id: _Optional[str] = ..., level: _Optional[int] = ...) -> None: ...

class NodeFrame(_message.Message):
    __slots__ = ("hello", "results", "catalog", "leaders", "hybrid_time", "waiting_for_disk", "pong")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    CATALOG_FIELD_NUMBER: _ClassVar[int]
    LEADERS_FIELD_NUMBER: _ClassVar[int]
    HYBRID_TIME_FIELD_NUMBER: _ClassVar[int]
    WAITING_FOR_DISK_FIELD_NUMBER: _ClassVar[int]
    PONG_FIELD_NUMBER: _ClassVar[int]
    hello: NodeHello
    results: _containers.RepeatedCompositeFieldContainer[Result]
    catalog: _catalog_pb2.Catalog
    leaders: _containers.RepeatedCompositeFieldContainer[PartitionLeader]
    hybrid_time: int
    waiting_for_disk: int
    pong: Ping
    def __init__(self, hello: _Optional[_Union[NodeHello, _Mapping]] = ..., results: _Optional[_Iterable[_Union[Result, _Mapping]]] = ..., catalog: _Optional[_Union[_catalog_pb2.Catalog, _Mapping]] = ..., leaders: _Optional[_Iterable[_Union[PartitionLeader, _Mapping]]] = ..., hybrid_time: _Optional[int] = ..., waiting_for_disk: _Optional[int] = ..., pong: _Optional[_Union[Ping, _Mapping]] = ...) -> None: ...

class StatusRequest(_message.Message):
    __slots__ = ("with_settings", "hurry")
    WITH_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    HURRY_FIELD_NUMBER: _ClassVar[int]
    with_settings: bool
    hurry: bool
    def __init__(self, with_settings: _Optional[bool] = ..., hurry: _Optional[bool] = ...) -> None: ...

class CopyProgress(_message.Message):
    __slots__ = ("node_id", "sent_bytes", "percent")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SENT_BYTES_FIELD_NUMBER: _ClassVar[int]
    PERCENT_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    sent_bytes: int
    percent: int
    def __init__(self, node_id: _Optional[str] = ..., sent_bytes: _Optional[int] = ..., percent: _Optional[int] = ...) -> None: ...

class ReplicaStatus(_message.Message):
    __slots__ = ("partition", "role", "leader", "term", "commit_index", "applied_index", "last_index", "first_index", "match_index", "index_backlog_records", "index_lag_ms", "voters", "learners", "target_replicas", "missing_since_ms", "history_bytes", "history_bytes_max", "stream_bytes", "stream_read_ago_ms", "copies", "written_index", "size_bytes", "operations_per_s", "cpu_percent", "pair", "disagrees_with", "awaits_catalog")
    class MatchIndexEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class StreamBytesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class StreamReadAgoMsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    MATCH_INDEX_FIELD_NUMBER: _ClassVar[int]
    INDEX_BACKLOG_RECORDS_FIELD_NUMBER: _ClassVar[int]
    INDEX_LAG_MS_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    LEARNERS_FIELD_NUMBER: _ClassVar[int]
    TARGET_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    MISSING_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    HISTORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    HISTORY_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    STREAM_BYTES_FIELD_NUMBER: _ClassVar[int]
    STREAM_READ_AGO_MS_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_INDEX_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_PER_S_FIELD_NUMBER: _ClassVar[int]
    CPU_PERCENT_FIELD_NUMBER: _ClassVar[int]
    PAIR_FIELD_NUMBER: _ClassVar[int]
    DISAGREES_WITH_FIELD_NUMBER: _ClassVar[int]
    AWAITS_CATALOG_FIELD_NUMBER: _ClassVar[int]
    partition: int
    role: str
    leader: str
    term: int
    commit_index: int
    applied_index: int
    last_index: int
    first_index: int
    match_index: _containers.ScalarMap[str, int]
    index_backlog_records: int
    index_lag_ms: int
    voters: _containers.RepeatedScalarFieldContainer[str]
    learners: _containers.RepeatedScalarFieldContainer[str]
    target_replicas: _containers.RepeatedScalarFieldContainer[str]
    missing_since_ms: int
    history_bytes: int
    history_bytes_max: int
    stream_bytes: _containers.ScalarMap[str, int]
    stream_read_ago_ms: _containers.ScalarMap[str, int]
    copies: _containers.RepeatedCompositeFieldContainer[CopyProgress]
    written_index: int
    size_bytes: int
    operations_per_s: float
    cpu_percent: float
    pair: _containers.RepeatedScalarFieldContainer[str]
    disagrees_with: _containers.RepeatedScalarFieldContainer[str]
    awaits_catalog: bool
    def __init__(self, partition: _Optional[int] = ..., role: _Optional[str] = ..., leader: _Optional[str] = ..., term: _Optional[int] = ..., commit_index: _Optional[int] = ..., applied_index: _Optional[int] = ..., last_index: _Optional[int] = ..., first_index: _Optional[int] = ..., match_index: _Optional[_Mapping[str, int]] = ..., index_backlog_records: _Optional[int] = ..., index_lag_ms: _Optional[int] = ..., voters: _Optional[_Iterable[str]] = ..., learners: _Optional[_Iterable[str]] = ..., target_replicas: _Optional[_Iterable[str]] = ..., missing_since_ms: _Optional[int] = ..., history_bytes: _Optional[int] = ..., history_bytes_max: _Optional[int] = ..., stream_bytes: _Optional[_Mapping[str, int]] = ..., stream_read_ago_ms: _Optional[_Mapping[str, int]] = ..., copies: _Optional[_Iterable[_Union[CopyProgress, _Mapping]]] = ..., written_index: _Optional[int] = ..., size_bytes: _Optional[int] = ..., operations_per_s: _Optional[float] = ..., cpu_percent: _Optional[float] = ..., pair: _Optional[_Iterable[str]] = ..., disagrees_with: _Optional[_Iterable[str]] = ..., awaits_catalog: _Optional[bool] = ...) -> None: ...

class Divergence(_message.Message):
    __slots__ = ("kept_in", "problem")
    KEPT_IN_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    kept_in: str
    problem: str
    def __init__(self, kept_in: _Optional[str] = ..., problem: _Optional[str] = ...) -> None: ...

class RaftRequest(_message.Message):
    __slots__ = ("partitions", "since_s")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SINCE_S_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedScalarFieldContainer[int]
    since_s: float
    def __init__(self, partitions: _Optional[_Iterable[int]] = ..., since_s: _Optional[float] = ...) -> None: ...

class RaftEvent(_message.Message):
    __slots__ = ("at_s", "kind", "term", "text", "count")
    AT_S_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    at_s: float
    kind: str
    term: int
    text: str
    count: int
    def __init__(self, at_s: _Optional[float] = ..., kind: _Optional[str] = ..., term: _Optional[int] = ..., text: _Optional[str] = ..., count: _Optional[int] = ...) -> None: ...

class RaftState(_message.Message):
    __slots__ = ("partition", "role", "term", "voted_for", "commit_index", "last_index", "term_starts", "events")
    class TermStartsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: int
        def __init__(self, key: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    VOTED_FOR_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    TERM_STARTS_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    partition: int
    role: str
    term: int
    voted_for: str
    commit_index: int
    last_index: int
    term_starts: _containers.ScalarMap[int, int]
    events: _containers.RepeatedCompositeFieldContainer[RaftEvent]
    def __init__(self, partition: _Optional[int] = ..., role: _Optional[str] = ..., term: _Optional[int] = ..., voted_for: _Optional[str] = ..., commit_index: _Optional[int] = ..., last_index: _Optional[int] = ..., term_starts: _Optional[_Mapping[int, int]] = ..., events: _Optional[_Iterable[_Union[RaftEvent, _Mapping]]] = ...) -> None: ...

class RaftReply(_message.Message):
    __slots__ = ("node_id", "cluster_id", "now_s", "replicas")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NOW_S_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    cluster_id: str
    now_s: float
    replicas: _containers.RepeatedCompositeFieldContainer[RaftState]
    def __init__(self, node_id: _Optional[str] = ..., cluster_id: _Optional[str] = ..., now_s: _Optional[float] = ..., replicas: _Optional[_Iterable[_Union[RaftState, _Mapping]]] = ...) -> None: ...

class CompareRequest(_message.Message):
    __slots__ = ("partition", "comparison_id", "step")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    COMPARISON_ID_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    partition: int
    comparison_id: int
    step: CompareStep
    def __init__(self, partition: _Optional[int] = ..., comparison_id: _Optional[int] = ..., step: _Optional[_Union[CompareStep, str]] = ...) -> None: ...

class RowDigest(_message.Message):
    __slots__ = ("key", "digest", "size_bytes")
    KEY_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    digest: bytes
    size_bytes: int
    def __init__(self, key: _Optional[bytes] = ..., digest: _Optional[bytes] = ..., size_bytes: _Optional[int] = ...) -> None: ...

class CompareReply(_message.Message):
    __slots__ = ("node_id", "cluster_id", "problem", "index", "replica_delay_ms", "rows", "is_last", "names")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    REPLICA_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    IS_LAST_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    cluster_id: str
    problem: str
    index: int
    replica_delay_ms: int
    rows: _containers.RepeatedCompositeFieldContainer[RowDigest]
    is_last: bool
    names: _catalog_pb2.Catalog
    def __init__(self, node_id: _Optional[str] = ..., cluster_id: _Optional[str] = ..., problem: _Optional[str] = ..., index: _Optional[int] = ..., replica_delay_ms: _Optional[int] = ..., rows: _Optional[_Iterable[_Union[RowDigest, _Mapping]]] = ..., is_last: _Optional[bool] = ..., names: _Optional[_Union[_catalog_pb2.Catalog, _Mapping]] = ...) -> None: ...

class NodeStatus(_message.Message):
    __slots__ = ("node_id", "az", "cluster_id", "catalog_version", "replicas", "connected_peers", "uptime_s", "pid", "connected_routers", "fault_injection", "faults", "damage", "disk_full", "cluster_level", "program_level", "compiled", "layout", "settings_json", "founders_met", "encryption", "routers", "throttling", "waiting_for_space", "first_directories", "detours", "hung_disk_operation", "has_slow_disk", "diverged", "latencies", "slow_nodes", "active_faults", "delays", "slow_disk_s_left", "awaited_founders")
    class WaitingForSpaceEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class FirstDirectoriesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class DetoursEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class DivergedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: Divergence
        def __init__(self, key: _Optional[int] = ..., value: _Optional[_Union[Divergence, _Mapping]] = ...) -> None: ...
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    AZ_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    CATALOG_VERSION_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    CONNECTED_PEERS_FIELD_NUMBER: _ClassVar[int]
    UPTIME_S_FIELD_NUMBER: _ClassVar[int]
    PID_FIELD_NUMBER: _ClassVar[int]
    CONNECTED_ROUTERS_FIELD_NUMBER: _ClassVar[int]
    FAULT_INJECTION_FIELD_NUMBER: _ClassVar[int]
    FAULTS_FIELD_NUMBER: _ClassVar[int]
    DAMAGE_FIELD_NUMBER: _ClassVar[int]
    DISK_FULL_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_LEVEL_FIELD_NUMBER: _ClassVar[int]
    PROGRAM_LEVEL_FIELD_NUMBER: _ClassVar[int]
    COMPILED_FIELD_NUMBER: _ClassVar[int]
    LAYOUT_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_JSON_FIELD_NUMBER: _ClassVar[int]
    FOUNDERS_MET_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    ROUTERS_FIELD_NUMBER: _ClassVar[int]
    THROTTLING_FIELD_NUMBER: _ClassVar[int]
    WAITING_FOR_SPACE_FIELD_NUMBER: _ClassVar[int]
    FIRST_DIRECTORIES_FIELD_NUMBER: _ClassVar[int]
    DETOURS_FIELD_NUMBER: _ClassVar[int]
    HUNG_DISK_OPERATION_FIELD_NUMBER: _ClassVar[int]
    HAS_SLOW_DISK_FIELD_NUMBER: _ClassVar[int]
    DIVERGED_FIELD_NUMBER: _ClassVar[int]
    LATENCIES_FIELD_NUMBER: _ClassVar[int]
    SLOW_NODES_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_FAULTS_FIELD_NUMBER: _ClassVar[int]
    DELAYS_FIELD_NUMBER: _ClassVar[int]
    SLOW_DISK_S_LEFT_FIELD_NUMBER: _ClassVar[int]
    AWAITED_FOUNDERS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    az: str
    cluster_id: str
    catalog_version: int
    replicas: _containers.RepeatedCompositeFieldContainer[ReplicaStatus]
    connected_peers: _containers.RepeatedScalarFieldContainer[str]
    uptime_s: float
    pid: int
    connected_routers: int
    fault_injection: bool
    faults: _containers.RepeatedScalarFieldContainer[str]
    damage: str
    disk_full: bool
    cluster_level: int
    program_level: int
    compiled: bool
    layout: _catalog_pb2.Catalog
    settings_json: bytes
    founders_met: _containers.RepeatedScalarFieldContainer[str]
    encryption: NodeEncryption
    routers: _containers.RepeatedCompositeFieldContainer[RouterVersion]
    throttling: _containers.RepeatedCompositeFieldContainer[_catalog_pb2.Throttling]
    waiting_for_space: _containers.ScalarMap[str, str]
    first_directories: _containers.ScalarMap[str, int]
    detours: _containers.ScalarMap[str, str]
    hung_disk_operation: str
    has_slow_disk: bool
    diverged: _containers.MessageMap[int, Divergence]
    latencies: LatencyReport
    slow_nodes: _containers.RepeatedScalarFieldContainer[str]
    active_faults: _containers.RepeatedCompositeFieldContainer[_faults_pb2.ActiveFault]
    delays: _catalog_pb2.Catalog
    slow_disk_s_left: int
    awaited_founders: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, node_id: _Optional[str] = ..., az: _Optional[str] = ..., cluster_id: _Optional[str] = ..., catalog_version: _Optional[int] = ..., replicas: _Optional[_Iterable[_Union[ReplicaStatus, _Mapping]]] = ..., connected_peers: _Optional[_Iterable[str]] = ..., uptime_s: _Optional[float] = ..., pid: _Optional[int] = ..., connected_routers: _Optional[int] = ..., fault_injection: _Optional[bool] = ..., faults: _Optional[_Iterable[str]] = ..., damage: _Optional[str] = ..., disk_full: _Optional[bool] = ..., cluster_level: _Optional[int] = ..., program_level: _Optional[int] = ..., compiled: _Optional[bool] = ..., layout: _Optional[_Union[_catalog_pb2.Catalog, _Mapping]] = ..., settings_json: _Optional[bytes] = ..., founders_met: _Optional[_Iterable[str]] = ..., encryption: _Optional[_Union[NodeEncryption, _Mapping]] = ..., routers: _Optional[_Iterable[_Union[RouterVersion, _Mapping]]] = ..., throttling: _Optional[_Iterable[_Union[_catalog_pb2.Throttling, _Mapping]]] = ..., waiting_for_space: _Optional[_Mapping[str, str]] = ..., first_directories: _Optional[_Mapping[str, int]] = ..., detours: _Optional[_Mapping[str, str]] = ..., hung_disk_operation: _Optional[str] = ..., has_slow_disk: _Optional[bool] = ..., diverged: _Optional[_Mapping[int, Divergence]] = ..., latencies: _Optional[_Union[LatencyReport, _Mapping]] = ..., slow_nodes: _Optional[_Iterable[str]] = ..., active_faults: _Optional[_Iterable[_Union[_faults_pb2.ActiveFault, _Mapping]]] = ..., delays: _Optional[_Union[_catalog_pb2.Catalog, _Mapping]] = ..., slow_disk_s_left: _Optional[int] = ..., awaited_founders: _Optional[_Iterable[str]] = ...) -> None: ...

class NodeEncryption(_message.Message):
    __slots__ = ("root_key_id", "is_rewriting", "problem")
    ROOT_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    IS_REWRITING_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    root_key_id: str
    is_rewriting: bool
    problem: str
    def __init__(self, root_key_id: _Optional[str] = ..., is_rewriting: _Optional[bool] = ..., problem: _Optional[str] = ...) -> None: ...

class TransferRequest(_message.Message):
    __slots__ = ("partition", "all", "target")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    partition: int
    all: bool
    target: str
    def __init__(self, partition: _Optional[int] = ..., all: _Optional[bool] = ..., target: _Optional[str] = ...) -> None: ...

class TransferReply(_message.Message):
    __slots__ = ("transferred", "still_leading")
    TRANSFERRED_FIELD_NUMBER: _ClassVar[int]
    STILL_LEADING_FIELD_NUMBER: _ClassVar[int]
    transferred: int
    still_leading: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, transferred: _Optional[int] = ..., still_leading: _Optional[_Iterable[int]] = ...) -> None: ...

class RouterVersion(_message.Message):
    __slots__ = ("router_id", "catalog_version", "level", "is_slow")
    ROUTER_ID_FIELD_NUMBER: _ClassVar[int]
    CATALOG_VERSION_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    IS_SLOW_FIELD_NUMBER: _ClassVar[int]
    router_id: str
    catalog_version: int
    level: int
    is_slow: bool
    def __init__(self, router_id: _Optional[str] = ..., catalog_version: _Optional[int] = ..., level: _Optional[int] = ..., is_slow: _Optional[bool] = ...) -> None: ...

class DroppedTable(_message.Message):
    __slots__ = ("table_id", "partition")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    partition: int
    def __init__(self, table_id: _Optional[int] = ..., partition: _Optional[int] = ...) -> None: ...

class IndexProgress(_message.Message):
    __slots__ = ("index_id", "partition", "backfilled")
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BACKFILLED_FIELD_NUMBER: _ClassVar[int]
    index_id: int
    partition: int
    backfilled: bool
    def __init__(self, index_id: _Optional[int] = ..., partition: _Optional[int] = ..., backfilled: _Optional[bool] = ...) -> None: ...

class SettledReplicas(_message.Message):
    __slots__ = ("partition", "replicas", "generation")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    partition: int
    replicas: _containers.RepeatedScalarFieldContainer[str]
    generation: int
    def __init__(self, partition: _Optional[int] = ..., replicas: _Optional[_Iterable[str]] = ..., generation: _Optional[int] = ...) -> None: ...

class StreamProgress(_message.Message):
    __slots__ = ("stream_id", "partition", "state")
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    stream_id: int
    partition: int
    state: _catalog_pb2.StreamState
    def __init__(self, stream_id: _Optional[int] = ..., partition: _Optional[int] = ..., state: _Optional[_Union[_catalog_pb2.StreamState, str]] = ...) -> None: ...

class NodeReport(_message.Message):
    __slots__ = ("node_id", "catalog_version", "routers", "dropped", "indexes", "settled", "level", "streams", "address", "holds_nothing", "wants_to_leave", "partition_bytes", "cluster_id", "free_bytes", "root_key_id", "encrypting", "purged_tables", "splits", "wanted_splits", "machine_id", "cpu_percent", "led", "disk", "is_relayed", "purge_round", "wants_whole_catalog")
    class PartitionBytesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: int
        def __init__(self, key: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CATALOG_VERSION_FIELD_NUMBER: _ClassVar[int]
    ROUTERS_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    INDEXES_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    HOLDS_NOTHING_FIELD_NUMBER: _ClassVar[int]
    WANTS_TO_LEAVE_FIELD_NUMBER: _ClassVar[int]
    PARTITION_BYTES_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    ROOT_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTING_FIELD_NUMBER: _ClassVar[int]
    PURGED_TABLES_FIELD_NUMBER: _ClassVar[int]
    SPLITS_FIELD_NUMBER: _ClassVar[int]
    WANTED_SPLITS_FIELD_NUMBER: _ClassVar[int]
    MACHINE_ID_FIELD_NUMBER: _ClassVar[int]
    CPU_PERCENT_FIELD_NUMBER: _ClassVar[int]
    LED_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    IS_RELAYED_FIELD_NUMBER: _ClassVar[int]
    PURGE_ROUND_FIELD_NUMBER: _ClassVar[int]
    WANTS_WHOLE_CATALOG_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    catalog_version: int
    routers: _containers.RepeatedCompositeFieldContainer[RouterVersion]
    dropped: _containers.RepeatedCompositeFieldContainer[DroppedTable]
    indexes: _containers.RepeatedCompositeFieldContainer[IndexProgress]
    settled: _containers.RepeatedCompositeFieldContainer[SettledReplicas]
    level: int
    streams: _containers.RepeatedCompositeFieldContainer[StreamProgress]
    address: str
    holds_nothing: bool
    wants_to_leave: bool
    partition_bytes: _containers.ScalarMap[int, int]
    cluster_id: str
    free_bytes: int
    root_key_id: str
    encrypting: _containers.RepeatedCompositeFieldContainer[EncryptionProgress]
    purged_tables: _containers.RepeatedScalarFieldContainer[int]
    splits: _containers.RepeatedCompositeFieldContainer[_catalog_pb2.SetSplit]
    wanted_splits: _containers.RepeatedCompositeFieldContainer[_catalog_pb2.SplitPartition]
    machine_id: str
    cpu_percent: int
    led: _containers.RepeatedCompositeFieldContainer[LedPartition]
    disk: DiskReport
    is_relayed: bool
    purge_round: float
    wants_whole_catalog: bool
    def __init__(self, node_id: _Optional[str] = ..., catalog_version: _Optional[int] = ..., routers: _Optional[_Iterable[_Union[RouterVersion, _Mapping]]] = ..., dropped: _Optional[_Iterable[_Union[DroppedTable, _Mapping]]] = ..., indexes: _Optional[_Iterable[_Union[IndexProgress, _Mapping]]] = ..., settled: _Optional[_Iterable[_Union[SettledReplicas, _Mapping]]] = ..., level: _Optional[int] = ..., streams: _Optional[_Iterable[_Union[StreamProgress, _Mapping]]] = ..., address: _Optional[str] = ..., holds_nothing: _Optional[bool] = ..., wants_to_leave: _Optional[bool] = ..., partition_bytes: _Optional[_Mapping[int, int]] = ..., cluster_id: _Optional[str] = ..., free_bytes: _Optional[int] = ..., root_key_id: _Optional[str] = ..., encrypting: _Optional[_Iterable[_Union[EncryptionProgress, _Mapping]]] = ..., purged_tables: _Optional[_Iterable[int]] = ..., splits: _Optional[_Iterable[_Union[_catalog_pb2.SetSplit, _Mapping]]] = ..., wanted_splits: _Optional[_Iterable[_Union[_catalog_pb2.SplitPartition, _Mapping]]] = ..., machine_id: _Optional[str] = ..., cpu_percent: _Optional[int] = ..., led: _Optional[_Iterable[_Union[LedPartition, _Mapping]]] = ..., disk: _Optional[_Union[DiskReport, _Mapping]] = ..., is_relayed: _Optional[bool] = ..., purge_round: _Optional[float] = ..., wants_whole_catalog: _Optional[bool] = ...) -> None: ...

class DiskReport(_message.Message):
    __slots__ = ("node_id", "file_system", "shortage")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    FILE_SYSTEM_FIELD_NUMBER: _ClassVar[int]
    SHORTAGE_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    file_system: str
    shortage: str
    def __init__(self, node_id: _Optional[str] = ..., file_system: _Optional[str] = ..., shortage: _Optional[str] = ...) -> None: ...

class LedPartition(_message.Message):
    __slots__ = ("partition", "membership_index", "has_new_voter", "copied_bytes", "entries_behind")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    MEMBERSHIP_INDEX_FIELD_NUMBER: _ClassVar[int]
    HAS_NEW_VOTER_FIELD_NUMBER: _ClassVar[int]
    COPIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_BEHIND_FIELD_NUMBER: _ClassVar[int]
    partition: int
    membership_index: int
    has_new_voter: bool
    copied_bytes: int
    entries_behind: int
    def __init__(self, partition: _Optional[int] = ..., membership_index: _Optional[int] = ..., has_new_voter: _Optional[bool] = ..., copied_bytes: _Optional[int] = ..., entries_behind: _Optional[int] = ...) -> None: ...

class EncryptionProgress(_message.Message):
    __slots__ = ("table_id", "partition")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    partition: int
    def __init__(self, table_id: _Optional[int] = ..., partition: _Optional[int] = ...) -> None: ...

class NodeReportReply(_message.Message):
    __slots__ = ("accepted", "catalog", "disks", "purge_round", "confirmed_terms")
    class ConfirmedTermsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: int
        def __init__(self, key: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    CATALOG_FIELD_NUMBER: _ClassVar[int]
    DISKS_FIELD_NUMBER: _ClassVar[int]
    PURGE_ROUND_FIELD_NUMBER: _ClassVar[int]
    CONFIRMED_TERMS_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    catalog: _catalog_pb2.Catalog
    disks: _containers.RepeatedCompositeFieldContainer[DiskReport]
    purge_round: float
    confirmed_terms: _containers.ScalarMap[int, int]
    def __init__(self, accepted: _Optional[bool] = ..., catalog: _Optional[_Union[_catalog_pb2.Catalog, _Mapping]] = ..., disks: _Optional[_Iterable[_Union[DiskReport, _Mapping]]] = ..., purge_round: _Optional[float] = ..., confirmed_terms: _Optional[_Mapping[int, int]] = ...) -> None: ...

class SweepRequest(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class SweepReply(_message.Message):
    __slots__ = ("deleted", "unswept", "swept", "children")
    DELETED_FIELD_NUMBER: _ClassVar[int]
    UNSWEPT_FIELD_NUMBER: _ClassVar[int]
    SWEPT_FIELD_NUMBER: _ClassVar[int]
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    deleted: int
    unswept: _containers.RepeatedScalarFieldContainer[int]
    swept: _containers.RepeatedScalarFieldContainer[int]
    children: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, deleted: _Optional[int] = ..., unswept: _Optional[_Iterable[int]] = ..., swept: _Optional[_Iterable[int]] = ..., children: _Optional[_Iterable[int]] = ...) -> None: ...

class TuneReply(_message.Message):
    __slots__ = ("accepted", "leader")
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    leader: str
    def __init__(self, accepted: _Optional[bool] = ..., leader: _Optional[str] = ...) -> None: ...

class IndexDelayRequest(_message.Message):
    __slots__ = ("index_delay_ms",)
    INDEX_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    index_delay_ms: int
    def __init__(self, index_delay_ms: _Optional[int] = ...) -> None: ...

class IndexDelayReply(_message.Message):
    __slots__ = ("accepted", "leader")
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    leader: str
    def __init__(self, accepted: _Optional[bool] = ..., leader: _Optional[str] = ...) -> None: ...

class MoveRequest(_message.Message):
    __slots__ = ("partition", "target_replicas")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    TARGET_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    partition: int
    target_replicas: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, partition: _Optional[int] = ..., target_replicas: _Optional[_Iterable[str]] = ...) -> None: ...

class MoveReply(_message.Message):
    __slots__ = ("accepted", "leader", "reason")
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    leader: str
    reason: str
    def __init__(self, accepted: _Optional[bool] = ..., leader: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class SplitRequest(_message.Message):
    __slots__ = ("partition", "first_hash")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_HASH_FIELD_NUMBER: _ClassVar[int]
    partition: int
    first_hash: bytes
    def __init__(self, partition: _Optional[int] = ..., first_hash: _Optional[bytes] = ...) -> None: ...

class SplitReply(_message.Message):
    __slots__ = ("accepted", "leader", "reason", "child")
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CHILD_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    leader: str
    reason: str
    child: int
    def __init__(self, accepted: _Optional[bool] = ..., leader: _Optional[str] = ..., reason: _Optional[str] = ..., child: _Optional[int] = ...) -> None: ...

class JoinRequest(_message.Message):
    __slots__ = ("node", "cluster_id", "level", "forwarded_by")
    NODE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    FORWARDED_BY_FIELD_NUMBER: _ClassVar[int]
    node: _catalog_pb2.Node
    cluster_id: str
    level: int
    forwarded_by: str
    def __init__(self, node: _Optional[_Union[_catalog_pb2.Node, _Mapping]] = ..., cluster_id: _Optional[str] = ..., level: _Optional[int] = ..., forwarded_by: _Optional[str] = ...) -> None: ...

class NodeReply(_message.Message):
    __slots__ = ("accepted", "leader", "reason", "layout")
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    LAYOUT_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    leader: str
    reason: str
    layout: _catalog_pb2.Catalog
    def __init__(self, accepted: _Optional[bool] = ..., leader: _Optional[str] = ..., reason: _Optional[str] = ..., layout: _Optional[_Union[_catalog_pb2.Catalog, _Mapping]] = ...) -> None: ...

class FinishUpgradeRequest(_message.Message):
    __slots__ = ("without",)
    WITHOUT_FIELD_NUMBER: _ClassVar[int]
    without: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, without: _Optional[_Iterable[str]] = ...) -> None: ...

class FinishUpgradeReply(_message.Message):
    __slots__ = ("accepted", "leader", "reason", "level")
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    leader: str
    reason: str
    level: int
    def __init__(self, accepted: _Optional[bool] = ..., leader: _Optional[str] = ..., reason: _Optional[str] = ..., level: _Optional[int] = ...) -> None: ...

class TransactionsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ItemPlace(_message.Message):
    __slots__ = ("region", "table", "key_json", "table_id", "key")
    REGION_FIELD_NUMBER: _ClassVar[int]
    TABLE_FIELD_NUMBER: _ClassVar[int]
    KEY_JSON_FIELD_NUMBER: _ClassVar[int]
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    region: str
    table: str
    key_json: bytes
    table_id: int
    key: bytes
    def __init__(self, region: _Optional[str] = ..., table: _Optional[str] = ..., key_json: _Optional[bytes] = ..., table_id: _Optional[int] = ..., key: _Optional[bytes] = ...) -> None: ...

class OpenTransaction(_message.Message):
    __slots__ = ("id", "partition", "partitions", "locked_ms", "items", "first_items")
    ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    LOCKED_MS_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    FIRST_ITEMS_FIELD_NUMBER: _ClassVar[int]
    id: bytes
    partition: int
    partitions: _containers.RepeatedScalarFieldContainer[int]
    locked_ms: int
    items: int
    first_items: _containers.RepeatedCompositeFieldContainer[ItemPlace]
    def __init__(self, id: _Optional[bytes] = ..., partition: _Optional[int] = ..., partitions: _Optional[_Iterable[int]] = ..., locked_ms: _Optional[int] = ..., items: _Optional[int] = ..., first_items: _Optional[_Iterable[_Union[ItemPlace, _Mapping]]] = ...) -> None: ...

class EndedTransaction(_message.Message):
    __slots__ = ("id", "partition", "time", "locked_ms", "ended_at_ms", "tables")
    ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    LOCKED_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    TABLES_FIELD_NUMBER: _ClassVar[int]
    id: bytes
    partition: int
    time: int
    locked_ms: int
    ended_at_ms: int
    tables: _containers.RepeatedCompositeFieldContainer[ItemPlace]
    def __init__(self, id: _Optional[bytes] = ..., partition: _Optional[int] = ..., time: _Optional[int] = ..., locked_ms: _Optional[int] = ..., ended_at_ms: _Optional[int] = ..., tables: _Optional[_Iterable[_Union[ItemPlace, _Mapping]]] = ...) -> None: ...

class ContendedItem(_message.Message):
    __slots__ = ("item", "conflicts")
    ITEM_FIELD_NUMBER: _ClassVar[int]
    CONFLICTS_FIELD_NUMBER: _ClassVar[int]
    item: ItemPlace
    conflicts: int
    def __init__(self, item: _Optional[_Union[ItemPlace, _Mapping]] = ..., conflicts: _Optional[int] = ...) -> None: ...

class TransactionsReply(_message.Message):
    __slots__ = ("node_id", "cluster_id", "led_partitions", "open_count", "open", "ended", "contended", "conflicts", "recovered")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    LED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    OPEN_COUNT_FIELD_NUMBER: _ClassVar[int]
    OPEN_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    CONTENDED_FIELD_NUMBER: _ClassVar[int]
    CONFLICTS_FIELD_NUMBER: _ClassVar[int]
    RECOVERED_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    cluster_id: str
    led_partitions: _containers.RepeatedScalarFieldContainer[int]
    open_count: int
    open: _containers.RepeatedCompositeFieldContainer[OpenTransaction]
    ended: _containers.RepeatedCompositeFieldContainer[EndedTransaction]
    contended: _containers.RepeatedCompositeFieldContainer[ContendedItem]
    conflicts: int
    recovered: int
    def __init__(self, node_id: _Optional[str] = ..., cluster_id: _Optional[str] = ..., led_partitions: _Optional[_Iterable[int]] = ..., open_count: _Optional[int] = ..., open: _Optional[_Iterable[_Union[OpenTransaction, _Mapping]]] = ..., ended: _Optional[_Iterable[_Union[EndedTransaction, _Mapping]]] = ..., contended: _Optional[_Iterable[_Union[ContendedItem, _Mapping]]] = ..., conflicts: _Optional[int] = ..., recovered: _Optional[int] = ...) -> None: ...

class RelayHello(_message.Message):
    __slots__ = ("sender", "cluster_id", "target", "method", "is_relayed")
    SENDER_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    METHOD_FIELD_NUMBER: _ClassVar[int]
    IS_RELAYED_FIELD_NUMBER: _ClassVar[int]
    sender: str
    cluster_id: str
    target: str
    method: str
    is_relayed: bool
    def __init__(self, sender: _Optional[str] = ..., cluster_id: _Optional[str] = ..., target: _Optional[str] = ..., method: _Optional[str] = ..., is_relayed: _Optional[bool] = ...) -> None: ...

class RelayFrame(_message.Message):
    __slots__ = ("hello", "body")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    hello: RelayHello
    body: bytes
    def __init__(self, hello: _Optional[_Union[RelayHello, _Mapping]] = ..., body: _Optional[bytes] = ...) -> None: ...
