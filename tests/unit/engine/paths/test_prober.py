"""The prober's loop outlasts errors."""

from __future__ import annotations

import asyncio
import errno

import pytest

from engine.paths import prober
from engine.paths.sockets import TunnelSockets
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.node import Daemon, Machine
from tests.support.waiting import run_ready_tasks


async def test_prober_starts_once_descriptors_are_free(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse() -> TunnelSockets:
        raise OSError(errno.EMFILE, "Too many open files")

    env, clock = Daemon(Machine()).overlay, FakeClock()
    monkeypatch.setattr(prober, "TunnelSockets", refuse)
    task = asyncio.create_task(prober.run_prober(env, clock))
    await run_ready_tasks()

    monkeypatch.undo()
    clock.advance(10)
    await run_ready_tasks()
    is_probing = env.state.probe_paths is not None
    await cancel(task)

    assert is_probing
