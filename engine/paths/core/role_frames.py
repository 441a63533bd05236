"""The Ethernet frames in which nodes ask for the role of a group's member, and answer.

They travel between the MAC addresses of two members, since a tunnel carries no others. Their
EtherType passes no overlay's bridge, so containers neither see nor forge them.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from engine.overlay.core.source_filter import NODES_ETHER_TYPE
from skep.api.types.data.replication import MemberRole

_VERSION: Final = 1
# Destination, source, EtherType, version, index in `_ROLES`, VNI, task id.
_FRAME: Final = struct.Struct("!6s6sHBBI40s")
_ROLES: Final = (None, MemberRole.UNKNOWN, MemberRole.PRIMARY, MemberRole.STANDBY)


class RoleFrame(NamedTuple):
    """A question, or with `role` an answer. `reply_vni` names the tunnel to the asking node."""

    destination_mac: str
    source_mac: str
    task_id: str
    reply_vni: int
    role: MemberRole | None = None

    def answer(self, role: MemberRole) -> RoleFrame:
        """Return the answer to this question."""
        return RoleFrame(self.source_mac, self.destination_mac, self.task_id, self.reply_vni, role)


def encode_frame(frame: RoleFrame) -> bytes:
    """Return a frame's bytes."""
    macs = (bytes.fromhex(m.replace(":", "")) for m in (frame.destination_mac, frame.source_mac))
    role, task_id = _ROLES.index(frame.role), frame.task_id.encode()
    return _FRAME.pack(*macs, NODES_ETHER_TYPE, _VERSION, role, frame.reply_vni, task_id)


def decode_frame(data: bytes) -> RoleFrame | None:
    """Return the frame in these bytes; None if it is malformed, or of another version."""
    if len(data) < _FRAME.size:
        return None
    destination, source, ether_type, version, role, vni, padded_id = _FRAME.unpack_from(data)
    if (ether_type, version) != (NODES_ETHER_TYPE, _VERSION) or role >= len(_ROLES):
        return None
    task_id = padded_id.rstrip(b"\0").decode(errors="replace")
    return RoleFrame(destination.hex(":"), source.hex(":"), task_id, vni, _ROLES[role])
