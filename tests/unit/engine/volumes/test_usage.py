"""Count the bytes and the users of volumes."""

from __future__ import annotations

from engine.volumes.acquire import acquire
from engine.volumes.create import create
from engine.volumes.usage import usage
from tests.unit.engine.volumes.harness import Bench


async def test_usage_counts_bytes_and_users(bench: Bench) -> None:
    await create(bench.env, "data")
    acquire(bench.env, "data", "c1")

    (volume,) = await usage(bench.env)

    assert volume.UsageData
    assert (1, 4096) == (volume.UsageData.RefCount, volume.UsageData.Size)
