"""GET /system/df in its two forms."""

from __future__ import annotations

import msgspec
import pytest

from engine.events.bus import EventBus
from engine.settings import LiveSettings, Settings
from engine.system.disk_usage import disk_usage, legacy_disk_usage
from engine.system.env import DiskUsage, ObjectCounts, SystemEnv, Version
from engine.system.totals import sum_volumes
from skep.api.errors import InvalidArgument
from skep.api.types.volumes import Volume, VolumeUsage
from tests.fakes.clock import FakeClock
from tests.fakes.host import FakeHost

NOW = (1, 56)
VOLUMES = [
    Volume(Name="used", UsageData=VolumeUsage(RefCount=2, Size=100)),
    Volume(Name="free", UsageData=VolumeUsage(RefCount=0, Size=30)),
]


def environment() -> SystemEnv:
    """Return a system with two volumes and nothing else."""
    clock = FakeClock()

    async def volumes(_: Version) -> DiskUsage:
        return sum_volumes(VOLUMES)

    return SystemEnv(
        settings=LiveSettings(Settings()),
        events=EventBus(clock),
        clock=clock,
        host=FakeHost(),
        version="0.1.0",
        counts=ObjectCounts,
        usages={"volume": volumes},
    )


async def test_totals_by_kind() -> None:
    response = msgspec.to_builtins(await disk_usage(environment(), [], NOW))

    assert {
        "ActiveCount": 1,
        "TotalCount": 2,
        "Reclaimable": 30,
        "TotalSize": 130,
        "Items": msgspec.to_builtins(VOLUMES),
    } == response["VolumeUsage"]
    assert response["BuildCacheUsage"]["TotalSize"] == 0


async def test_verbose_includes_items() -> None:
    response = await disk_usage(environment(), ["volume"], NOW, is_verbose=True)

    assert response.VolumeUsage
    assert response.VolumeUsage.Items == VOLUMES


async def test_only_requested_kinds_are_counted() -> None:
    response = msgspec.to_builtins(await disk_usage(environment(), ["volume"], NOW))

    assert set(response) == {"Volumes", "VolumeUsage"}


async def test_old_versions_get_the_objects() -> None:
    response = await legacy_disk_usage(environment(), [], (1, 43))

    assert response.Volumes == VOLUMES
    assert response.Containers == []
    assert response.LayersSize == 0


async def test_unknown_kind_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="unknown object type: cake"):
        await disk_usage(environment(), ["volume", "cake"], NOW)
