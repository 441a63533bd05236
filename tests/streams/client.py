"""Run the docker CLI with given input, and capture its output."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from dataclasses import dataclass

from tests.integration.node.node import Node
from tests.support.waiting import TIMEOUT_SCALE

_TIMEOUT_S = 90.0


@dataclass(frozen=True)
class ClientResult:
    """A client's exit code and output; `code` is None after a timeout."""

    code: int | None
    stdout: bytes
    stderr: bytes


async def docker(node: Node, *arguments: str, data: bytes = b"", lag_s: float = 0) -> ClientResult:
    """Run the docker CLI until it exits; input that it does not read is dropped.

    lag_s: the delay before its output is read.
    """
    process = await asyncio.create_subprocess_exec(
        *("docker", "-H", node.url, *arguments),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env={**os.environ, "DOCKER_CONFIG": str(node.root / "cli")},
    )
    try:
        async with asyncio.timeout(_TIMEOUT_S * TIMEOUT_SCALE):
            feeder = asyncio.create_task(_feed(process.stdin, data))
            await asyncio.sleep(lag_s)
            stdout, stderr = await asyncio.gather(process.stdout.read(), process.stderr.read())
            await process.wait()
    except TimeoutError:
        return ClientResult(None, b"", b"")
    finally:
        feeder.cancel()
        if process.returncode is None:
            with suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    return ClientResult(process.returncode, stdout, stderr)


async def _feed(stdin: asyncio.StreamWriter, data: bytes) -> None:
    with suppress(ConnectionError):
        stdin.write(data)
        await stdin.drain()
        stdin.close()
        await stdin.wait_closed()
