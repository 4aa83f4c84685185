from wire import catalog_pb2 as _catalog_pb2
from wire import data_pb2 as _data_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Mutation(_message.Message):
    __slots__ = ("table_id", "key", "item", "deleted", "request_id", "local_writes", "index_changes", "rows", "vote", "end", "applied_everywhere", "is_expiry", "is_verdict", "merge")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ITEM_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    LOCAL_WRITES_FIELD_NUMBER: _ClassVar[int]
    INDEX_CHANGES_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    VOTE_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    APPLIED_EVERYWHERE_FIELD_NUMBER: _ClassVar[int]
    IS_EXPIRY_FIELD_NUMBER: _ClassVar[int]
    IS_VERDICT_FIELD_NUMBER: _ClassVar[int]
    MERGE_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    key: bytes
    item: bytes
    deleted: bool
    request_id: bytes
    local_writes: _containers.RepeatedCompositeFieldContainer[LocalWrite]
    index_changes: _containers.RepeatedCompositeFieldContainer[IndexChange]
    rows: _data_pb2.Rows
    vote: TransactionVote
    end: TransactionEnd
    applied_everywhere: _containers.RepeatedScalarFieldContainer[bytes]
    is_expiry: bool
    is_verdict: bool
    merge: _data_pb2.Merge
    def __init__(self, table_id: _Optional[int] = ..., key: _Optional[bytes] = ..., item: _Optional[bytes] = ..., deleted: _Optional[bool] = ..., request_id: _Optional[bytes] = ..., local_writes: _Optional[_Iterable[_Union[LocalWrite, _Mapping]]] = ..., index_changes: _Optional[_Iterable[_Union[IndexChange, _Mapping]]] = ..., rows: _Optional[_Union[_data_pb2.Rows, _Mapping]] = ..., vote: _Optional[_Union[TransactionVote, _Mapping]] = ..., end: _Optional[_Union[TransactionEnd, _Mapping]] = ..., applied_everywhere: _Optional[_Iterable[bytes]] = ..., is_expiry: _Optional[bool] = ..., is_verdict: _Optional[bool] = ..., merge: _Optional[_Union[_data_pb2.Merge, _Mapping]] = ...) -> None: ...

class TransactionVote(_message.Message):
    __slots__ = ("id", "partitions", "writes", "checks", "token", "answer")
    ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    WRITES_FIELD_NUMBER: _ClassVar[int]
    CHECKS_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    id: bytes
    partitions: _containers.RepeatedScalarFieldContainer[int]
    writes: _containers.RepeatedCompositeFieldContainer[Mutation]
    checks: _containers.RepeatedCompositeFieldContainer[ItemKey]
    token: _data_pb2.TokenClaim
    answer: _data_pb2.TransactionAnswer
    def __init__(self, id: _Optional[bytes] = ..., partitions: _Optional[_Iterable[int]] = ..., writes: _Optional[_Iterable[_Union[Mutation, _Mapping]]] = ..., checks: _Optional[_Iterable[_Union[ItemKey, _Mapping]]] = ..., token: _Optional[_Union[_data_pb2.TokenClaim, _Mapping]] = ..., answer: _Optional[_Union[_data_pb2.TransactionAnswer, _Mapping]] = ...) -> None: ...

class ItemKey(_message.Message):
    __slots__ = ("table_id", "key")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    key: bytes
    def __init__(self, table_id: _Optional[int] = ..., key: _Optional[bytes] = ...) -> None: ...

class TransactionEnd(_message.Message):
    __slots__ = ("id", "time", "effects")
    ID_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    EFFECTS_FIELD_NUMBER: _ClassVar[int]
    id: bytes
    time: int
    effects: _containers.RepeatedCompositeFieldContainer[IndexEffects]
    def __init__(self, id: _Optional[bytes] = ..., time: _Optional[int] = ..., effects: _Optional[_Iterable[_Union[IndexEffects, _Mapping]]] = ...) -> None: ...

class IndexEffects(_message.Message):
    __slots__ = ("local_writes", "index_changes")
    LOCAL_WRITES_FIELD_NUMBER: _ClassVar[int]
    INDEX_CHANGES_FIELD_NUMBER: _ClassVar[int]
    local_writes: _containers.RepeatedCompositeFieldContainer[LocalWrite]
    index_changes: _containers.RepeatedCompositeFieldContainer[IndexChange]
    def __init__(self, local_writes: _Optional[_Iterable[_Union[LocalWrite, _Mapping]]] = ..., index_changes: _Optional[_Iterable[_Union[IndexChange, _Mapping]]] = ...) -> None: ...

