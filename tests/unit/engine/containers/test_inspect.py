"""Inspect containers."""

from __future__ import annotations

import asyncio

import pytest

from engine.containers.inspect import inspect
from engine.containers.start import start
from tests.fakes.node import IMAGE, Daemon, settled
from tests.unit.engine.containers.lifecycle import make, run


async def test_inspect_shows_what_was_asked_for_and_what_is(daemon: Daemon) -> None:
    """Merged configuration, state, endpoints."""
    container_id = await run(daemon)

    shown = await inspect(daemon.env, "c1", size=True)

    assert (container_id, "/c1", IMAGE.id) == (shown.Id, shown.Name, shown.Image)
    assert ["PATH=/bin"] == shown.Config.Env
    assert shown.State.Running
    assert shown.NetworkSettings.Networks["bridge"].IPAddress
    assert (10, 1010) == (shown.SizeRw, shown.SizeRootFs)


async def test_inspect_waits_for_a_start_whose_cgroup_exists(
    daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    container_id = await make(daemon)
    is_created, may_start = asyncio.Event(), asyncio.Event()

    async def start_late(*_: object) -> None:
        is_created.set()
        await may_start.wait()

    monkeypatch.setattr(daemon.env.runtime, "start", start_late)
    starting = asyncio.create_task(start(daemon.env, container_id))
    await is_created.wait()
    inspecting = asyncio.create_task(inspect(daemon.env, container_id))
    await settled()
    may_start.set()

    assert (await inspecting).State.Status == "running"
    await starting
