"""Count the bytes and the users of volumes."""

from __future__ import annotations

from engine.volumes.create import create
from engine.volumes.inspect import measure_volumes
from engine.volumes.mount import acquire
from tests.unit.engine.volumes.harness import VolumesHarness


async def test_usage_counts_bytes_and_users(harness: VolumesHarness) -> None:
    await create(harness.env, "data")
    acquire(harness.env, "data", "c1")

    (volume,) = await measure_volumes(harness.env)

    assert volume.UsageData
    assert (volume.UsageData.RefCount, volume.UsageData.Size) == (1, 4096)
