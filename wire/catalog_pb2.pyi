from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class TableState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TABLE_STATE_UNSPECIFIED: _ClassVar[TableState]
    TABLE_CREATING: _ClassVar[TableState]
    TABLE_ACTIVE: _ClassVar[TableState]
    TABLE_DELETING: _ClassVar[TableState]

class KeyType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    KEY_TYPE_UNSPECIFIED: _ClassVar[KeyType]
    KEY_S: _ClassVar[KeyType]
    KEY_N: _ClassVar[KeyType]
    KEY_B: _ClassVar[KeyType]

class IndexKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    INDEX_KIND_UNSPECIFIED: _ClassVar[IndexKind]
    INDEX_LOCAL: _ClassVar[IndexKind]
    INDEX_GLOBAL: _ClassVar[IndexKind]
    INDEX_COLLECTION_SIZES: _ClassVar[IndexKind]

class IndexState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    INDEX_STATE_UNSPECIFIED: _ClassVar[IndexState]
    INDEX_CREATING: _ClassVar[IndexState]
    INDEX_BACKFILLING: _ClassVar[IndexState]
    INDEX_ACTIVE: _ClassVar[IndexState]
    INDEX_DELETING: _ClassVar[IndexState]

class ProjectionKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PROJECTION_KIND_UNSPECIFIED: _ClassVar[ProjectionKind]
    PROJECT_ALL: _ClassVar[ProjectionKind]
    PROJECT_KEYS_ONLY: _ClassVar[ProjectionKind]
    PROJECT_INCLUDE: _ClassVar[ProjectionKind]

class EncryptionState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NOT_ENCRYPTED: _ClassVar[EncryptionState]
    ENCRYPTION_STARTING: _ClassVar[EncryptionState]
    ENCRYPTION_REINDEXING: _ClassVar[EncryptionState]
    ENCRYPTION_PURGING: _ClassVar[EncryptionState]
    ENCRYPTED: _ClassVar[EncryptionState]

class ArchivalState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NOT_ARCHIVED: _ClassVar[ArchivalState]
    ARCHIVAL_BACKING_UP: _ClassVar[ArchivalState]
    ARCHIVAL_DROPPING: _ClassVar[ArchivalState]
    ARCHIVED: _ClassVar[ArchivalState]

class MemberState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MEMBER_CREATING: _ClassVar[MemberState]
    MEMBER_ACTIVE: _ClassVar[MemberState]
    MEMBER_LEAVING: _ClassVar[MemberState]
    MEMBER_GONE: _ClassVar[MemberState]

class StreamState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STREAM_STATE_UNSPECIFIED: _ClassVar[StreamState]
    STREAM_ENABLING: _ClassVar[StreamState]
    STREAM_ENABLED: _ClassVar[StreamState]
    STREAM_DISABLING: _ClassVar[StreamState]
    STREAM_DISABLED: _ClassVar[StreamState]

class NodeState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_ACTIVE: _ClassVar[NodeState]
    NODE_JOINING: _ClassVar[NodeState]
    NODE_DRAINING: _ClassVar[NodeState]
    NODE_LEAVING: _ClassVar[NodeState]

class SplitReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SPLIT_BY_COMMAND: _ClassVar[SplitReason]
    SPLIT_BY_SIZE: _ClassVar[SplitReason]
    SPLIT_BY_LOAD: _ClassVar[SplitReason]
    SPLIT_BY_THROTTLING: _ClassVar[SplitReason]

