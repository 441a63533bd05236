"""Send an HTTP request to a container from its node, for health checks and readiness."""

from __future__ import annotations

import asyncio
import http.client
import io
import socket
from contextlib import suppress
from types import SimpleNamespace
from typing import Final, cast

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from skep.api.http_check import (
    HttpCheck,
    ProbeResponse,
    choose_port,
    format_request,
    judge_response,
)

_STATUS_LINE_BYTES: Final = len("HTTP/1.1 200")
_MAX_BODY_READS, _READ_BYTES, _BODY_TIMEOUT_S = 16, 1 << 16, 0.05


async def run_http_check(env: ContainersEnv, record: ContainerRecord, check: HttpCheck) -> str:
    """Return why a container fails a check, or "". Errors: OSError if the node cannot tell."""
    if not record.sandbox_key:
        return "the node sends no request to a container in the host's network: use `healthcheck`"
    listeners = await env.networks.links.list_listeners(record.sandbox_key)
    port, problem = choose_port(check, listeners)
    if problem:
        return problem
    request = format_request(check.path, check.host, "skep-health")
    return judge_response(check, port, await send_request(env, record, port, request))


async def send_request(
    env: ContainersEnv, record: ContainerRecord, port: int, request: bytes
) -> ProbeResponse:
    """Send a request over loopback, and return the response as far as it arrives at once."""
    if not record.sandbox_key:  # the request would go to a program of the host
        return ProbeResponse()
    loop, response, has_ended = asyncio.get_running_loop(), b"", False
    with (
        suppress(OSError),
        await env.networks.links.connect_loopback(record.sandbox_key, port) as connection,
    ):
        await loop.sock_sendall(connection, request)
        while len(response) < _STATUS_LINE_BYTES and (data := await _receive(connection)):
            response += data
        # Closing with unread data resets the connection, which many servers log as an error.
        async with asyncio.timeout(_BODY_TIMEOUT_S):
            for _ in range(_MAX_BODY_READS):
                data = await _receive(connection)
                response, has_ended = response + data, not data
                if has_ended:
                    break
    return ProbeResponse(response, is_truncated=has_ended and _is_truncated(response))


async def _receive(connection: socket.socket) -> bytes:
    """Return the next data, or b"" once the server has closed or reset the connection."""
    with suppress(ConnectionResetError):
        return await asyncio.get_running_loop().sock_recv(connection, _READ_BYTES)
    return b""


def _is_truncated(response: bytes) -> bool:
    """Return whether all that a server has sent is less than its headers announce."""
    connection = SimpleNamespace(makefile=lambda _mode: io.BytesIO(response))
    parser = http.client.HTTPResponse(cast("socket.socket", connection))
    try:
        parser.begin()
        parser.read(len(response))  # without a limit, it would allocate the announced length
    except http.client.HTTPException as error:
        return isinstance(error, http.client.IncompleteRead)
    return bool(parser.length)
