"""File capabilities in the kernel's two formats: for all user namespaces, and for one.

The first format has no effect in a user namespace that did not set it. Helper processes load this
file, so it imports only modules that load fast.
Source:  capabilities(7), "File capability extended attribute versioning".
"""

from __future__ import annotations

import struct

_REVISION, _EFFECTIVE = 0xFF000000, 0x00000001
_OF_ALL_NAMESPACES, _OF_ONE_NAMESPACE = 0x02000000, 0x03000000
_BODY_BYTES = 16


def capability_to_host(value: bytes, root_uid: int) -> bytes:
    """Convert a file's capabilities from the general format to that of a user namespace's root."""
    if len(value) != 4 + _BODY_BYTES:
        return value
    (magic,) = struct.unpack_from("<I", value)
    if magic & _REVISION != _OF_ALL_NAMESPACES:
        return value
    return (
        struct.pack("<I", _OF_ONE_NAMESPACE | magic & _EFFECTIVE)
        + value[4:]
        + struct.pack("<I", root_uid)
    )


def capability_to_container(value: bytes, root_uid: int) -> bytes:
    """Reverse `capability_to_host`; capabilities of another root stay unchanged."""
    if len(value) != 8 + _BODY_BYTES:
        return value
    (magic,) = struct.unpack_from("<I", value)
    (owner,) = struct.unpack_from("<I", value, 4 + _BODY_BYTES)
    if magic & _REVISION != _OF_ONE_NAMESPACE or owner != root_uid:
        return value
    return struct.pack("<I", _OF_ALL_NAMESPACES | magic & _EFFECTIVE) + value[4 : 4 + _BODY_BYTES]