class Tunable(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TUNABLE_UNSPECIFIED: _ClassVar[Tunable]
    REPLICA_DELAY_MS: _ClassVar[Tunable]
    INDEX_WAIT_MS: _ClassVar[Tunable]
    STREAM_DELAY_MS: _ClassVar[Tunable]
    STREAM_RETENTION_MS: _ClassVar[Tunable]

class NodeChange(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_CHANGE_UNSPECIFIED: _ClassVar[NodeChange]
    DRAIN_NODE: _ClassVar[NodeChange]
    REMOVE_NODE: _ClassVar[NodeChange]
    RESUME_NODE: _ClassVar[NodeChange]
    ACTIVATE_NODE: _ClassVar[NodeChange]
    MARK_NODE_LOST: _ClassVar[NodeChange]
    MARK_NODE_FOUND: _ClassVar[NodeChange]
    FORGET_NODE: _ClassVar[NodeChange]
    SET_NODE_ADDRESS: _ClassVar[NodeChange]
    MARK_NODE_FULL: _ClassVar[NodeChange]
    MARK_NODE_NOT_FULL: _ClassVar[NodeChange]

class CatalogOutcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CATALOG_OUTCOME_UNSPECIFIED: _ClassVar[CatalogOutcome]
    CATALOG_OK: _ClassVar[CatalogOutcome]
    CATALOG_TABLE_EXISTS: _ClassVar[CatalogOutcome]
    CATALOG_TABLE_NOT_FOUND: _ClassVar[CatalogOutcome]
    CATALOG_TABLE_NOT_ACTIVE: _ClassVar[CatalogOutcome]
    CATALOG_LIMIT_EXCEEDED: _ClassVar[CatalogOutcome]
    CATALOG_ALREADY_BOOTSTRAPPED: _ClassVar[CatalogOutcome]
    CATALOG_CONFLICT: _ClassVar[CatalogOutcome]
    CATALOG_PARTITION_NOT_FOUND: _ClassVar[CatalogOutcome]
    CATALOG_REPLICAS_REFUSED: _ClassVar[CatalogOutcome]
    CATALOG_NODE_REFUSED: _ClassVar[CatalogOutcome]
    CATALOG_SPLIT_REFUSED: _ClassVar[CatalogOutcome]
TABLE_STATE_UNSPECIFIED: TableState
TABLE_CREATING: TableState
TABLE_ACTIVE: TableState
TABLE_DELETING: TableState
KEY_TYPE_UNSPECIFIED: KeyType
KEY_S: KeyType
KEY_N: KeyType
KEY_B: KeyType
INDEX_KIND_UNSPECIFIED: IndexKind
INDEX_LOCAL: IndexKind
INDEX_GLOBAL: IndexKind
INDEX_COLLECTION_SIZES: IndexKind
INDEX_STATE_UNSPECIFIED: IndexState
INDEX_CREATING: IndexState
INDEX_BACKFILLING: IndexState
INDEX_ACTIVE: IndexState
INDEX_DELETING: IndexState
PROJECTION_KIND_UNSPECIFIED: ProjectionKind
PROJECT_ALL: ProjectionKind
PROJECT_KEYS_ONLY: ProjectionKind
PROJECT_INCLUDE: ProjectionKind
NOT_ENCRYPTED: EncryptionState
ENCRYPTION_STARTING: EncryptionState
ENCRYPTION_REINDEXING: EncryptionState
ENCRYPTION_PURGING: EncryptionState
ENCRYPTED: EncryptionState
NOT_ARCHIVED: ArchivalState
ARCHIVAL_BACKING_UP: ArchivalState
ARCHIVAL_DROPPING: ArchivalState
ARCHIVED: ArchivalState
MEMBER_CREATING: MemberState
MEMBER_ACTIVE: MemberState
MEMBER_LEAVING: MemberState
MEMBER_GONE: MemberState
STREAM_STATE_UNSPECIFIED: StreamState
STREAM_ENABLING: StreamState
STREAM_ENABLED: StreamState
STREAM_DISABLING: StreamState
STREAM_DISABLED: StreamState
NODE_ACTIVE: NodeState
NODE_JOINING: NodeState
NODE_DRAINING: NodeState
NODE_LEAVING: NodeState
SPLIT_BY_COMMAND: SplitReason
SPLIT_BY_SIZE: SplitReason
SPLIT_BY_LOAD: SplitReason
SPLIT_BY_THROTTLING: SplitReason
TUNABLE_UNSPECIFIED: Tunable
REPLICA_DELAY_MS: Tunable
INDEX_WAIT_MS: Tunable
STREAM_DELAY_MS: Tunable
STREAM_RETENTION_MS: Tunable
NODE_CHANGE_UNSPECIFIED: NodeChange
DRAIN_NODE: NodeChange
REMOVE_NODE: NodeChange
RESUME_NODE: NodeChange
ACTIVATE_NODE: NodeChange
MARK_NODE_LOST: NodeChange
MARK_NODE_FOUND: NodeChange
FORGET_NODE: NodeChange
SET_NODE_ADDRESS: NodeChange
MARK_NODE_FULL: NodeChange
MARK_NODE_NOT_FULL: NodeChange
CATALOG_OUTCOME_UNSPECIFIED: CatalogOutcome
CATALOG_OK: CatalogOutcome
CATALOG_TABLE_EXISTS: CatalogOutcome
CATALOG_TABLE_NOT_FOUND: CatalogOutcome
CATALOG_TABLE_NOT_ACTIVE: CatalogOutcome
CATALOG_LIMIT_EXCEEDED: CatalogOutcome
CATALOG_ALREADY_BOOTSTRAPPED: CatalogOutcome
CATALOG_CONFLICT: CatalogOutcome
CATALOG_PARTITION_NOT_FOUND: CatalogOutcome
CATALOG_REPLICAS_REFUSED: CatalogOutcome
CATALOG_NODE_REFUSED: CatalogOutcome
CATALOG_SPLIT_REFUSED: CatalogOutcome

class KeyAttribute(_message.Message):
    __slots__ = ("name", "type")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    name: str
    type: KeyType
    def __init__(self, name: _Optional[str] = ..., type: _Optional[_Union[KeyType, str]] = ...) -> None: ...

class Index(_message.Message):
    __slots__ = ("index_id", "name", "kind", "partition_keys", "sort_keys", "projection", "included", "state", "settings_json", "hash_key", "replaces", "keeps_ring_hash", "vector")
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    PARTITION_KEYS_FIELD_NUMBER: _ClassVar[int]
    SORT_KEYS_FIELD_NUMBER: _ClassVar[int]
    PROJECTION_FIELD_NUMBER: _ClassVar[int]
    INCLUDED_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_JSON_FIELD_NUMBER: _ClassVar[int]
    HASH_KEY_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    KEEPS_RING_HASH_FIELD_NUMBER: _ClassVar[int]
    VECTOR_FIELD_NUMBER: _ClassVar[int]
    index_id: int
    name: str
    kind: IndexKind
    partition_keys: _containers.RepeatedCompositeFieldContainer[KeyAttribute]
    sort_keys: _containers.RepeatedCompositeFieldContainer[KeyAttribute]
    projection: ProjectionKind
    included: _containers.RepeatedScalarFieldContainer[str]
    state: IndexState
    settings_json: bytes
    hash_key: bytes
    replaces: int
    keeps_ring_hash: bool
    vector: VectorIndex
    def __init__(self, index_id: _Optional[int] = ..., name: _Optional[str] = ..., kind: _Optional[_Union[IndexKind, str]] = ..., partition_keys: _Optional[_Iterable[_Union[KeyAttribute, _Mapping]]] = ..., sort_keys: _Optional[_Iterable[_Union[KeyAttribute, _Mapping]]] = ..., projection: _Optional[_Union[ProjectionKind, str]] = ..., included: _Optional[_Iterable[str]] = ..., state: _Optional[_Union[IndexState, str]] = ..., settings_json: _Optional[bytes] = ..., hash_key: _Optional[bytes] = ..., replaces: _Optional[int] = ..., keeps_ring_hash: _Optional[bool] = ..., vector: _Optional[_Union[VectorIndex, _Mapping]] = ...) -> None: ...

class VectorIndex(_message.Message):
    __slots__ = ("attribute", "dimensions", "distance", "schema", "hash_name")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    DIMENSIONS_FIELD_NUMBER: _ClassVar[int]
    DISTANCE_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    HASH_NAME_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    dimensions: int
    distance: str
    schema: _containers.RepeatedCompositeFieldContainer[KeyAttribute]
    hash_name: str
    def __init__(self, attribute: _Optional[str] = ..., dimensions: _Optional[int] = ..., distance: _Optional[str] = ..., schema: _Optional[_Iterable[_Union[KeyAttribute, _Mapping]]] = ..., hash_name: _Optional[str] = ...) -> None: ...

class TableKey(_message.Message):
    __slots__ = ("arn", "data_key", "wrapped_data_key", "is_external")
    ARN_FIELD_NUMBER: _ClassVar[int]
    DATA_KEY_FIELD_NUMBER: _ClassVar[int]
    WRAPPED_DATA_KEY_FIELD_NUMBER: _ClassVar[int]
    IS_EXTERNAL_FIELD_NUMBER: _ClassVar[int]
    arn: str
    data_key: bytes
    wrapped_data_key: bytes
    is_external: bool
    def __init__(self, arn: _Optional[str] = ..., data_key: _Optional[bytes] = ..., wrapped_data_key: _Optional[bytes] = ..., is_external: _Optional[bool] = ...) -> None: ...

class KeyProblem(_message.Message):
    __slots__ = ("code", "message", "since_ms", "archival", "archived_at_ms", "backup_id")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    ARCHIVAL_FIELD_NUMBER: _ClassVar[int]
    ARCHIVED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    BACKUP_ID_FIELD_NUMBER: _ClassVar[int]
    code: str
    message: str
    since_ms: int
    archival: ArchivalState
    archived_at_ms: int
    backup_id: str
    def __init__(self, code: _Optional[str] = ..., message: _Optional[str] = ..., since_ms: _Optional[int] = ..., archival: _Optional[_Union[ArchivalState, str]] = ..., archived_at_ms: _Optional[int] = ..., backup_id: _Optional[str] = ...) -> None: ...

class ClusterEncryption(_message.Message):
    __slots__ = ("root_key_id", "encrypts_all", "secret", "request", "nodes_without_key")
    ROOT_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTS_ALL_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    NODES_WITHOUT_KEY_FIELD_NUMBER: _ClassVar[int]
    root_key_id: str
    encrypts_all: bool
    secret: bytes
    request: RequestEncryption
    nodes_without_key: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, root_key_id: _Optional[str] = ..., encrypts_all: _Optional[bool] = ..., secret: _Optional[bytes] = ..., request: _Optional[_Union[RequestEncryption, _Mapping]] = ..., nodes_without_key: _Optional[_Iterable[str]] = ...) -> None: ...

class Table(_message.Message):
    __slots__ = ("table_id", "name", "region", "state", "partition_key", "sort_key", "created_at_ms", "uuid", "settings_json", "indexes", "revision", "has_unsettled_stream", "recordings", "load_job_json", "was_loaded", "global_table", "encryption", "hash_key", "key", "key_problem", "has_plaintext_archive", "change_ids")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    PARTITION_KEY_FIELD_NUMBER: _ClassVar[int]
    SORT_KEY_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UUID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_JSON_FIELD_NUMBER: _ClassVar[int]
    INDEXES_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    HAS_UNSETTLED_STREAM_FIELD_NUMBER: _ClassVar[int]
    RECORDINGS_FIELD_NUMBER: _ClassVar[int]
    LOAD_JOB_JSON_FIELD_NUMBER: _ClassVar[int]
    WAS_LOADED_FIELD_NUMBER: _ClassVar[int]
    GLOBAL_TABLE_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    HASH_KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    HAS_PLAINTEXT_ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    CHANGE_IDS_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    name: str
    region: str
    state: TableState
    partition_key: KeyAttribute
    sort_key: KeyAttribute
    created_at_ms: int
    uuid: str
    settings_json: bytes
    indexes: _containers.RepeatedCompositeFieldContainer[Index]
    revision: int
    has_unsettled_stream: bool
    recordings: _containers.RepeatedScalarFieldContainer[str]
    load_job_json: bytes
    was_loaded: bool
    global_table: GlobalTable
    encryption: EncryptionState
    hash_key: bytes
    key: TableKey
    key_problem: KeyProblem
    has_plaintext_archive: bool
    change_ids: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, table_id: _Optional[int] = ..., name: _Optional[str] = ..., region: _Optional[str] = ..., state: _Optional[_Union[TableState, str]] = ..., partition_key: _Optional[_Union[KeyAttribute, _Mapping]] = ..., sort_key: _Optional[_Union[KeyAttribute, _Mapping]] = ..., created_at_ms: _Optional[int] = ..., uuid: _Optional[str] = ..., settings_json: _Optional[bytes] = ..., indexes: _Optional[_Iterable[_Union[Index, _Mapping]]] = ..., revision: _Optional[int] = ..., has_unsettled_stream: _Optional[bool] = ..., recordings: _Optional[_Iterable[str]] = ..., load_job_json: _Optional[bytes] = ..., was_loaded: _Optional[bool] = ..., global_table: _Optional[_Union[GlobalTable, _Mapping]] = ..., encryption: _Optional[_Union[EncryptionState, str]] = ..., hash_key: _Optional[bytes] = ..., key: _Optional[_Union[TableKey, _Mapping]] = ..., key_problem: _Optional[_Union[KeyProblem, _Mapping]] = ..., has_plaintext_archive: _Optional[bool] = ..., change_ids: _Optional[_Iterable[bytes]] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("id", "region", "state", "source_id", "is_witness", "is_copied", "keeps_table", "remover_id", "failure", "table_uuid", "protects_source_until_ms", "lost_by")
    ID_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    SOURCE_ID_FIELD_NUMBER: _ClassVar[int]
    IS_WITNESS_FIELD_NUMBER: _ClassVar[int]
    IS_COPIED_FIELD_NUMBER: _ClassVar[int]
    KEEPS_TABLE_FIELD_NUMBER: _ClassVar[int]
    REMOVER_ID_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    TABLE_UUID_FIELD_NUMBER: _ClassVar[int]
    PROTECTS_SOURCE_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    LOST_BY_FIELD_NUMBER: _ClassVar[int]
    id: int
    region: str
    state: MemberState
    source_id: int
    is_witness: bool
    is_copied: bool
    keeps_table: bool
    remover_id: int
    failure: str
    table_uuid: str
    protects_source_until_ms: int
    lost_by: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, id: _Optional[int] = ..., region: _Optional[str] = ..., state: _Optional[_Union[MemberState, str]] = ..., source_id: _Optional[int] = ..., is_witness: _Optional[bool] = ..., is_copied: _Optional[bool] = ..., keeps_table: _Optional[bool] = ..., remover_id: _Optional[int] = ..., failure: _Optional[str] = ..., table_uuid: _Optional[str] = ..., protects_source_until_ms: _Optional[int] = ..., lost_by: _Optional[_Iterable[int]] = ...) -> None: ...

