"""An application served on a unix socket for a test, and a plain client."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

from agent.swarm.core.swarm_status import ManagerPhase, SwarmStatus
from skep.api.errors import Conflict
from skep.api.http.app import Api, build_default_headers
from skep.api.http.listeners import ListenerAccess, UnixAddress, listen
from skep.api.http.server import ApiServer
from skep.api.types.nodes import NodeRole

SERVING = SwarmStatus(in_swarm=True, role=NodeRole.MANAGER, manager=ManagerPhase.SERVING)
DIGEST = "sha256:" + "1" * 64


@dataclass
class Reply:
    """A response: status, headers by lower-case name, body."""

    status: int
    headers: dict[str, str]
    body: bytes

    def json(self) -> Any:
        """Return the body decoded."""
        return msgspec.json.decode(self.body)


@dataclass
class Client:
    """An HTTP client for the socket, with one connection per request."""

    path: Path

    async def open(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Return a fresh connection."""
        return await asyncio.open_unix_connection(str(self.path), limit=1 << 20)

    async def request(
        self,
        method: str,
        target: str,
        content: bytes = b"",
        headers: str = "",
        timeout_s: float = 20,
    ) -> Reply:
        """Send one request, and return the response."""
        reader, writer = await self.open()
        length = f"Content-Length: {len(content)}\r\n" if content else ""
        head = f"{method} {target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}{length}"
        writer.write(head.encode() + b"\r\n" + content)
        try:
            async with asyncio.timeout(timeout_s):
                return parse_reply(await reader.read(-1))
        finally:
            writer.close()

    async def post_json(self, target: str, content: bytes) -> Reply:
        """Post a JSON body."""
        return await self.request("POST", target, content, "Content-Type: application/json\r\n")


def parse_reply(raw: bytes) -> Reply:
    """Parse a complete response, and decode a chunked body."""
    head, _, body = raw.partition(b"\r\n\r\n")
    first, *lines = head.decode().split("\r\n")
    headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
    if headers.get("transfer-encoding") == "chunked":
        body = join_chunks(body)
    return Reply(int(first.split()[1]), headers, body)


def join_chunks(raw: bytes) -> bytes:
    """Return the payload of a chunked body."""
    joined = b""
    while raw:
        size, _, raw = raw.partition(b"\r\n")
        length = int(size, 16)
        joined += raw[:length]
        raw = raw[length + 2 :]
    return joined


@asynccontextmanager
async def serve(app: Api, path: Path) -> AsyncIterator[Client]:
    """Serve the application while the block runs."""
    server = ApiServer(
        app, listen([UnixAddress(path)], ListenerAccess()), build_default_headers("0")
    )
    await server.start()
    try:
        yield Client(path)
    finally:
        await server.stop(0.1)


def shut_write(writer: asyncio.StreamWriter) -> None:
    """Half-close the connection."""
    sock: socket.socket = writer.get_extra_info("socket")
    sock.shutdown(socket.SHUT_WR)


async def wait_for_status() -> None:
    """Return immediately: the node's swarm status is already known."""


async def find_digest(image: str, auth: str) -> str:
    """Resolve a digest as a registry that has only the image `app`."""
    if image != "app":
        raise Conflict("unknown image")
    return DIGEST
