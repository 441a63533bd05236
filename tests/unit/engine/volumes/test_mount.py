"""Mount devices for the first user, unmount them after the last."""

from __future__ import annotations

import pytest

from engine.volumes.create import create
from engine.volumes.env import mountpoint
from engine.volumes.mount import mount, unmount
from skep.api.errors import Internal
from tests.unit.engine.volumes.harness import TMPFS, VolumesHarness


async def test_device_is_mounted_by_the_first_and_unmounted_by_the_last(
    harness: VolumesHarness,
) -> None:
    await create(harness.env, "scratch", options=TMPFS)

    where = await mount(harness.env, "scratch", "c1")
    await mount(harness.env, "scratch", "c2")
    await unmount(harness.env, "scratch", "c1")
    still = dict(harness.disk.mounted)
    await unmount(harness.env, "scratch", "c2")
    await unmount(harness.env, "scratch", "c2")

    assert mountpoint(harness.env, "scratch") == where
    assert still == {"scratch": TMPFS}
    assert harness.disk.mounted == {}
    assert [act for act, _ in harness.published()] == [
        "create",
        "mount",
        "mount",
        "unmount",
        "unmount",
    ]


async def test_failed_mount_is_not_counted(harness: VolumesHarness) -> None:
    await create(harness.env, "scratch", options=TMPFS)
    harness.disk.is_failing = True

    with pytest.raises(Internal):
        await mount(harness.env, "scratch", "c1")

    assert harness.env.store.active_mounts("scratch") == []
