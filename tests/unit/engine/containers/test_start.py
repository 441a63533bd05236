"""Start a container on request."""

from __future__ import annotations

import pytest

from api.errors import NotModified
from engine.containers.start import start
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import run_container


async def test_starting_twice_is_not_modified(daemon: Daemon) -> None:
    container_id = await run_container(daemon)

    with pytest.raises(NotModified):
        await start(daemon.env, container_id)
