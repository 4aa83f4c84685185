from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WriteIdentity(_message.Message):
    __slots__ = ("request_id", "issued_at", "is_repeat")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_FIELD_NUMBER: _ClassVar[int]
    IS_REPEAT_FIELD_NUMBER: _ClassVar[int]
    request_id: bytes
    issued_at: int
    is_repeat: bool
    def __init__(self, request_id: _Optional[bytes] = ..., issued_at: _Optional[int] = ..., is_repeat: _Optional[bool] = ...) -> None: ...

class Call(_message.Message):
    __slots__ = ("id", "operation", "request", "write")
    ID_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    WRITE_FIELD_NUMBER: _ClassVar[int]
    id: int
    operation: str
    request: bytes
    write: WriteIdentity
    def __init__(self, id: _Optional[int] = ..., operation: _Optional[str] = ..., request: _Optional[bytes] = ..., write: _Optional[_Union[WriteIdentity, _Mapping]] = ...) -> None: ...

class ClientHello(_message.Message):
    __slots__ = ("region", "client")
    REGION_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    region: str
    client: str
    def __init__(self, region: _Optional[str] = ..., client: _Optional[str] = ...) -> None: ...

class CallFrame(_message.Message):
    __slots__ = ("hello", "calls")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    hello: ClientHello
    calls: _containers.RepeatedCompositeFieldContainer[Call]
    def __init__(self, hello: _Optional[_Union[ClientHello, _Mapping]] = ..., calls: _Optional[_Iterable[_Union[Call, _Mapping]]] = ...) -> None: ...

class Failure(_message.Message):
    __slots__ = ("code", "message", "members", "status")
    class MembersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    code: str
    message: str
    members: _containers.ScalarMap[str, bytes]
    status: int
    def __init__(self, code: _Optional[str] = ..., message: _Optional[str] = ..., members: _Optional[_Mapping[str, bytes]] = ..., status: _Optional[int] = ...) -> None: ...

class Answer(_message.Message):
    __slots__ = ("id", "body", "failure")
    ID_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    id: int
    body: bytes
    failure: Failure
    def __init__(self, id: _Optional[int] = ..., body: _Optional[bytes] = ..., failure: _Optional[_Union[Failure, _Mapping]] = ...) -> None: ...

class Greeting(_message.Message):
    __slots__ = ("router_id", "az", "cluster_id", "request_bytes_max", "operation_ms")
    ROUTER_ID_FIELD_NUMBER: _ClassVar[int]
    AZ_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    OPERATION_MS_FIELD_NUMBER: _ClassVar[int]
    router_id: str
    az: str
    cluster_id: str
    request_bytes_max: int
    operation_ms: int
    def __init__(self, router_id: _Optional[str] = ..., az: _Optional[str] = ..., cluster_id: _Optional[str] = ..., request_bytes_max: _Optional[int] = ..., operation_ms: _Optional[int] = ...) -> None: ...

class AnswerFrame(_message.Message):
    __slots__ = ("greeting", "answers", "cluster_time", "is_leaving")
    GREETING_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_TIME_FIELD_NUMBER: _ClassVar[int]
    IS_LEAVING_FIELD_NUMBER: _ClassVar[int]
    greeting: Greeting
    answers: _containers.RepeatedCompositeFieldContainer[Answer]
    cluster_time: int
    is_leaving: bool
    def __init__(self, greeting: _Optional[_Union[Greeting, _Mapping]] = ..., answers: _Optional[_Iterable[_Union[Answer, _Mapping]]] = ..., cluster_time: _Optional[int] = ..., is_leaving: _Optional[bool] = ...) -> None: ...
