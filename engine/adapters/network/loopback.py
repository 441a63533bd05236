"""Connect to a TCP port on the loopback interface of a network namespace."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from functools import partial
from pathlib import Path

from engine.adapters.network.netns import enter_network
from engine.adapters.own_thread import run_in_new_thread

_CONNECT_TIMEOUT_S = 10.0


async def connect_loopback(namespace_path: str, port: int) -> socket.socket:
    """Return a non-blocking socket, connected by IPv4 or else by IPv6. Errors: OSError."""
    try:
        return await _connect(namespace_path, socket.AF_INET, ("127.0.0.1", port))
    except ConnectionRefusedError:
        with suppress(OSError):  # the namespace may have no IPv6, so the first error says more
            return await _connect(namespace_path, socket.AF_INET6, ("::1", port))
        raise


async def _connect(
    namespace_path: str, family: socket.AddressFamily, address: tuple[str, int]
) -> socket.socket:
    connection = await run_in_new_thread(
        partial(_create_socket, namespace_path, family), socket.socket.close
    )
    try:
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            await asyncio.get_running_loop().sock_connect(connection, address)
    except BaseException:
        connection.close()
        raise
    return connection


def _create_socket(namespace_path: str, family: socket.AddressFamily) -> socket.socket:
    """Create a socket in a namespace, where it stays after the calling thread has ended."""
    if namespace_path:
        enter_network(Path(namespace_path))
    connection = socket.socket(family)
    connection.settimeout(0)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection
