"""Restore volumes after a restart of the daemon."""

from __future__ import annotations

import msgspec

from engine.volumes.create import create
from engine.volumes.inspect import inspect
from engine.volumes.restore import restore
from tests.unit.engine.volumes.harness import TMPFS, VolumesHarness


async def test_interrupted_removal_is_finished_at_start(harness: VolumesHarness) -> None:
    await create(harness.env, "data")
    await create(harness.env, "other")
    record = harness.env.store.get("data")
    await harness.env.store.put(msgspec.structs.replace(record, removing=True))

    after = harness.restarted()
    await restore(after.env)

    assert after.disk.present == {"other"}
    assert [volume.name for volume in after.env.store.all()] == ["other"]
    assert after.disk.was_swept


async def test_volumes_survive_a_restart(harness: VolumesHarness) -> None:
    await create(harness.env, "data", labels={"tier": "db"}, options=TMPFS)

    after = harness.restarted()
    await restore(after.env)

    assert await inspect(harness.env, "data") == await inspect(after.env, "data")
