from protos.skep.v1 import control_pb2 as _control_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class OrderDialRequest(_message.Message):
    __slots__ = ("node_id", "address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    address: str
    def __init__(self, node_id: _Optional[str] = ..., address: _Optional[str] = ...) -> None: ...

class OrderDialResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Packet(_message.Message):
    __slots__ = ("frames", "wants_ack", "acks")
    FRAMES_FIELD_NUMBER: _ClassVar[int]
    WANTS_ACK_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    frames: _containers.RepeatedCompositeFieldContainer[Frame]
    wants_ack: bool
    acks: int
    def __init__(self, frames: _Optional[_Iterable[_Union[Frame, _Mapping]]] = ..., wants_ack: _Optional[bool] = ..., acks: _Optional[int] = ...) -> None: ...

class Frame(_message.Message):
    __slots__ = ("stream_id", "request", "response", "data", "credit_bytes", "eof", "close", "is_partial")
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    CREDIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    EOF_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    IS_PARTIAL_FIELD_NUMBER: _ClassVar[int]
    stream_id: int
    request: RequestHead
    response: ResponseHead
    data: bytes
    credit_bytes: int
    eof: bool
    close: bool
    is_partial: bool
    def __init__(self, stream_id: _Optional[int] = ..., request: _Optional[_Union[RequestHead, _Mapping]] = ..., response: _Optional[_Union[ResponseHead, _Mapping]] = ..., data: _Optional[bytes] = ..., credit_bytes: _Optional[int] = ..., eof: _Optional[bool] = ..., close: _Optional[bool] = ..., is_partial: _Optional[bool] = ...) -> None: ...

class RequestHead(_message.Message):
    __slots__ = ("method", "path", "query", "headers", "principal", "body", "body_follows")
    METHOD_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    QUERY_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    BODY_FOLLOWS_FIELD_NUMBER: _ClassVar[int]
    method: str
    path: str
    query: bytes
    headers: _containers.RepeatedCompositeFieldContainer[_control_pb2.Header]
    principal: str
    body: bytes
    body_follows: bool
    def __init__(self, method: _Optional[str] = ..., path: _Optional[str] = ..., query: _Optional[bytes] = ..., headers: _Optional[_Iterable[_Union[_control_pb2.Header, _Mapping]]] = ..., principal: _Optional[str] = ..., body: _Optional[bytes] = ..., body_follows: _Optional[bool] = ...) -> None: ...

class ResponseHead(_message.Message):
    __slots__ = ("status", "headers")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    status: int
    headers: _containers.RepeatedCompositeFieldContainer[_control_pb2.Header]
    def __init__(self, status: _Optional[int] = ..., headers: _Optional[_Iterable[_Union[_control_pb2.Header, _Mapping]]] = ...) -> None: ...
