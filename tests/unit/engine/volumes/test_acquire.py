"""Hold volumes for containers."""

from __future__ import annotations

import asyncio

import pytest

from api.errors import NoSuchVolume
from engine.volumes.acquire import acquire
from engine.volumes.create import create
from engine.volumes.remove import remove
from tests.unit.engine.volumes.harness import Bench


async def test_volume_cannot_be_acquired_while_it_leaves(bench: Bench) -> None:
    await create(bench.env, "data")
    removal = asyncio.create_task(remove(bench.env, "data"))
    await asyncio.sleep(0)
    assert bench.env.store.find("data") is None

    with pytest.raises(NoSuchVolume):
        acquire(bench.env, "data", "c1")
    await removal