class SharedSetting(_message.Message):
    __slots__ = ("index_name", "name", "member_id", "changed_at_ms", "value_json")
    INDEX_NAME_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    CHANGED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_JSON_FIELD_NUMBER: _ClassVar[int]
    index_name: str
    name: str
    member_id: int
    changed_at_ms: int
    value_json: bytes
    def __init__(self, index_name: _Optional[str] = ..., name: _Optional[str] = ..., member_id: _Optional[int] = ..., changed_at_ms: _Optional[int] = ..., value_json: _Optional[bytes] = ...) -> None: ...

class GlobalTable(_message.Message):
    __slots__ = ("id", "own_id", "members", "is_strong", "settings", "is_legacy", "created_at_ms", "hand_over_contact_ms")
    ID_FIELD_NUMBER: _ClassVar[int]
    OWN_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    IS_STRONG_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    IS_LEGACY_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    HAND_OVER_CONTACT_MS_FIELD_NUMBER: _ClassVar[int]
    id: str
    own_id: int
    members: _containers.RepeatedCompositeFieldContainer[Member]
    is_strong: bool
    settings: _containers.RepeatedCompositeFieldContainer[SharedSetting]
    is_legacy: bool
    created_at_ms: int
    hand_over_contact_ms: int
    def __init__(self, id: _Optional[str] = ..., own_id: _Optional[int] = ..., members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., is_strong: _Optional[bool] = ..., settings: _Optional[_Iterable[_Union[SharedSetting, _Mapping]]] = ..., is_legacy: _Optional[bool] = ..., created_at_ms: _Optional[int] = ..., hand_over_contact_ms: _Optional[int] = ...) -> None: ...

