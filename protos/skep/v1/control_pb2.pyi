from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Header(_message.Message):
    __slots__ = ("name", "value")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class HttpRequest(_message.Message):
    __slots__ = ("method", "path", "query", "headers", "body", "principal")
    METHOD_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    QUERY_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    method: str
    path: str
    query: str
    headers: _containers.RepeatedCompositeFieldContainer[Header]
    body: bytes
    principal: str
    def __init__(self, method: _Optional[str] = ..., path: _Optional[str] = ..., query: _Optional[str] = ..., headers: _Optional[_Iterable[_Union[Header, _Mapping]]] = ..., body: _Optional[bytes] = ..., principal: _Optional[str] = ...) -> None: ...

class HttpResponse(_message.Message):
    __slots__ = ("status", "headers", "body")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    status: int
    headers: _containers.RepeatedCompositeFieldContainer[Header]
    body: bytes
    def __init__(self, status: _Optional[int] = ..., headers: _Optional[_Iterable[_Union[Header, _Mapping]]] = ..., body: _Optional[bytes] = ...) -> None: ...

class StatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StatusResponse(_message.Message):
    __slots__ = ("node_id", "raft_id", "term", "leader", "commit_index", "applied_index", "version", "schema", "auto_unlock_error", "lag_s", "is_overloaded", "leader_round_trip_s", "saturated_peers", "deposition_ages_s", "is_disk_hung", "time_ns")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    RAFT_ID_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    AUTO_UNLOCK_ERROR_FIELD_NUMBER: _ClassVar[int]
    LAG_S_FIELD_NUMBER: _ClassVar[int]
    IS_OVERLOADED_FIELD_NUMBER: _ClassVar[int]
    LEADER_ROUND_TRIP_S_FIELD_NUMBER: _ClassVar[int]
    SATURATED_PEERS_FIELD_NUMBER: _ClassVar[int]
    DEPOSITION_AGES_S_FIELD_NUMBER: _ClassVar[int]
    IS_DISK_HUNG_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    raft_id: int
    term: int
    leader: int
    commit_index: int
    applied_index: int
    version: str
    schema: int
    auto_unlock_error: str
    lag_s: float
    is_overloaded: bool
    leader_round_trip_s: float
    saturated_peers: _containers.RepeatedScalarFieldContainer[int]
    deposition_ages_s: _containers.RepeatedScalarFieldContainer[float]
    is_disk_hung: bool
    time_ns: int
    def __init__(self, node_id: _Optional[str] = ..., raft_id: _Optional[int] = ..., term: _Optional[int] = ..., leader: _Optional[int] = ..., commit_index: _Optional[int] = ..., applied_index: _Optional[int] = ..., version: _Optional[str] = ..., schema: _Optional[int] = ..., auto_unlock_error: _Optional[str] = ..., lag_s: _Optional[float] = ..., is_overloaded: _Optional[bool] = ..., leader_round_trip_s: _Optional[float] = ..., saturated_peers: _Optional[_Iterable[int]] = ..., deposition_ages_s: _Optional[_Iterable[float]] = ..., is_disk_hung: _Optional[bool] = ..., time_ns: _Optional[int] = ...) -> None: ...
