from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class ApiPortSignRequest(_message.Message):
    __slots__ = ("session_id", "signing_request")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SIGNING_REQUEST_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    signing_request: bytes
    def __init__(self, session_id: _Optional[str] = ..., signing_request: _Optional[bytes] = ...) -> None: ...

class ApiPortSignResponse(_message.Message):
    __slots__ = ("certificate",)
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    certificate: bytes
    def __init__(self, certificate: _Optional[bytes] = ...) -> None: ...

class ApiPortReportRequest(_message.Message):
    __slots__ = ("session_id", "report")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    REPORT_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    report: bytes
    def __init__(self, session_id: _Optional[str] = ..., report: _Optional[bytes] = ...) -> None: ...

class ApiPortReportResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
