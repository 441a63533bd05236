"""The messages for volumes between peers: one request on each connection.

A listing comes in several replies. For rsync, one reply is followed by rsync's own protocol.
"""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

VOLUMES_SERVICE = "volumes"


class VolumeRequest(Struct, frozen=True, kw_only=True, tag_field="service", tag=VOLUMES_SERVICE):
    """A request for an offered volume."""

    operation_id: str
    ticket: bytes
    volume: str
    action: Literal["list", "rsync"]


class VolumeReply(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An error, or a part of a listing. An empty reply shows that the source is still at work.

    settled_before_s:  in the last reply, the time before which a change counts as settled.
    """

    error: str = ""
    is_retryable: bool = False
    data: bytes = b""
    is_last: bool = False
    settled_before_s: int = 0
