from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class IssueTokenRequest(_message.Message):
    __slots__ = ("task_id", "audience", "lifetime_s")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_S_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    audience: str
    lifetime_s: int
    def __init__(self, task_id: _Optional[str] = ..., audience: _Optional[str] = ..., lifetime_s: _Optional[int] = ...) -> None: ...

class IssueTokenResponse(_message.Message):
    __slots__ = ("token", "lifetime_s", "vault_settings")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_S_FIELD_NUMBER: _ClassVar[int]
    VAULT_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    token: str
    lifetime_s: int
    vault_settings: bytes
    def __init__(self, token: _Optional[str] = ..., lifetime_s: _Optional[int] = ..., vault_settings: _Optional[bytes] = ...) -> None: ...
