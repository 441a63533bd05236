"""Commands that tests here run in a container."""

from __future__ import annotations

import asyncio

from api.types.exec import ExecCreateRequest, ExecInspectResponse, ExecStartRequest
from engine.containers.exec_inspect import exec_inspect
from engine.containers.exec_start import exec_start
from tests.fakes.client import FakeClient
from tests.fakes.container_io import World

LIST = ExecCreateRequest(Cmd=["ls", "-l"], AttachStdout=True, AttachStderr=True)
SHELL = ExecCreateRequest(Cmd=["sh"], AttachStdin=True, AttachStdout=True, Tty=True)
DETACHED = ExecStartRequest(Detach=True)


async def attached(
    world: World, exec_id: str, client: FakeClient, *, tty: bool = False
) -> asyncio.Task[None]:
    """Start a command with a client, up to where its process runs or was refused."""
    session = await exec_start(world.env, exec_id, ExecStartRequest(Tty=tty))
    assert session is not None
    serving = asyncio.ensure_future(session.serve(client))
    await settle()
    return serving


async def settle() -> None:
    """Let what is due on the loop happen."""
    for _ in range(20):
        await asyncio.sleep(0)


async def inspect(world: World, exec_id: str) -> ExecInspectResponse:
    """Return what inspect says."""
    return await exec_inspect(world.env, exec_id)
