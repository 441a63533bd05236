"""Clients that leave while a rule of the gateway makes their request wait."""

from __future__ import annotations

import asyncio
import subprocess
from contextlib import closing

from engine.gateway.haproxy.process import find_binary
from skep.api.errors import Unsupported
from tests.integration.node.gateway.harness import GATEWAY
from tests.integration.node.gateway.http2 import Http2Client


def _list_noticed_protocols() -> list[str]:
    """Return the protocols whose departed clients this HAProxy notices while a rule waits.

    HAProxy 3.0 does not read an HTTP/1 connection between a complete request and its task.
    """
    try:
        version = subprocess.check_output([find_binary(), "-v"], text=True)
    except Unsupported:
        version = ""
    return ["http1", "http2"] if "version 2.6" in version else ["http2"]


NOTICED_PROTOCOLS = _list_noticed_protocols()


async def wait_for_response(protocol: str, port: int, path: str, headers: dict[str, str]) -> None:
    """Send a GET for shop.test, and wait for the response. Cancel it to close the connection."""
    reader, writer = await asyncio.open_connection(GATEWAY, port)
    with closing(writer):
        if protocol == "http2":
            await Http2Client(reader, writer).get(path, headers)
        else:
            fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
            writer.write(f"GET {path} HTTP/1.1\r\nHost: shop.test\r\n{fields}\r\n".encode())
            await reader.readline()
