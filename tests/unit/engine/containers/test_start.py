"""Start a container on request."""

from __future__ import annotations

import pytest

from engine.containers.start import start
from skep.api.errors import NoSuchContainer, NotModified
from skep.api.types.containers import HostConfig
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import create_container, run_container


async def test_starting_twice_is_not_modified(daemon: Daemon) -> None:
    container_id = await run_container(daemon)

    with pytest.raises(NotModified):
        await start(daemon.env, container_id)


async def test_shared_network_is_looked_up_at_the_start(daemon: Daemon) -> None:
    guest = await create_container(daemon, HostConfig(NetworkMode="container:later"), "guest")
    with pytest.raises(NoSuchContainer):
        await start(daemon.env, guest)
    owner = await run_container(daemon, name="later")

    await start(daemon.env, guest)
    second_guest = await run_container(daemon, HostConfig(NetworkMode="container:guest"))

    assert daemon.store.get(guest).sandbox_key == daemon.store.get(owner).sandbox_key
    assert daemon.bundles.specs[second_guest]["hostname"] == owner[:12]