class TransactionRow(_message.Message):
    __slots__ = ("vote", "closed_at")
    VOTE_FIELD_NUMBER: _ClassVar[int]
    CLOSED_AT_FIELD_NUMBER: _ClassVar[int]
    vote: TransactionVote
    closed_at: int
    def __init__(self, vote: _Optional[_Union[TransactionVote, _Mapping]] = ..., closed_at: _Optional[int] = ...) -> None: ...

class TokenRow(_message.Message):
    __slots__ = ("digest", "id", "time", "partitions")
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    digest: bytes
    id: bytes
    time: int
    partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, digest: _Optional[bytes] = ..., id: _Optional[bytes] = ..., time: _Optional[int] = ..., partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class RememberedAnswers(_message.Message):
    __slots__ = ("answers",)
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    answers: _containers.RepeatedCompositeFieldContainer[RememberedAnswer]
    def __init__(self, answers: _Optional[_Iterable[_Union[RememberedAnswer, _Mapping]]] = ...) -> None: ...

class RememberedAnswer(_message.Message):
    __slots__ = ("place", "answer")
    PLACE_FIELD_NUMBER: _ClassVar[int]
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    place: int
    answer: _data_pb2.Result
    def __init__(self, place: _Optional[int] = ..., answer: _Optional[_Union[_data_pb2.Result, _Mapping]] = ...) -> None: ...

class LocalWrite(_message.Message):
    __slots__ = ("index_id", "key", "value", "deleted")
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    index_id: int
    key: bytes
    value: bytes
    deleted: bool
    def __init__(self, index_id: _Optional[int] = ..., key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., deleted: _Optional[bool] = ...) -> None: ...

class IndexChange(_message.Message):
    __slots__ = ("index_id", "key", "item", "deleted", "target", "sequence", "is_encrypted")
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ITEM_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    IS_ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    index_id: int
    key: bytes
    item: bytes
    deleted: bool
    target: int
    sequence: int
    is_encrypted: bool
    def __init__(self, index_id: _Optional[int] = ..., key: _Optional[bytes] = ..., item: _Optional[bytes] = ..., deleted: _Optional[bool] = ..., target: _Optional[int] = ..., sequence: _Optional[int] = ..., is_encrypted: _Optional[bool] = ...) -> None: ...

class BeginIndex(_message.Message):
    __slots__ = ("table_id", "index", "backfill", "partition_key", "sort_key")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    BACKFILL_FIELD_NUMBER: _ClassVar[int]
    PARTITION_KEY_FIELD_NUMBER: _ClassVar[int]
    SORT_KEY_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    index: _catalog_pb2.Index
    backfill: bool
    partition_key: _catalog_pb2.KeyAttribute
    sort_key: _catalog_pb2.KeyAttribute
    def __init__(self, table_id: _Optional[int] = ..., index: _Optional[_Union[_catalog_pb2.Index, _Mapping]] = ..., backfill: _Optional[bool] = ..., partition_key: _Optional[_Union[_catalog_pb2.KeyAttribute, _Mapping]] = ..., sort_key: _Optional[_Union[_catalog_pb2.KeyAttribute, _Mapping]] = ...) -> None: ...

class Backfill(_message.Message):
    __slots__ = ("cursor", "done", "done_sequence")
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    DONE_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    cursor: bytes
    done: bool
    done_sequence: int
    def __init__(self, cursor: _Optional[bytes] = ..., done: _Optional[bool] = ..., done_sequence: _Optional[int] = ...) -> None: ...

class BackfillStep(_message.Message):
    __slots__ = ("index_id", "cursor", "done", "index_changes")
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    INDEX_CHANGES_FIELD_NUMBER: _ClassVar[int]
    index_id: int
    cursor: bytes
    done: bool
    index_changes: _containers.RepeatedCompositeFieldContainer[IndexChange]
    def __init__(self, index_id: _Optional[int] = ..., cursor: _Optional[bytes] = ..., done: _Optional[bool] = ..., index_changes: _Optional[_Iterable[_Union[IndexChange, _Mapping]]] = ...) -> None: ...

class OutboxTrim(_message.Message):
    __slots__ = ("target", "sequences")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    target: int
    sequences: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, target: _Optional[int] = ..., sequences: _Optional[_Iterable[int]] = ...) -> None: ...

