"""Start a container, or leave it as it was created."""

from __future__ import annotations

import asyncio

import pytest

from api.errors import Internal
from api.types.containers import HostConfig
from api.types.networks import EndpointSettings
from engine.containers.start import start
from engine.containers.wait import wait
from engine.core.containers.container_state import Status
from engine.core.errors import RuntimeFailed
from engine.settings import Settings
from tests.fakes.node import Daemon, Machine, settled
from tests.unit.engine.containers.lifecycle import VOLUMES, exits, make, run


@pytest.mark.parametrize(
    "step", ["mount.take", "netns.take", "files.take", "bundle.take", "state.take", "runtime.start"]
)
async def test_a_failing_start_leaves_what_create_made(daemon: Daemon, step: str) -> None:
    """Whatever step fails; the state tells why, and the next start works."""
    container_id = await make(daemon, VOLUMES)
    before = set(daemon.machine.held)
    daemon.machine.failing = {step}

    with pytest.raises(Internal, match=step):
        await start(daemon.env, container_id)

    state = daemon.store.get(container_id).state
    assert before == daemon.machine.held - {("files", container_id)}
    assert (Status.CREATED, 128) == (state.status, state.exit_code)
    assert step in state.error
    daemon.machine.failing = set()
    await start(daemon.env, container_id)
    assert "" == daemon.store.get(container_id).state.error


@pytest.mark.parametrize("moment", range(12))
async def test_a_start_that_is_cancelled_leaves_what_create_made(
    daemon: Daemon, moment: int
) -> None:
    """As the task is that is to end while it starts, at whatever turn of the event loop."""
    container_id = await make(daemon, VOLUMES)
    before = set(daemon.machine.held)
    starting = asyncio.ensure_future(start(daemon.env, container_id))
    for _ in range(moment):
        await asyncio.sleep(0)

    starting.cancel()
    await asyncio.gather(starting, return_exceptions=True)
    await settled()

    if not starting.cancelled():
        await exits(daemon, container_id)
    assert before == daemon.machine.held - {("files", container_id)}
    assert daemon.env.networks.store.sandbox(container_id) is None
    await start(daemon.env, container_id)


async def test_a_command_that_does_not_exist_is_127(daemon: Daemon) -> None:
    """The runtime's words reach the client and the state."""
    container_id = await make(daemon)
    daemon.monitor.refusal = RuntimeFailed('exec: "x": executable file not found in $PATH', 127)

    with pytest.raises(RuntimeFailed, match="not found"):
        await start(daemon.env, container_id)

    assert 127 == daemon.store.get(container_id).state.exit_code


async def test_a_failed_start_of_an_auto_remove_container_removes_it(daemon: Daemon) -> None:
    """`docker run --rm` waits for the removal."""
    container_id = await make(daemon, HostConfig(AutoRemove=True))
    daemon.monitor.refusal = RuntimeFailed("no", 127)
    removed = wait(daemon.env, container_id, "removed")

    with pytest.raises(RuntimeFailed):
        await start(daemon.env, container_id)
    answer = await removed()
    await settled()

    assert 127 == answer.StatusCode
    assert daemon.machine.held == set()


async def test_without_a_default_network_a_container_has_loopback_alone() -> None:
    """As with `"bridge": "none"` of dockerd, inspect names the network all the same."""
    daemon = Daemon(Machine(), Settings(bridge="none"))
    await daemon.boot()
    try:
        container_id = await run(daemon)
        await settled()
        sandbox = daemon.env.networks.store.sandbox(container_id)

        assert sandbox is not None
        assert sandbox.endpoints == []
        assert {"bridge": EndpointSettings()} == daemon.store.get(container_id).endpoints
        assert daemon.env.networks.store.find("bridge") is None
    finally:
        await daemon.kill()
