"""Remove volumes that no container uses."""

from __future__ import annotations

import pytest

from engine.volumes.create import create
from engine.volumes.inspect import inspect
from engine.volumes.mount import acquire, release
from engine.volumes.remove import remove, remove_if_stray
from skep.api.errors import Conflict, NoSuchVolume
from tests.unit.engine.volumes.harness import VolumesHarness


async def test_volume_in_use_is_not_removed_even_by_force(harness: VolumesHarness) -> None:
    await create(harness.env, "data")
    acquire(harness.env, "data", "c1")
    acquire(harness.env, "data", "c2")

    with pytest.raises(Conflict) as refusal:
        await remove(harness.env, "data", force=True)

    assert refusal.value.message == "remove data: volume is in use - [c1, c2]"


async def test_released_volume_is_removed(harness: VolumesHarness) -> None:
    await create(harness.env, "data")
    acquire(harness.env, "data", "c1")
    release(harness.env, "data", "c1")
    release(harness.env, "data", "c1")

    await remove(harness.env, "data")

    assert not harness.disk.present
    assert not harness.records.documents
    assert harness.published()[-1] == ("destroy", "data")
    with pytest.raises(NoSuchVolume, match="get data: no such volume"):
        await inspect(harness.env, "data")


async def test_removing_a_missing_volume_needs_force(harness: VolumesHarness) -> None:
    await remove(harness.env, "none", force=True)

    with pytest.raises(NoSuchVolume):
        await remove(harness.env, "none")


@pytest.mark.parametrize("reason", ["", "label", "container", "content"])
async def test_stray_volume_is_removed_only_without_any_reason_to_keep_it(harness, reason) -> None:
    await create(harness.env, "data", labels={"skep.claim": "db.1"} if reason == "label" else {})
    if reason == "container":
        acquire(harness.env, "data", "c1")
    if reason != "content":
        harness.disk.empty.add("data")

    await remove_if_stray(harness.env, "data")

    assert (harness.env.store.find("data") is not None) == bool(reason)