class MemberNews(_message.Message):
    __slots__ = ("table_name", "receiver_id", "group", "table")
    TABLE_NAME_FIELD_NUMBER: _ClassVar[int]
    RECEIVER_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TABLE_FIELD_NUMBER: _ClassVar[int]
    table_name: str
    receiver_id: int
    group: GlobalTable
    table: CreateTable
    def __init__(self, table_name: _Optional[str] = ..., receiver_id: _Optional[int] = ..., group: _Optional[_Union[GlobalTable, _Mapping]] = ..., table: _Optional[_Union[CreateTable, _Mapping]] = ...) -> None: ...

class RegionLink(_message.Message):
    __slots__ = ("first", "second", "delay_ms", "is_paused")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    SECOND_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    IS_PAUSED_FIELD_NUMBER: _ClassVar[int]
    first: str
    second: str
    delay_ms: int
    is_paused: bool
    def __init__(self, first: _Optional[str] = ..., second: _Optional[str] = ..., delay_ms: _Optional[int] = ..., is_paused: _Optional[bool] = ...) -> None: ...

class StreamView(_message.Message):
    __slots__ = ("new_image", "old_image", "for_archive", "member_id", "is_strong", "defers_rows")
    NEW_IMAGE_FIELD_NUMBER: _ClassVar[int]
    OLD_IMAGE_FIELD_NUMBER: _ClassVar[int]
    FOR_ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    IS_STRONG_FIELD_NUMBER: _ClassVar[int]
    DEFERS_ROWS_FIELD_NUMBER: _ClassVar[int]
    new_image: bool
    old_image: bool
    for_archive: bool
    member_id: int
    is_strong: bool
    defers_rows: bool
    def __init__(self, new_image: _Optional[bool] = ..., old_image: _Optional[bool] = ..., for_archive: _Optional[bool] = ..., member_id: _Optional[int] = ..., is_strong: _Optional[bool] = ..., defers_rows: _Optional[bool] = ...) -> None: ...

class Stream(_message.Message):
    __slots__ = ("stream_id", "table_id", "table_name", "region", "partition_key", "sort_key", "view", "created_at_ms", "state", "disabled_at_ms", "rollovers", "consumer", "job_json", "is_unreadable")
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    TABLE_NAME_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    PARTITION_KEY_FIELD_NUMBER: _ClassVar[int]
    SORT_KEY_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    DISABLED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ROLLOVERS_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_FIELD_NUMBER: _ClassVar[int]
    JOB_JSON_FIELD_NUMBER: _ClassVar[int]
    IS_UNREADABLE_FIELD_NUMBER: _ClassVar[int]
    stream_id: int
    table_id: int
    table_name: str
    region: str
    partition_key: KeyAttribute
    sort_key: KeyAttribute
    view: StreamView
    created_at_ms: int
    state: StreamState
    disabled_at_ms: int
    rollovers: int
    consumer: str
    job_json: bytes
    is_unreadable: bool
    def __init__(self, stream_id: _Optional[int] = ..., table_id: _Optional[int] = ..., table_name: _Optional[str] = ..., region: _Optional[str] = ..., partition_key: _Optional[_Union[KeyAttribute, _Mapping]] = ..., sort_key: _Optional[_Union[KeyAttribute, _Mapping]] = ..., view: _Optional[_Union[StreamView, _Mapping]] = ..., created_at_ms: _Optional[int] = ..., state: _Optional[_Union[StreamState, str]] = ..., disabled_at_ms: _Optional[int] = ..., rollovers: _Optional[int] = ..., consumer: _Optional[str] = ..., job_json: _Optional[bytes] = ..., is_unreadable: _Optional[bool] = ...) -> None: ...

class Node(_message.Message):
    __slots__ = ("id", "az", "address", "state", "lost", "disk_id", "full")
    ID_FIELD_NUMBER: _ClassVar[int]
    AZ_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    DISK_ID_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    id: str
    az: str
    address: str
    state: NodeState
    lost: bool
    disk_id: str
    full: bool
    def __init__(self, id: _Optional[str] = ..., az: _Optional[str] = ..., address: _Optional[str] = ..., state: _Optional[_Union[NodeState, str]] = ..., lost: _Optional[bool] = ..., disk_id: _Optional[str] = ..., full: _Optional[bool] = ...) -> None: ...

class Partition(_message.Message):
    __slots__ = ("id", "first_hash", "replicas", "preferred_leader", "generation", "target_replicas", "parent", "split", "created_at_ms", "reason", "awaits_placement", "is_move_stalled")
    ID_FIELD_NUMBER: _ClassVar[int]
    FIRST_HASH_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PREFERRED_LEADER_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    TARGET_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    SPLIT_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    AWAITS_PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    IS_MOVE_STALLED_FIELD_NUMBER: _ClassVar[int]
    id: int
    first_hash: bytes
    replicas: _containers.RepeatedScalarFieldContainer[str]
    preferred_leader: str
    generation: int
    target_replicas: _containers.RepeatedScalarFieldContainer[str]
    parent: int
    split: SplitPlan
    created_at_ms: int
    reason: SplitReason
    awaits_placement: bool
    is_move_stalled: bool
    def __init__(self, id: _Optional[int] = ..., first_hash: _Optional[bytes] = ..., replicas: _Optional[_Iterable[str]] = ..., preferred_leader: _Optional[str] = ..., generation: _Optional[int] = ..., target_replicas: _Optional[_Iterable[str]] = ..., parent: _Optional[int] = ..., split: _Optional[_Union[SplitPlan, _Mapping]] = ..., created_at_ms: _Optional[int] = ..., reason: _Optional[_Union[SplitReason, str]] = ..., awaits_placement: _Optional[bool] = ..., is_move_stalled: _Optional[bool] = ...) -> None: ...

class SplitPlan(_message.Message):
    __slots__ = ("child", "first_hash", "reason")
    CHILD_FIELD_NUMBER: _ClassVar[int]
    FIRST_HASH_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    child: int
    first_hash: bytes
    reason: SplitReason
    def __init__(self, child: _Optional[int] = ..., first_hash: _Optional[bytes] = ..., reason: _Optional[_Union[SplitReason, str]] = ...) -> None: ...

class Catalog(_message.Message):
    __slots__ = ("version", "cluster_id", "nodes", "partitions", "tables", "next_table_id", "index_delay_ms", "replica_delay_ms", "index_wait_ms", "level", "streams", "stream_delay_ms", "stream_retention_ms", "region_links", "departures", "former_nodes", "encryption", "resets", "last_reset_id", "throttling", "retired_ids", "cleanups", "last_partition_id", "changes")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    TABLES_FIELD_NUMBER: _ClassVar[int]
    NEXT_TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    REPLICA_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    INDEX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    STREAM_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    STREAM_RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    REGION_LINKS_FIELD_NUMBER: _ClassVar[int]
    DEPARTURES_FIELD_NUMBER: _ClassVar[int]
    FORMER_NODES_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    RESETS_FIELD_NUMBER: _ClassVar[int]
    LAST_RESET_ID_FIELD_NUMBER: _ClassVar[int]
    THROTTLING_FIELD_NUMBER: _ClassVar[int]
    RETIRED_IDS_FIELD_NUMBER: _ClassVar[int]
    CLEANUPS_FIELD_NUMBER: _ClassVar[int]
    LAST_PARTITION_ID_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    version: int
    cluster_id: str
    nodes: _containers.RepeatedCompositeFieldContainer[Node]
    partitions: _containers.RepeatedCompositeFieldContainer[Partition]
    tables: _containers.RepeatedCompositeFieldContainer[Table]
    next_table_id: int
    index_delay_ms: int
    replica_delay_ms: int
    index_wait_ms: int
    level: int
    streams: _containers.RepeatedCompositeFieldContainer[Stream]
    stream_delay_ms: int
    stream_retention_ms: int
    region_links: _containers.RepeatedCompositeFieldContainer[RegionLink]
    departures: _containers.RepeatedCompositeFieldContainer[GlobalTable]
    former_nodes: _containers.RepeatedScalarFieldContainer[str]
    encryption: ClusterEncryption
    resets: int
    last_reset_id: int
    throttling: _containers.RepeatedCompositeFieldContainer[Throttling]
    retired_ids: _containers.RepeatedScalarFieldContainer[int]
    cleanups: int
    last_partition_id: int
    changes: CatalogChanges
    def __init__(self, version: _Optional[int] = ..., cluster_id: _Optional[str] = ..., nodes: _Optional[_Iterable[_Union[Node, _Mapping]]] = ..., partitions: _Optional[_Iterable[_Union[Partition, _Mapping]]] = ..., tables: _Optional[_Iterable[_Union[Table, _Mapping]]] = ..., next_table_id: _Optional[int] = ..., index_delay_ms: _Optional[int] = ..., replica_delay_ms: _Optional[int] = ..., index_wait_ms: _Optional[int] = ..., level: _Optional[int] = ..., streams: _Optional[_Iterable[_Union[Stream, _Mapping]]] = ..., stream_delay_ms: _Optional[int] = ..., stream_retention_ms: _Optional[int] = ..., region_links: _Optional[_Iterable[_Union[RegionLink, _Mapping]]] = ..., departures: _Optional[_Iterable[_Union[GlobalTable, _Mapping]]] = ..., former_nodes: _Optional[_Iterable[str]] = ..., encryption: _Optional[_Union[ClusterEncryption, _Mapping]] = ..., resets: _Optional[int] = ..., last_reset_id: _Optional[int] = ..., throttling: _Optional[_Iterable[_Union[Throttling, _Mapping]]] = ..., retired_ids: _Optional[_Iterable[int]] = ..., cleanups: _Optional[int] = ..., last_partition_id: _Optional[int] = ..., changes: _Optional[_Union[CatalogChanges, _Mapping]] = ...) -> None: ...

class CatalogChanges(_message.Message):
    __slots__ = ("removed_ids", "digest")
    REMOVED_IDS_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    removed_ids: _containers.RepeatedScalarFieldContainer[int]
    digest: int
    def __init__(self, removed_ids: _Optional[_Iterable[int]] = ..., digest: _Optional[int] = ...) -> None: ...

class Throttling(_message.Message):
    __slots__ = ("table_id", "is_on", "number", "since_ms", "left", "is_frozen", "index_id", "inherits")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    IS_ON_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    IS_FROZEN_FIELD_NUMBER: _ClassVar[int]
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    INHERITS_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    is_on: bool
    number: int
    since_ms: int
    left: float
    is_frozen: bool
    index_id: int
    inherits: bool
    def __init__(self, table_id: _Optional[int] = ..., is_on: _Optional[bool] = ..., number: _Optional[int] = ..., since_ms: _Optional[int] = ..., left: _Optional[float] = ..., is_frozen: _Optional[bool] = ..., index_id: _Optional[int] = ..., inherits: _Optional[bool] = ...) -> None: ...

class SetThrottling(_message.Message):
    __slots__ = ("entry", "setting", "keeps_tables")
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    SETTING_FIELD_NUMBER: _ClassVar[int]
    KEEPS_TABLES_FIELD_NUMBER: _ClassVar[int]
    entry: Throttling
    setting: bool
    keeps_tables: bool
    def __init__(self, entry: _Optional[_Union[Throttling, _Mapping]] = ..., setting: _Optional[bool] = ..., keeps_tables: _Optional[bool] = ...) -> None: ...

class CreateTable(_message.Message):
    __slots__ = ("name", "region", "partition_key", "sort_key", "created_at_ms", "uuid", "settings_json", "tables_max", "indexes", "streams", "load_job_json", "global_table", "key", "is_encrypted", "has_one_router")
    NAME_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    PARTITION_KEY_FIELD_NUMBER: _ClassVar[int]
    SORT_KEY_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UUID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_JSON_FIELD_NUMBER: _ClassVar[int]
    TABLES_MAX_FIELD_NUMBER: _ClassVar[int]
    INDEXES_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    LOAD_JOB_JSON_FIELD_NUMBER: _ClassVar[int]
    GLOBAL_TABLE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    IS_ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    HAS_ONE_ROUTER_FIELD_NUMBER: _ClassVar[int]
    name: str
    region: str
    partition_key: KeyAttribute
    sort_key: KeyAttribute
    created_at_ms: int
    uuid: str
    settings_json: bytes
    tables_max: int
    indexes: _containers.RepeatedCompositeFieldContainer[Index]
    streams: _containers.RepeatedCompositeFieldContainer[Stream]
    load_job_json: bytes
    global_table: GlobalTable
    key: TableKey
    is_encrypted: bool
    has_one_router: bool
    def __init__(self, name: _Optional[str] = ..., region: _Optional[str] = ..., partition_key: _Optional[_Union[KeyAttribute, _Mapping]] = ..., sort_key: _Optional[_Union[KeyAttribute, _Mapping]] = ..., created_at_ms: _Optional[int] = ..., uuid: _Optional[str] = ..., settings_json: _Optional[bytes] = ..., tables_max: _Optional[int] = ..., indexes: _Optional[_Iterable[_Union[Index, _Mapping]]] = ..., streams: _Optional[_Iterable[_Union[Stream, _Mapping]]] = ..., load_job_json: _Optional[bytes] = ..., global_table: _Optional[_Union[GlobalTable, _Mapping]] = ..., key: _Optional[_Union[TableKey, _Mapping]] = ..., is_encrypted: _Optional[bool] = ..., has_one_router: _Optional[bool] = ...) -> None: ...