class IndexFeed(_message.Message):
    __slots__ = ("source", "index_changes")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    INDEX_CHANGES_FIELD_NUMBER: _ClassVar[int]
    source: int
    index_changes: _containers.RepeatedCompositeFieldContainer[IndexChange]
    def __init__(self, source: _Optional[int] = ..., index_changes: _Optional[_Iterable[_Union[IndexChange, _Mapping]]] = ...) -> None: ...

class TargetSplit(_message.Message):
    __slots__ = ("target", "children")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    target: int
    children: _containers.RepeatedCompositeFieldContainer[_data_pb2.ChildRange]
    def __init__(self, target: _Optional[int] = ..., children: _Optional[_Iterable[_Union[_data_pb2.ChildRange, _Mapping]]] = ...) -> None: ...

class Split(_message.Message):
    __slots__ = ("child", "first_hash", "end", "parent_first_hash", "voters", "term", "index", "hybrid_time", "child_exists")
    CHILD_FIELD_NUMBER: _ClassVar[int]
    FIRST_HASH_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIRST_HASH_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    HYBRID_TIME_FIELD_NUMBER: _ClassVar[int]
    CHILD_EXISTS_FIELD_NUMBER: _ClassVar[int]
    child: int
    first_hash: bytes
    end: bytes
    parent_first_hash: bytes
    voters: _containers.RepeatedScalarFieldContainer[str]
    term: int
    index: int
    hybrid_time: int
    child_exists: bool
    def __init__(self, child: _Optional[int] = ..., first_hash: _Optional[bytes] = ..., end: _Optional[bytes] = ..., parent_first_hash: _Optional[bytes] = ..., voters: _Optional[_Iterable[str]] = ..., term: _Optional[int] = ..., index: _Optional[int] = ..., hybrid_time: _Optional[int] = ..., child_exists: _Optional[bool] = ...) -> None: ...

class LineageRecord(_message.Message):
    __slots__ = ("first_hash", "end", "parent", "birth_time", "waits_for_parent", "children")
    FIRST_HASH_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    BIRTH_TIME_FIELD_NUMBER: _ClassVar[int]
    WAITS_FOR_PARENT_FIELD_NUMBER: _ClassVar[int]
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    first_hash: bytes
    end: bytes
    parent: int
    birth_time: int
    waits_for_parent: bool
    children: _containers.RepeatedCompositeFieldContainer[Split]
    def __init__(self, first_hash: _Optional[bytes] = ..., end: _Optional[bytes] = ..., parent: _Optional[int] = ..., birth_time: _Optional[int] = ..., waits_for_parent: _Optional[bool] = ..., children: _Optional[_Iterable[_Union[Split, _Mapping]]] = ...) -> None: ...

class DropTable(_message.Message):
    __slots__ = ("table_id",)
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    def __init__(self, table_id: _Optional[int] = ...) -> None: ...

class EncryptTable(_message.Message):
    __slots__ = ("table_id", "partition_key_type", "is_final")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_KEY_TYPE_FIELD_NUMBER: _ClassVar[int]
    IS_FINAL_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    partition_key_type: _catalog_pb2.KeyType
    is_final: bool
    def __init__(self, table_id: _Optional[int] = ..., partition_key_type: _Optional[_Union[_catalog_pb2.KeyType, str]] = ..., is_final: _Optional[bool] = ...) -> None: ...

class StreamCommand(_message.Message):
    __slots__ = ("stream_id", "open", "roll_over", "close", "trim", "drop", "has_base", "horizon", "seal", "pause", "resume", "shard_start")
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    OPEN_FIELD_NUMBER: _ClassVar[int]
    ROLL_OVER_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    TRIM_FIELD_NUMBER: _ClassVar[int]
    DROP_FIELD_NUMBER: _ClassVar[int]
    HAS_BASE_FIELD_NUMBER: _ClassVar[int]
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    SEAL_FIELD_NUMBER: _ClassVar[int]
    PAUSE_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    SHARD_START_FIELD_NUMBER: _ClassVar[int]
    stream_id: int
    open: _data_pb2.StreamShards
    roll_over: int
    close: bool
    trim: int
    drop: bool
    has_base: bool
    horizon: int
    seal: bool
    pause: bool
    resume: bool
    shard_start: int
    def __init__(self, stream_id: _Optional[int] = ..., open: _Optional[_Union[_data_pb2.StreamShards, _Mapping]] = ..., roll_over: _Optional[int] = ..., close: _Optional[bool] = ..., trim: _Optional[int] = ..., drop: _Optional[bool] = ..., has_base: _Optional[bool] = ..., horizon: _Optional[int] = ..., seal: _Optional[bool] = ..., pause: _Optional[bool] = ..., resume: _Optional[bool] = ..., shard_start: _Optional[int] = ...) -> None: ...

