"""Inspect containers."""

from __future__ import annotations

import asyncio

import pytest

from engine.containers.inspect import inspect
from engine.containers.start import start
from tests.fakes.node import IMAGE, Daemon
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.lifecycle import create_container, run_container


async def test_inspect_shows_merged_config_state_and_endpoints(daemon: Daemon) -> None:
    container_id = await run_container(daemon)

    response = await inspect(daemon.env, "c1", size=True)

    assert (response.Id, response.Name, response.Image) == (container_id, "/c1", IMAGE.id)
    assert response.Config.Env == ["PATH=/bin"]
    assert response.State.Running
    assert response.NetworkSettings.Networks["bridge"].IPAddress
    assert (response.SizeRw, response.SizeRootFs) == (10, 1010)


async def test_inspect_waits_for_a_start_whose_cgroup_exists(
    daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    container_id = await create_container(daemon)
    is_created, may_start = asyncio.Event(), asyncio.Event()

    async def start_late(*_: object) -> None:
        is_created.set()
        await may_start.wait()

    monkeypatch.setattr(daemon.env.runtime, "start", start_late)
    starting = asyncio.create_task(start(daemon.env, container_id))
    await is_created.wait()
    inspecting = asyncio.create_task(inspect(daemon.env, container_id))
    await run_ready_tasks()
    may_start.set()

    assert (await inspecting).State.Status == "running"
    await starting
