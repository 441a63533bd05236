"""Resize the terminal of an exec."""

from __future__ import annotations

import asyncio

import pytest

from engine.containers.exec_create import exec_create
from engine.containers.exec_start import exec_start
from engine.containers.resize import exec_resize
from skep.api.errors import Conflict
from tests.fakes.client import FakeClient
from tests.fakes.container_io import ContainerHarness
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.execs import DETACHED, SHELL, start_attached


async def test_resize_waits_for_the_exec_to_start(harness: ContainerHarness) -> None:
    """The CLI sends the first size while the exec is starting."""
    exec_id = await exec_create(harness.env, "web", SHELL)
    resizing = asyncio.ensure_future(exec_resize(harness.env, exec_id, 40, 120))
    await asyncio.sleep(0)

    serving = await start_attached(harness, exec_id, FakeClient(), tty=True)
    await resizing

    assert harness.monitor.sizes == [(harness.monitor.execs[0].directory, 40, 120)]
    serving.cancel()


async def test_resizing_a_finished_exec_is_a_conflict(harness: ContainerHarness) -> None:
    exec_id = await exec_create(harness.env, "web", SHELL)
    await exec_start(harness.env, exec_id, DETACHED)
    harness.monitor.exit(harness.monitor.execs[0].directory)
    await run_ready_tasks()

    with pytest.raises(Conflict, match="cannot resize a stopped exec"):
        await exec_resize(harness.env, exec_id, 1, 1)
