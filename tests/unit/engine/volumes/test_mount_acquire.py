"""Acquire volumes for containers."""

from __future__ import annotations

import asyncio

import pytest

from engine.volumes.create import create
from engine.volumes.mount import acquire
from engine.volumes.remove import remove
from skep.api.errors import NoSuchVolume
from tests.unit.engine.volumes.harness import VolumesHarness


async def test_volume_cannot_be_acquired_during_its_removal(harness: VolumesHarness) -> None:
    await create(harness.env, "data")
    removal = asyncio.create_task(remove(harness.env, "data"))
    await asyncio.sleep(0)
    assert harness.env.store.find("data") is None

    with pytest.raises(NoSuchVolume):
        acquire(harness.env, "data", "c1")
    await removal
