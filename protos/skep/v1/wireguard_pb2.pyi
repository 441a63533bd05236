from protos.skep.v1 import dispatcher_pb2 as _dispatcher_pb2
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar

DESCRIPTOR: _descriptor.FileDescriptor

class WireGuardReportResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
