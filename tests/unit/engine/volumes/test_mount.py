"""Mount devices for the first user, unmount them after the last."""

from __future__ import annotations

import pytest

from api.errors import Internal
from engine.volumes.create import create
from engine.volumes.env import mountpoint
from engine.volumes.mount import mount
from engine.volumes.unmount import unmount
from tests.unit.engine.volumes.harness import TMPFS, Bench


async def test_device_is_mounted_by_the_first_and_unmounted_by_the_last(bench: Bench) -> None:
    await create(bench.env, "scratch", options=TMPFS)

    where = await mount(bench.env, "scratch", "c1")
    await mount(bench.env, "scratch", "c2")
    await unmount(bench.env, "scratch", "c1")
    still = dict(bench.disk.mounted)
    await unmount(bench.env, "scratch", "c2")
    await unmount(bench.env, "scratch", "c2")

    assert mountpoint(bench.env, "scratch") == where
    assert {"scratch": TMPFS} == still
    assert {} == bench.disk.mounted
    assert ["create", "mount", "mount", "unmount", "unmount"] == [act for act, _ in bench.told()]


async def test_failed_mount_is_not_counted(bench: Bench) -> None:
    await create(bench.env, "scratch", options=TMPFS)
    bench.disk.is_failing = True

    with pytest.raises(Internal):
        await mount(bench.env, "scratch", "c1")

    assert [] == bench.env.store.active_mounts("scratch")
