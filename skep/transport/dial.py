"""Open a client's TCP connection, and perform its TLS handshake."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from skep.transport.listener import split_address
from skep.transport.tls_sockets import close_tls_socket

_NEXT_ADDRESS_AFTER_S: Final = 1.0


async def dial(address: str, context: ssl.SSLContext, name: str) -> ssl.SSLSocket:
    """Return a non-blocking TLS socket to host:port, verified against `name`. Errors: OSError."""
    tls_socket = context.wrap_socket(
        await open_tcp_socket(address), server_hostname=name, do_handshake_on_connect=False
    )
    loop = asyncio.get_running_loop()
    try:
        while True:
            try:
                tls_socket.do_handshake()
            except ssl.SSLWantReadError:
                await _wait_ready(tls_socket, loop.add_reader, loop.remove_reader)
            except ssl.SSLWantWriteError:
                await _wait_ready(tls_socket, loop.add_writer, loop.remove_writer)
            else:
                return tls_socket
    except BaseException:
        close_tls_socket(tls_socket)
        raise


async def open_tcp_socket(address: str) -> socket.socket:
    """Resolve host:port without caching, and connect to the first reachable address."""
    loop = asyncio.get_running_loop()
    host, port = split_address(address)
    try:  # an IP literal does not need the resolver thread
        addresses = socket.getaddrinfo(
            host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST
        )
    except socket.gaierror:
        addresses = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    *others, last = addresses
    for family, *_, target in others:
        with suppress(OSError):  # includes TimeoutError
            async with asyncio.timeout(_NEXT_ADDRESS_AFTER_S):
                return await _connect_socket(family, target)
    return await _connect_socket(last[0], last[-1])


async def _connect_socket(family: int, target: Any) -> socket.socket:
    tcp_socket = socket.socket(family)
    try:
        tcp_socket.setblocking(False)  # noqa: FBT003 - positional only
        tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(tcp_socket, target)
    except BaseException:
        tcp_socket.close()
        raise
    return tcp_socket


async def _wait_ready(
    tls_socket: ssl.SSLSocket, add: Callable[..., None], remove: Callable[[int], object]
) -> None:
    ready = asyncio.Event()
    add(tls_socket.fileno(), ready.set)
    try:
        await ready.wait()
    finally:
        remove(tls_socket.fileno())