class IndexSettings(_message.Message):
    __slots__ = ("index_id", "settings_json")
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_JSON_FIELD_NUMBER: _ClassVar[int]
    index_id: int
    settings_json: bytes
    def __init__(self, index_id: _Optional[int] = ..., settings_json: _Optional[bytes] = ...) -> None: ...

class ChangeTable(_message.Message):
    __slots__ = ("table_id", "if_revision", "settings_json", "add_indexes", "delete_indexes", "index_settings", "enable_streams", "disable_streams", "global_table", "key", "is_encrypted", "change_id")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    IF_REVISION_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_JSON_FIELD_NUMBER: _ClassVar[int]
    ADD_INDEXES_FIELD_NUMBER: _ClassVar[int]
    DELETE_INDEXES_FIELD_NUMBER: _ClassVar[int]
    INDEX_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    ENABLE_STREAMS_FIELD_NUMBER: _ClassVar[int]
    DISABLE_STREAMS_FIELD_NUMBER: _ClassVar[int]
    GLOBAL_TABLE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    IS_ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    CHANGE_ID_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    if_revision: int
    settings_json: bytes
    add_indexes: _containers.RepeatedCompositeFieldContainer[Index]
    delete_indexes: _containers.RepeatedScalarFieldContainer[int]
    index_settings: _containers.RepeatedCompositeFieldContainer[IndexSettings]
    enable_streams: _containers.RepeatedCompositeFieldContainer[Stream]
    disable_streams: _containers.RepeatedScalarFieldContainer[int]
    global_table: GlobalTable
    key: TableKey
    is_encrypted: bool
    change_id: bytes
    def __init__(self, table_id: _Optional[int] = ..., if_revision: _Optional[int] = ..., settings_json: _Optional[bytes] = ..., add_indexes: _Optional[_Iterable[_Union[Index, _Mapping]]] = ..., delete_indexes: _Optional[_Iterable[int]] = ..., index_settings: _Optional[_Iterable[_Union[IndexSettings, _Mapping]]] = ..., enable_streams: _Optional[_Iterable[_Union[Stream, _Mapping]]] = ..., disable_streams: _Optional[_Iterable[int]] = ..., global_table: _Optional[_Union[GlobalTable, _Mapping]] = ..., key: _Optional[_Union[TableKey, _Mapping]] = ..., is_encrypted: _Optional[bool] = ..., change_id: _Optional[bytes] = ...) -> None: ...

class SetMembership(_message.Message):
    __slots__ = ("table_id", "if_revision", "group", "deletes_table", "settings_json")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    IF_REVISION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    DELETES_TABLE_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_JSON_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    if_revision: int
    group: GlobalTable
    deletes_table: bool
    settings_json: bytes
    def __init__(self, table_id: _Optional[int] = ..., if_revision: _Optional[int] = ..., group: _Optional[_Union[GlobalTable, _Mapping]] = ..., deletes_table: _Optional[bool] = ..., settings_json: _Optional[bytes] = ...) -> None: ...

class AdvanceStream(_message.Message):
    __slots__ = ("stream_id", "left", "now_ms")
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    stream_id: int
    left: StreamState
    now_ms: int
    def __init__(self, stream_id: _Optional[int] = ..., left: _Optional[_Union[StreamState, str]] = ..., now_ms: _Optional[int] = ...) -> None: ...

class RollOverStream(_message.Message):
    __slots__ = ("region", "table_name")
    REGION_FIELD_NUMBER: _ClassVar[int]
    TABLE_NAME_FIELD_NUMBER: _ClassVar[int]
    region: str
    table_name: str
    def __init__(self, region: _Optional[str] = ..., table_name: _Optional[str] = ...) -> None: ...

class EndRecording(_message.Message):
    __slots__ = ("stream_id",)
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    stream_id: int
    def __init__(self, stream_id: _Optional[int] = ...) -> None: ...

class EndLoad(_message.Message):
    __slots__ = ("table_id",)
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    def __init__(self, table_id: _Optional[int] = ...) -> None: ...

class SetIndexState(_message.Message):
    __slots__ = ("table_id", "index_id", "state")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    index_id: int
    state: IndexState
    def __init__(self, table_id: _Optional[int] = ..., index_id: _Optional[int] = ..., state: _Optional[_Union[IndexState, str]] = ...) -> None: ...

class ForgetIndex(_message.Message):
    __slots__ = ("table_id", "index_id")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_ID_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    index_id: int
    def __init__(self, table_id: _Optional[int] = ..., index_id: _Optional[int] = ...) -> None: ...

class SetIndexDelay(_message.Message):
    __slots__ = ("index_delay_ms",)
    INDEX_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    index_delay_ms: int
    def __init__(self, index_delay_ms: _Optional[int] = ...) -> None: ...

class Tuning(_message.Message):
    __slots__ = ("tunable", "value")
    TUNABLE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    tunable: Tunable
    value: int
    def __init__(self, tunable: _Optional[_Union[Tunable, str]] = ..., value: _Optional[int] = ...) -> None: ...

class DeleteTable(_message.Message):
    __slots__ = ("name", "region", "table_id", "if_revision", "has_one_router")
    NAME_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    IF_REVISION_FIELD_NUMBER: _ClassVar[int]
    HAS_ONE_ROUTER_FIELD_NUMBER: _ClassVar[int]
    name: str
    region: str
    table_id: int
    if_revision: int
    has_one_router: bool
    def __init__(self, name: _Optional[str] = ..., region: _Optional[str] = ..., table_id: _Optional[int] = ..., if_revision: _Optional[int] = ..., has_one_router: _Optional[bool] = ...) -> None: ...

class ActivateTable(_message.Message):
    __slots__ = ("table_id",)
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    def __init__(self, table_id: _Optional[int] = ...) -> None: ...

class ForgetTable(_message.Message):
    __slots__ = ("table_id",)
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    def __init__(self, table_id: _Optional[int] = ...) -> None: ...

