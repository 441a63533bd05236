"""Remove volumes that no container holds."""

from __future__ import annotations

import pytest

from api.errors import Conflict, NoSuchVolume
from engine.volumes.acquire import acquire
from engine.volumes.create import create
from engine.volumes.inspect import inspect
from engine.volumes.release import release
from engine.volumes.remove import remove
from tests.unit.engine.volumes.harness import Bench


async def test_volume_in_use_is_not_removed_even_by_force(bench: Bench) -> None:
    await create(bench.env, "data")
    acquire(bench.env, "data", "c1")
    acquire(bench.env, "data", "c2")

    with pytest.raises(Conflict) as refusal:
        await remove(bench.env, "data", force=True)

    assert "remove data: volume is in use - [c1, c2]" == refusal.value.message


async def test_released_volume_is_removed(bench: Bench) -> None:
    await create(bench.env, "data")
    acquire(bench.env, "data", "c1")
    release(bench.env, "data", "c1")
    release(bench.env, "data", "c1")

    await remove(bench.env, "data")

    assert not bench.disk.present
    assert not bench.records.documents
    assert ("destroy", "data") == bench.told()[-1]
    with pytest.raises(NoSuchVolume, match="get data: no such volume"):
        inspect(bench.env, "data")


async def test_removal_of_nothing_is_forgiven_by_force_alone(bench: Bench) -> None:
    await remove(bench.env, "none", force=True)

    with pytest.raises(NoSuchVolume):
        await remove(bench.env, "none")
