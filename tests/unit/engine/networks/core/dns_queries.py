"""Build DNS queries."""

from __future__ import annotations

import struct

from engine.networks.core.dns_message import A


def pack_query(name: str, kind: int = A, *, more: bytes = b"", flags: int = 0x0100) -> bytes:
    """Return a query as a client sends it."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".") if label)
    head = struct.pack("!6H", 7, flags, 1, 0, 0, 1 if more else 0)
    return head + labels + b"\0" + struct.pack("!HH", kind, 1) + more
