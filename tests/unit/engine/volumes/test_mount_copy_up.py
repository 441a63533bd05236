"""Copy the files of an image into a new volume."""

from __future__ import annotations

from pathlib import Path

from engine.volumes.create import create
from engine.volumes.mount import copy_up, mount
from tests.unit.engine.volumes.harness import VolumesHarness


async def test_copy_is_staged_only_while_no_other_container_runs(harness: VolumesHarness) -> None:
    await create(harness.env, "data")
    await mount(harness.env, "data", "c1")
    await copy_up(harness.env, Path("/root1"), "/var/www", "data")
    await mount(harness.env, "data", "c2")
    await copy_up(harness.env, Path("/root2"), "/var/www", "data", "sub")

    assert harness.disk.copies == [
        ("data", "", "/root1/var/www", True),
        ("data", "sub", "/root2/var/www", False),
    ]
