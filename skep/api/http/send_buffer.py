"""Enlarge the socket send buffer at both ends of a daemon-to-manager connection."""

from __future__ import annotations

import asyncio
import socket

# Linux doubles this size, so a 1 MiB tunnel packet takes about one write instead of five.
_SEND_BUFFER_BYTES = 512 << 10


def enlarge_send_buffer(transport: asyncio.BaseTransport) -> None:
    """Raise a Unix socket's limit of unread bytes, as far as `net.core.wmem_max` allows."""
    connection = transport.get_extra_info("socket")
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER_BYTES)
