from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class RelayRequest(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class RelayResponse(_message.Message):
    __slots__ = ("data", "node_name", "relay_name", "leader_name", "leader_address")
    DATA_FIELD_NUMBER: _ClassVar[int]
    NODE_NAME_FIELD_NUMBER: _ClassVar[int]
    RELAY_NAME_FIELD_NUMBER: _ClassVar[int]
    LEADER_NAME_FIELD_NUMBER: _ClassVar[int]
    LEADER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    node_name: str
    relay_name: str
    leader_name: str
    leader_address: str
    def __init__(self, data: _Optional[bytes] = ..., node_name: _Optional[str] = ..., relay_name: _Optional[str] = ..., leader_name: _Optional[str] = ..., leader_address: _Optional[str] = ...) -> None: ...