class LogEntry(_message.Message):
    __slots__ = ("version", "hybrid_time", "mutations", "drop_tables", "catalog_commands", "begin_indexes", "backfill_steps", "outbox_trims", "feeds", "answers", "is_plain", "stream_commands", "encrypt_tables", "split", "target_splits", "parent_delivered", "comparison_ids")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    HYBRID_TIME_FIELD_NUMBER: _ClassVar[int]
    MUTATIONS_FIELD_NUMBER: _ClassVar[int]
    DROP_TABLES_FIELD_NUMBER: _ClassVar[int]
    CATALOG_COMMANDS_FIELD_NUMBER: _ClassVar[int]
    BEGIN_INDEXES_FIELD_NUMBER: _ClassVar[int]
    BACKFILL_STEPS_FIELD_NUMBER: _ClassVar[int]
    OUTBOX_TRIMS_FIELD_NUMBER: _ClassVar[int]
    FEEDS_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    IS_PLAIN_FIELD_NUMBER: _ClassVar[int]
    STREAM_COMMANDS_FIELD_NUMBER: _ClassVar[int]
    ENCRYPT_TABLES_FIELD_NUMBER: _ClassVar[int]
    SPLIT_FIELD_NUMBER: _ClassVar[int]
    TARGET_SPLITS_FIELD_NUMBER: _ClassVar[int]
    PARENT_DELIVERED_FIELD_NUMBER: _ClassVar[int]
    COMPARISON_IDS_FIELD_NUMBER: _ClassVar[int]
    version: int
    hybrid_time: int
    mutations: _containers.RepeatedCompositeFieldContainer[Mutation]
    drop_tables: _containers.RepeatedCompositeFieldContainer[DropTable]
    catalog_commands: _containers.RepeatedCompositeFieldContainer[_catalog_pb2.CatalogCommand]
    begin_indexes: _containers.RepeatedCompositeFieldContainer[BeginIndex]
    backfill_steps: _containers.RepeatedCompositeFieldContainer[BackfillStep]
    outbox_trims: _containers.RepeatedCompositeFieldContainer[OutboxTrim]
    feeds: _containers.RepeatedCompositeFieldContainer[IndexFeed]
    answers: _containers.RepeatedCompositeFieldContainer[RememberedAnswer]
    is_plain: bool
    stream_commands: _containers.RepeatedCompositeFieldContainer[StreamCommand]
    encrypt_tables: _containers.RepeatedCompositeFieldContainer[EncryptTable]
    split: Split
    target_splits: _containers.RepeatedCompositeFieldContainer[TargetSplit]
    parent_delivered: bool
    comparison_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, version: _Optional[int] = ..., hybrid_time: _Optional[int] = ..., mutations: _Optional[_Iterable[_Union[Mutation, _Mapping]]] = ..., drop_tables: _Optional[_Iterable[_Union[DropTable, _Mapping]]] = ..., catalog_commands: _Optional[_Iterable[_Union[_catalog_pb2.CatalogCommand, _Mapping]]] = ..., begin_indexes: _Optional[_Iterable[_Union[BeginIndex, _Mapping]]] = ..., backfill_steps: _Optional[_Iterable[_Union[BackfillStep, _Mapping]]] = ..., outbox_trims: _Optional[_Iterable[_Union[OutboxTrim, _Mapping]]] = ..., feeds: _Optional[_Iterable[_Union[IndexFeed, _Mapping]]] = ..., answers: _Optional[_Iterable[_Union[RememberedAnswer, _Mapping]]] = ..., is_plain: _Optional[bool] = ..., stream_commands: _Optional[_Iterable[_Union[StreamCommand, _Mapping]]] = ..., encrypt_tables: _Optional[_Iterable[_Union[EncryptTable, _Mapping]]] = ..., split: _Optional[_Union[Split, _Mapping]] = ..., target_splits: _Optional[_Iterable[_Union[TargetSplit, _Mapping]]] = ..., parent_delivered: _Optional[bool] = ..., comparison_ids: _Optional[_Iterable[int]] = ...) -> None: ...
