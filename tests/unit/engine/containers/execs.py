"""Exec requests and helpers for tests."""

from __future__ import annotations

import asyncio

from engine.containers.exec_instance import exec_inspect
from engine.containers.exec_start import exec_start
from skep.api.types.exec import ExecCreateRequest, ExecInspectResponse, ExecStartRequest
from tests.fakes.client import FakeClient
from tests.fakes.container_io import ContainerHarness
from tests.support.waiting import run_ready_tasks

LIST = ExecCreateRequest(Cmd=["ls", "-l"], AttachStdout=True, AttachStderr=True)
SHELL = ExecCreateRequest(Cmd=["sh"], AttachStdin=True, AttachStdout=True, Tty=True)
DETACHED = ExecStartRequest(Detach=True)


async def start_attached(
    harness: ContainerHarness, exec_id: str, client: FakeClient, *, tty: bool = False
) -> asyncio.Task[None]:
    """Start an exec with a client, and return once its process runs or has failed to start."""
    session = await exec_start(harness.env, exec_id, ExecStartRequest(Tty=tty))
    assert session is not None
    serving = asyncio.ensure_future(session.serve(client))
    await run_ready_tasks()
    return serving


async def inspect(harness: ContainerHarness, exec_id: str) -> ExecInspectResponse:
    """Inspect an exec."""
    return await exec_inspect(harness.env, exec_id)
