"""Convert file capabilities between revision 2 and revision 3, which is tied to a user namespace.

Revision 2 has no effect in a user namespace that did not set it. Worker processes import this
module, so it avoids modules that are slow to import.

Source:  capabilities(7), "File capability extended attribute versioning".
"""

from __future__ import annotations

import struct

_REVISION_MASK, _EFFECTIVE = 0xFF000000, 0x00000001
_REVISION_2, _REVISION_3 = 0x02000000, 0x03000000
_BODY_BYTES = 16


def capability_to_host(value: bytes, root_uid: int) -> bytes:
    """Convert a revision 2 `security.capability` value to revision 3 with this root uid."""
    if len(value) != 4 + _BODY_BYTES:
        return value
    (magic,) = struct.unpack_from("<I", value)
    if magic & _REVISION_MASK != _REVISION_2:
        return value
    return (
        struct.pack("<I", _REVISION_3 | magic & _EFFECTIVE)
        + value[4:]
        + struct.pack("<I", root_uid)
    )


def capability_to_container(value: bytes, root_uid: int) -> bytes:
    """Reverse `capability_to_host`; a value with a different root uid is returned unchanged."""
    if len(value) != 8 + _BODY_BYTES:
        return value
    (magic,) = struct.unpack_from("<I", value)
    (owner,) = struct.unpack_from("<I", value, 4 + _BODY_BYTES)
    if magic & _REVISION_MASK != _REVISION_3 or owner != root_uid:
        return value
    return struct.pack("<I", _REVISION_2 | magic & _EFFECTIVE) + value[4 : 4 + _BODY_BYTES]
