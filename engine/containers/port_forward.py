"""POST /containers/{id}/port-forward: connect a client to a TCP port on localhost in a container.

The client's data is forwarded unchanged, as is a half-close. The container's data is wrapped in
STDOUT frames, so that the client can tell EOF from a broken connection: an empty frame signals a
half-close, and a SYSTEM frame carries an error.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress

from engine.containers.core.container_state import NotRunning
from engine.containers.env import ContainersEnv
from skep.api.errors import Conflict, InvalidArgument
from skep.api.frames import Stream, pack_frame
from skep.api.http.hijack import Duplex
from skep.process.tasks import race, wait_first

_MAX_PORT = 65535
_READ_BYTES = 500_000  # two frames of this size fit into one tunnel packet


async def port_forward(
    env: ContainersEnv, ref: str, port: int
) -> Callable[[Duplex], Awaitable[None]]:
    """Connect to a container's port, and return the function that serves the client.

    Errors:  InvalidArgument, NoSuchContainer, NotRunning; Conflict if the connection fails.
    """
    if not 0 < port <= _MAX_PORT:
        raise InvalidArgument(f"invalid port {port}: expected a number from 1 to {_MAX_PORT}")
    record = env.store.resolve(ref)
    if not record.state.has_process:
        raise NotRunning(record.id)
    try:
        connection = await env.networks.links.connect_loopback(record.sandbox_key, port)
    except OSError as error:
        raise Conflict(
            f"cannot connect to port {port} of {record.name} ({error.strerror or 'timed out'}): "
            "check that it listens there, on its loopback address or on all addresses"
        ) from error

    async def serve(client: Duplex) -> None:
        with connection:
            await wait_first(_copy_both_ways(client, connection), client.closed())

    return serve


async def _copy_both_ways(client: Duplex, connection: socket.socket) -> None:
    async with race(_copy_output(connection, client), _copy_input(client, connection)) as tasks:
        output_task, input_task = tasks
        if await output_task:
            await input_task


async def _copy_output(connection: socket.socket, client: Duplex) -> bool:
    """Copy data from the container to the client; return True at EOF, False on a read error."""
    while True:
        try:
            data = await asyncio.get_running_loop().sock_recv(connection, _READ_BYTES)
        except OSError as error:
            await client.write(pack_frame(Stream.SYSTEM, str(error.strerror).encode()))
            return False
        await client.write(pack_frame(Stream.STDOUT, data))
        if not data:
            return True


async def _copy_input(client: Duplex, connection: socket.socket) -> None:
    with suppress(OSError):  # the peer stopped reading, but may have sent data that is still unread
        while data := await client.read(_READ_BYTES):
            await asyncio.get_running_loop().sock_sendall(connection, data)
        connection.shutdown(socket.SHUT_WR)
