"""A failed or cancelled start is rolled back."""

from __future__ import annotations

import asyncio

import pytest

from engine.containers.core.container_state import Status
from engine.containers.start import start
from engine.containers.wait import wait
from engine.runtime.core.runtime_errors import RuntimeFailed
from engine.settings import Settings
from skep.api.errors import Internal
from skep.api.types.containers import HostConfig
from skep.api.types.networks import EndpointSettings
from tests.fakes.node import Daemon, Machine
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.lifecycle import (
    VOLUMES,
    create_container,
    exit_container,
    run_container,
)


@pytest.mark.parametrize(
    "step",
    [
        "mount.acquire",
        "netns.acquire",
        "files.acquire",
        "bundle.acquire",
        "state.acquire",
        "runtime.start",
    ],
)
async def test_failed_start_is_rolled_back(daemon: Daemon, step: str) -> None:
    """Whichever step fails, the state has the error and the next start succeeds."""
    container_id = await create_container(daemon, VOLUMES)
    before = set(daemon.machine.held)
    daemon.machine.failing = {step}

    with pytest.raises(Internal, match=step):
        await start(daemon.env, container_id)

    state = daemon.store.get(container_id).state
    assert before == daemon.machine.held - {("files", container_id)}
    assert (state.status, state.exit_code) == (Status.CREATED, 128)
    assert step in state.error
    daemon.machine.failing = set()
    await start(daemon.env, container_id)
    assert daemon.store.get(container_id).state.error == ""


@pytest.mark.parametrize("iterations", range(12))
async def test_cancelled_start_is_rolled_back(daemon: Daemon, iterations: int) -> None:
    """A task that is shut down while starting may be cancelled at any event loop iteration."""
    container_id = await create_container(daemon, VOLUMES)
    before = set(daemon.machine.held)
    starting = asyncio.ensure_future(start(daemon.env, container_id))
    for _ in range(iterations):
        await asyncio.sleep(0)

    starting.cancel()
    await asyncio.gather(starting, return_exceptions=True)
    await run_ready_tasks()

    if not starting.cancelled():
        await exit_container(daemon, container_id)
    assert before == daemon.machine.held - {("files", container_id)}
    assert daemon.env.networks.store.sandbox(container_id) is None
    await start(daemon.env, container_id)


@pytest.mark.parametrize("error", [asyncio.CancelledError(), Internal("the disk is full")])
async def test_exit_is_noticed_after_a_start_that_ends_while_it_saves_the_record(
    daemon: Daemon, monkeypatch: pytest.MonkeyPatch, error: BaseException
) -> None:
    """The process runs by then. Unwatched, its container could never be stopped or removed."""
    container_id = await create_container(daemon)

    async def fail_write(_record: object) -> None:
        raise error

    monkeypatch.setattr(daemon.store, "write", fail_write)
    with pytest.raises(type(error)):
        await start(daemon.env, container_id)
    monkeypatch.undo()
    await run_ready_tasks()
    await exit_container(daemon, container_id)

    assert daemon.store.get(container_id).state.status is Status.EXITED


async def test_missing_command_gives_exit_code_127(daemon: Daemon) -> None:
    """The runtime's error reaches the client and the container's state."""
    container_id = await create_container(daemon)
    daemon.monitor.refusal = RuntimeFailed('exec: "x": executable file not found in $PATH', 127)

    with pytest.raises(RuntimeFailed, match="not found"):
        await start(daemon.env, container_id)

    assert daemon.store.get(container_id).state.exit_code == 127


async def test_a_failed_start_of_an_auto_remove_container_removes_it(daemon: Daemon) -> None:
    """`docker run --rm` waits for the removal."""
    container_id = await create_container(daemon, HostConfig(AutoRemove=True))
    daemon.monitor.refusal = RuntimeFailed("no", 127)
    removed = wait(daemon.env, container_id, "removed")

    with pytest.raises(RuntimeFailed):
        await start(daemon.env, container_id)
    response = await removed()
    await run_ready_tasks()

    assert response.StatusCode == 127
    assert daemon.machine.held == set()


async def test_bridge_none_leaves_only_loopback() -> None:
    """As with dockerd's `"bridge": "none"`, inspect still lists the network."""
    daemon = Daemon(Machine(), Settings(bridge="none"))
    await daemon.boot()
    try:
        container_id = await run_container(daemon)
        await run_ready_tasks()
        sandbox = daemon.env.networks.store.sandbox(container_id)

        assert sandbox is not None
        assert sandbox.endpoints == []
        assert daemon.store.get(container_id).endpoints == {"bridge": EndpointSettings()}
        assert daemon.env.networks.store.find("bridge") is None
    finally:
        await daemon.kill()