class Bootstrap(_message.Message):
    __slots__ = ("catalog",)
    CATALOG_FIELD_NUMBER: _ClassVar[int]
    catalog: Catalog
    def __init__(self, catalog: _Optional[_Union[Catalog, _Mapping]] = ...) -> None: ...

class MovePartition(_message.Message):
    __slots__ = ("partition", "target_replicas", "if_generation", "is_placement", "is_stalled")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    TARGET_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    IF_GENERATION_FIELD_NUMBER: _ClassVar[int]
    IS_PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    IS_STALLED_FIELD_NUMBER: _ClassVar[int]
    partition: int
    target_replicas: _containers.RepeatedScalarFieldContainer[str]
    if_generation: int
    is_placement: bool
    is_stalled: bool
    def __init__(self, partition: _Optional[int] = ..., target_replicas: _Optional[_Iterable[str]] = ..., if_generation: _Optional[int] = ..., is_placement: _Optional[bool] = ..., is_stalled: _Optional[bool] = ...) -> None: ...

class SetReplicas(_message.Message):
    __slots__ = ("partition", "replicas", "generation")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    partition: int
    replicas: _containers.RepeatedScalarFieldContainer[str]
    generation: int
    def __init__(self, partition: _Optional[int] = ..., replicas: _Optional[_Iterable[str]] = ..., generation: _Optional[int] = ...) -> None: ...

class SplitPartition(_message.Message):
    __slots__ = ("partition", "first_hash", "reason", "count_max", "if_children")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_HASH_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    COUNT_MAX_FIELD_NUMBER: _ClassVar[int]
    IF_CHILDREN_FIELD_NUMBER: _ClassVar[int]
    partition: int
    first_hash: bytes
    reason: SplitReason
    count_max: int
    if_children: int
    def __init__(self, partition: _Optional[int] = ..., first_hash: _Optional[bytes] = ..., reason: _Optional[_Union[SplitReason, str]] = ..., count_max: _Optional[int] = ..., if_children: _Optional[int] = ...) -> None: ...

class SetSplit(_message.Message):
    __slots__ = ("parent", "child", "first_hash", "replicas", "created_at_ms")
    PARENT_FIELD_NUMBER: _ClassVar[int]
    CHILD_FIELD_NUMBER: _ClassVar[int]
    FIRST_HASH_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    parent: int
    child: int
    first_hash: bytes
    replicas: _containers.RepeatedScalarFieldContainer[str]
    created_at_ms: int
    def __init__(self, parent: _Optional[int] = ..., child: _Optional[int] = ..., first_hash: _Optional[bytes] = ..., replicas: _Optional[_Iterable[str]] = ..., created_at_ms: _Optional[int] = ...) -> None: ...

class AddNode(_message.Message):
    __slots__ = ("node",)
    NODE_FIELD_NUMBER: _ClassVar[int]
    node: Node
    def __init__(self, node: _Optional[_Union[Node, _Mapping]] = ...) -> None: ...

