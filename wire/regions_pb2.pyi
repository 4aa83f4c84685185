from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class RegionHello(_message.Message):
    __slots__ = ("token", "cluster_id")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    token: str
    cluster_id: str
    def __init__(self, token: _Optional[str] = ..., cluster_id: _Optional[str] = ...) -> None: ...

class RegionRequest(_message.Message):
    __slots__ = ("hello", "id", "source", "target", "method", "body", "timeout_ms", "is_from_elsewhere")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    METHOD_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    IS_FROM_ELSEWHERE_FIELD_NUMBER: _ClassVar[int]
    hello: RegionHello
    id: int
    source: str
    target: str
    method: str
    body: bytes
    timeout_ms: int
    is_from_elsewhere: bool
    def __init__(self, hello: _Optional[_Union[RegionHello, _Mapping]] = ..., id: _Optional[int] = ..., source: _Optional[str] = ..., target: _Optional[str] = ..., method: _Optional[str] = ..., body: _Optional[bytes] = ..., timeout_ms: _Optional[int] = ..., is_from_elsewhere: _Optional[bool] = ...) -> None: ...

class RegionError(_message.Message):
    __slots__ = ("code", "message", "status", "members")
    class MembersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    code: str
    message: str
    status: int
    members: _containers.ScalarMap[str, bytes]
    def __init__(self, code: _Optional[str] = ..., message: _Optional[str] = ..., status: _Optional[int] = ..., members: _Optional[_Mapping[str, bytes]] = ...) -> None: ...

class RegionAnswer(_message.Message):
    __slots__ = ("id", "body", "error", "refused", "passed", "lost")
    ID_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    PASSED_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    id: int
    body: bytes
    error: RegionError
    refused: str
    passed: str
    lost: str
    def __init__(self, id: _Optional[int] = ..., body: _Optional[bytes] = ..., error: _Optional[_Union[RegionError, _Mapping]] = ..., refused: _Optional[str] = ..., passed: _Optional[str] = ..., lost: _Optional[str] = ...) -> None: ...
