from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class OnBehalfOf(_message.Message):
    __slots__ = ("node_id", "role", "cluster_id")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    role: str
    cluster_id: str
    def __init__(self, node_id: _Optional[str] = ..., role: _Optional[str] = ..., cluster_id: _Optional[str] = ...) -> None: ...

class GetRootCertificateRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetRootCertificateResponse(_message.Message):
    __slots__ = ("roots",)
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    roots: bytes
    def __init__(self, roots: _Optional[bytes] = ...) -> None: ...

class GetSourceAddressRequest(_message.Message):
    __slots__ = ("token",)
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    token: str
    def __init__(self, token: _Optional[str] = ...) -> None: ...

class GetSourceAddressResponse(_message.Message):
    __slots__ = ("source", "direct_addresses", "wireguard_port")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    DIRECT_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    WIREGUARD_PORT_FIELD_NUMBER: _ClassVar[int]
    source: str
    direct_addresses: _containers.RepeatedScalarFieldContainer[str]
    wireguard_port: int
    def __init__(self, source: _Optional[str] = ..., direct_addresses: _Optional[_Iterable[str]] = ..., wireguard_port: _Optional[int] = ...) -> None: ...

class IssueNodeCertificateRequest(_message.Message):
    __slots__ = ("signing_request", "token", "availability", "on_behalf_of", "time_ms")
    SIGNING_REQUEST_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    AVAILABILITY_FIELD_NUMBER: _ClassVar[int]
    ON_BEHALF_OF_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    signing_request: bytes
    token: str
    availability: str
    on_behalf_of: OnBehalfOf
    time_ms: int
    def __init__(self, signing_request: _Optional[bytes] = ..., token: _Optional[str] = ..., availability: _Optional[str] = ..., on_behalf_of: _Optional[_Union[OnBehalfOf, _Mapping]] = ..., time_ms: _Optional[int] = ...) -> None: ...

class IssueNodeCertificateResponse(_message.Message):
    __slots__ = ("node_id", "role", "chain", "roots")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    CHAIN_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    role: str
    chain: bytes
    roots: bytes
    def __init__(self, node_id: _Optional[str] = ..., role: _Optional[str] = ..., chain: _Optional[bytes] = ..., roots: _Optional[bytes] = ...) -> None: ...

class NodeCertificateStatusRequest(_message.Message):
    __slots__ = ("node_id", "signing_request")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SIGNING_REQUEST_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    signing_request: bytes
    def __init__(self, node_id: _Optional[str] = ..., signing_request: _Optional[bytes] = ...) -> None: ...

class NodeCertificateStatusResponse(_message.Message):
    __slots__ = ("role", "chain", "roots", "renewal_wanted")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    CHAIN_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    RENEWAL_WANTED_FIELD_NUMBER: _ClassVar[int]
    role: str
    chain: bytes
    roots: bytes
    renewal_wanted: bool
    def __init__(self, role: _Optional[str] = ..., chain: _Optional[bytes] = ..., roots: _Optional[bytes] = ..., renewal_wanted: _Optional[bool] = ...) -> None: ...

class GetUnlockKeyRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetUnlockKeyResponse(_message.Message):
    __slots__ = ("unlock_key",)
    UNLOCK_KEY_FIELD_NUMBER: _ClassVar[int]
    unlock_key: str
    def __init__(self, unlock_key: _Optional[str] = ...) -> None: ...

class AdoptUnlockKeyRequest(_message.Message):
    __slots__ = ("kek_digest",)
    KEK_DIGEST_FIELD_NUMBER: _ClassVar[int]
    kek_digest: str
    def __init__(self, kek_digest: _Optional[str] = ...) -> None: ...

class AdoptUnlockKeyResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
