"""The docker command as a process that is fed and listened to."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from dataclasses import dataclass

from tests.integration.node.node import TIMEOUT_SCALE, Node

_LIMIT_S = 90.0


@dataclass(frozen=True)
class End:
    """How a client ended; `code` is None when it did not in time."""

    code: int | None
    stdout: bytes
    stderr: bytes


async def docker(node: Node, *arguments: str, data: bytes = b"", lag_s: float = 0) -> End:
    """Run the docker command to its end; input that it does not take is dropped.

    lag_s: how long nobody reads what it prints.
    """
    process = await asyncio.create_subprocess_exec(
        *("docker", "-H", node.url, *arguments),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env={**os.environ, "DOCKER_CONFIG": str(node.root / "cli")},
    )
    try:
        async with asyncio.timeout(_LIMIT_S * TIMEOUT_SCALE):
            feeding = asyncio.create_task(_feed(process.stdin, data))
            await asyncio.sleep(lag_s)
            stdout, stderr = await asyncio.gather(process.stdout.read(), process.stderr.read())
            await process.wait()
    except TimeoutError:
        return End(None, b"", b"")
    finally:
        feeding.cancel()
        if process.returncode is None:
            with suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    return End(process.returncode, stdout, stderr)


async def _feed(stdin: asyncio.StreamWriter, data: bytes) -> None:
    with suppress(ConnectionError):
        stdin.write(data)
        await stdin.drain()
        stdin.close()
        await stdin.wait_closed()
