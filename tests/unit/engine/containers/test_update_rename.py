"""Rename containers."""

from __future__ import annotations

import pytest

from engine.containers.store import NameInUse
from engine.containers.update import rename
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import create_container


async def test_rename_frees_the_old_name(daemon: Daemon) -> None:
    """The conflict error names the container that has the name."""
    container_id = await create_container(daemon)

    with pytest.raises(NameInUse, match=f'"/c1" is already in use by container "{container_id}"'):
        await create_container(daemon)
    await rename(daemon.env, "c1", "c2")
    await create_container(daemon)

    assert container_id == daemon.store.resolve("/c2").id
