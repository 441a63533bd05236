"""Client for HAProxy's runtime API and master CLI, over Unix sockets."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from engine.gateway.core.haproxy.config import ADMIN_SOCKET, MASTER_SOCKET

_TIMEOUT_S: Final = 30
_PROMPT: Final = "\n> "


def parse_info(response: str) -> tuple[int, str]:
    """Return a worker's pid and description from its response to `show info`."""
    info = dict(line.partition(": ")[::2] for line in response.splitlines())
    return int(info["Pid"]), info.get("description", "")


class RuntimeApi:
    """Sends commands to HAProxy. All methods raise OSError if HAProxy does not respond."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    async def run(self, commands: Sequence[str]) -> list[str]:
        """Return the current worker's response to each command."""
        if not commands:
            return []
        output = await self._exchange(ADMIN_SOCKET, "\n".join(["prompt", *commands, "quit"]))
        responses = output.split(_PROMPT)[1:-1]
        if len(responses) != len(commands):
            raise ConnectionError("HAProxy closed the connection")
        # Strip the `+` prompt that HAProxy prints for each line of a payload.
        return [re.sub(r"^(\s*\+ )+", "", response).strip() for response in responses]

    async def run_in_worker(self, pid: int, command: str) -> str:
        """Run a command in an old worker from before a reload, through the master socket."""
        return await self._exchange(MASTER_SOCKET, f"@!{pid} {command}")

    async def list_worker_pids(self) -> set[int]:
        """Return the pids of all workers."""
        response = await self._exchange(MASTER_SOCKET, "show proc")
        if "master" not in response:
            raise ConnectionError("HAProxy closed the connection")
        return set(map(int, re.findall(r"^(\d+) +worker", response, re.MULTILINE)))

    async def reload(self) -> None:
        """Ask the master to start a new worker, which takes over the listening sockets."""
        await self._exchange(MASTER_SOCKET, "reload")

    async def _exchange(self, socket_name: str, request: str) -> str:
        # A socket path is limited to 107 bytes, so connect through the directory's descriptor.
        directory = os.open(self._directory, os.O_PATH | os.O_CLOEXEC)
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                path = f"/proc/self/fd/{directory}/{socket_name}"
                reader, writer = await asyncio.open_unix_connection(path)
                try:
                    writer.write(f"{request}\n".encode())
                    if socket_name == MASTER_SOCKET:
                        writer.write_eof()
                    return (await reader.read()).decode(errors="replace")
                finally:
                    writer.transport.abort()
        finally:
            os.close(directory)