class ChangeNode(_message.Message):
    __slots__ = ("node_id", "change", "address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    change: NodeChange
    address: str
    def __init__(self, node_id: _Optional[str] = ..., change: _Optional[_Union[NodeChange, str]] = ..., address: _Optional[str] = ...) -> None: ...

class SetPreferredLeaders(_message.Message):
    __slots__ = ("leaders",)
    class LeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: str
        def __init__(self, key: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...
    LEADERS_FIELD_NUMBER: _ClassVar[int]
    leaders: _containers.ScalarMap[int, str]
    def __init__(self, leaders: _Optional[_Mapping[int, str]] = ...) -> None: ...

class SetLevel(_message.Message):
    __slots__ = ("level",)
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    level: int
    def __init__(self, level: _Optional[int] = ...) -> None: ...

class RequestEncryption(_message.Message):
    __slots__ = ("root_key_id", "encrypts_all")
    ROOT_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTS_ALL_FIELD_NUMBER: _ClassVar[int]
    root_key_id: str
    encrypts_all: bool
    def __init__(self, root_key_id: _Optional[str] = ..., encrypts_all: _Optional[bool] = ...) -> None: ...

class ConfirmEncryption(_message.Message):
    __slots__ = ("root_key_id", "secret", "nodes_without_key")
    ROOT_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    NODES_WITHOUT_KEY_FIELD_NUMBER: _ClassVar[int]
    root_key_id: str
    secret: bytes
    nodes_without_key: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, root_key_id: _Optional[str] = ..., secret: _Optional[bytes] = ..., nodes_without_key: _Optional[_Iterable[str]] = ...) -> None: ...

class AdvanceEncryption(_message.Message):
    __slots__ = ("table_id", "if_revision")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    IF_REVISION_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    if_revision: int
    def __init__(self, table_id: _Optional[int] = ..., if_revision: _Optional[int] = ...) -> None: ...

class EndPlaintextArchive(_message.Message):
    __slots__ = ("table_id",)
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    def __init__(self, table_id: _Optional[int] = ...) -> None: ...

class SetKeyProblem(_message.Message):
    __slots__ = ("table_id", "if_revision", "problem")
    TABLE_ID_FIELD_NUMBER: _ClassVar[int]
    IF_REVISION_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    table_id: int
    if_revision: int
    problem: KeyProblem
    def __init__(self, table_id: _Optional[int] = ..., if_revision: _Optional[int] = ..., problem: _Optional[_Union[KeyProblem, _Mapping]] = ...) -> None: ...

class Reset(_message.Message):
    __slots__ = ("number", "keeps_backups", "kept", "has_one_router", "now_ms")
    class KeptEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: int
        def __init__(self, key: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    KEEPS_BACKUPS_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    HAS_ONE_ROUTER_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    number: int
    keeps_backups: bool
    kept: _containers.ScalarMap[int, int]
    has_one_router: bool
    now_ms: int
    def __init__(self, number: _Optional[int] = ..., keeps_backups: _Optional[bool] = ..., kept: _Optional[_Mapping[int, int]] = ..., has_one_router: _Optional[bool] = ..., now_ms: _Optional[int] = ...) -> None: ...

class ForgetRetired(_message.Message):
    __slots__ = ("ids",)
    IDS_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, ids: _Optional[_Iterable[int]] = ...) -> None: ...

class SkipForgotten(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CatalogCommand(_message.Message):
    __slots__ = ("bootstrap", "create_table", "delete_table", "activate_table", "forget_table", "change_table", "set_index_state", "forget_index", "set_index_delay", "move_partition", "set_replicas", "tune", "set_level", "advance_stream", "roll_over_stream", "end_recording", "end_load", "set_region_link", "set_membership", "add_node", "change_node", "set_preferred_leaders", "request_encryption", "confirm_encryption", "advance_encryption", "set_key_problem", "end_plaintext_archive", "reset", "set_throttling", "split_partition", "set_split", "forget_retired", "skip_forgotten")
    BOOTSTRAP_FIELD_NUMBER: _ClassVar[int]
    CREATE_TABLE_FIELD_NUMBER: _ClassVar[int]
    DELETE_TABLE_FIELD_NUMBER: _ClassVar[int]
    ACTIVATE_TABLE_FIELD_NUMBER: _ClassVar[int]
    FORGET_TABLE_FIELD_NUMBER: _ClassVar[int]
    CHANGE_TABLE_FIELD_NUMBER: _ClassVar[int]
    SET_INDEX_STATE_FIELD_NUMBER: _ClassVar[int]
    FORGET_INDEX_FIELD_NUMBER: _ClassVar[int]
    SET_INDEX_DELAY_FIELD_NUMBER: _ClassVar[int]
    MOVE_PARTITION_FIELD_NUMBER: _ClassVar[int]
    SET_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    TUNE_FIELD_NUMBER: _ClassVar[int]
    SET_LEVEL_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_STREAM_FIELD_NUMBER: _ClassVar[int]
    ROLL_OVER_STREAM_FIELD_NUMBER: _ClassVar[int]
    END_RECORDING_FIELD_NUMBER: _ClassVar[int]
    END_LOAD_FIELD_NUMBER: _ClassVar[int]
    SET_REGION_LINK_FIELD_NUMBER: _ClassVar[int]
    SET_MEMBERSHIP_FIELD_NUMBER: _ClassVar[int]
    ADD_NODE_FIELD_NUMBER: _ClassVar[int]
    CHANGE_NODE_FIELD_NUMBER: _ClassVar[int]
    SET_PREFERRED_LEADERS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    SET_KEY_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    END_PLAINTEXT_ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    RESET_FIELD_NUMBER: _ClassVar[int]
    SET_THROTTLING_FIELD_NUMBER: _ClassVar[int]
    SPLIT_PARTITION_FIELD_NUMBER: _ClassVar[int]
    SET_SPLIT_FIELD_NUMBER: _ClassVar[int]
    FORGET_RETIRED_FIELD_NUMBER: _ClassVar[int]
    SKIP_FORGOTTEN_FIELD_NUMBER: _ClassVar[int]
    bootstrap: Bootstrap
    create_table: CreateTable
    delete_table: DeleteTable
    activate_table: ActivateTable
    forget_table: ForgetTable
    change_table: ChangeTable
    set_index_state: SetIndexState
    forget_index: ForgetIndex
    set_index_delay: SetIndexDelay
    move_partition: MovePartition
    set_replicas: SetReplicas
    tune: Tuning
    set_level: SetLevel
    advance_stream: AdvanceStream
    roll_over_stream: RollOverStream
    end_recording: EndRecording
    end_load: EndLoad
    set_region_link: RegionLink
    set_membership: SetMembership
    add_node: AddNode
    change_node: ChangeNode
    set_preferred_leaders: SetPreferredLeaders
    request_encryption: RequestEncryption
    confirm_encryption: ConfirmEncryption
    advance_encryption: AdvanceEncryption
    set_key_problem: SetKeyProblem
    end_plaintext_archive: EndPlaintextArchive
    reset: Reset
    set_throttling: SetThrottling
    split_partition: SplitPartition
    set_split: SetSplit
    forget_retired: ForgetRetired
    skip_forgotten: SkipForgotten
    def __init__(self, bootstrap: _Optional[_Union[Bootstrap, _Mapping]] = ..., create_table: _Optional[_Union[CreateTable, _Mapping]] = ..., delete_table: _Optional[_Union[DeleteTable, _Mapping]] = ..., activate_table: _Optional[_Union[ActivateTable, _Mapping]] = ..., forget_table: _Optional[_Union[ForgetTable, _Mapping]] = ..., change_table: _Optional[_Union[ChangeTable, _Mapping]] = ..., set_index_state: _Optional[_Union[SetIndexState, _Mapping]] = ..., forget_index: _Optional[_Union[ForgetIndex, _Mapping]] = ..., set_index_delay: _Optional[_Union[SetIndexDelay, _Mapping]] = ..., move_partition: _Optional[_Union[MovePartition, _Mapping]] = ..., set_replicas: _Optional[_Union[SetReplicas, _Mapping]] = ..., tune: _Optional[_Union[Tuning, _Mapping]] = ..., set_level: _Optional[_Union[SetLevel, _Mapping]] = ..., advance_stream: _Optional[_Union[AdvanceStream, _Mapping]] = ..., roll_over_stream: _Optional[_Union[RollOverStream, _Mapping]] = ..., end_recording: _Optional[_Union[EndRecording, _Mapping]] = ..., end_load: _Optional[_Union[EndLoad, _Mapping]] = ..., set_region_link: _Optional[_Union[RegionLink, _Mapping]] = ..., set_membership: _Optional[_Union[SetMembership, _Mapping]] = ..., add_node: _Optional[_Union[AddNode, _Mapping]] = ..., change_node: _Optional[_Union[ChangeNode, _Mapping]] = ..., set_preferred_leaders: _Optional[_Union[SetPreferredLeaders, _Mapping]] = ..., request_encryption: _Optional[_Union[RequestEncryption, _Mapping]] = ..., confirm_encryption: _Optional[_Union[ConfirmEncryption, _Mapping]] = ..., advance_encryption: _Optional[_Union[AdvanceEncryption, _Mapping]] = ..., set_key_problem: _Optional[_Union[SetKeyProblem, _Mapping]] = ..., end_plaintext_archive: _Optional[_Union[EndPlaintextArchive, _Mapping]] = ..., reset: _Optional[_Union[Reset, _Mapping]] = ..., set_throttling: _Optional[_Union[SetThrottling, _Mapping]] = ..., split_partition: _Optional[_Union[SplitPartition, _Mapping]] = ..., set_split: _Optional[_Union[SetSplit, _Mapping]] = ..., forget_retired: _Optional[_Union[ForgetRetired, _Mapping]] = ..., skip_forgotten: _Optional[_Union[SkipForgotten, _Mapping]] = ...) -> None: ...

class CatalogResult(_message.Message):
    __slots__ = ("outcome", "table", "version", "reason")
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    TABLE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    outcome: CatalogOutcome
    table: Table
    version: int
    reason: str
    def __init__(self, outcome: _Optional[_Union[CatalogOutcome, str]] = ..., table: _Optional[_Union[Table, _Mapping]] = ..., version: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...
