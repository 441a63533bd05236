"""Check whether a peer's machine answers outside the tunnels."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress

from engine.paths.core.frames import ECHO_REPLY, ICMP, build_echo_request
from skep.api.addresses import get_ip_version

# The managers' port, which firewalls between nodes leave open. A worker refuses the connection.
_PORT = 2377
_TIMEOUT_S = 0.7


async def is_machine_up(address: str) -> bool:
    """Return whether the machine answers a ping, or else a TCP connection."""
    for check in (_ping, _connect):
        with suppress(OSError):
            async with asyncio.timeout(_TIMEOUT_S):
                await check(address)
            return True
    return False


async def _ping(address: str) -> None:
    version = get_ip_version(address)
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    with socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, ICMP[version]) as raw:
        raw.connect((address, 0))
        raw.send(build_echo_request(version))
        while True:
            packet = await asyncio.get_running_loop().sock_recv(raw, 128)
            start = 4 * (packet[0] & 0x0F) if version == 4 else 0  # IPv4 includes its header
            if packet[start] == ECHO_REPLY[version]:
                return


async def _connect(address: str) -> None:
    with suppress(ConnectionRefusedError):
        _, writer = await asyncio.open_connection(address, _PORT)
        writer.close()
