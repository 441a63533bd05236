"""Prune volumes."""

from __future__ import annotations

import pytest

from engine.volumes.create import create
from engine.volumes.mount import acquire
from engine.volumes.remove import prune
from skep.api.filters import Filters
from tests.unit.engine.volumes.harness import VolumesHarness


@pytest.mark.parametrize(
    ("filters", "all_by_default", "kept"),
    [
        ({}, False, ["kept", "named", "old"]),
        ({}, True, ["kept"]),
        ({"all": ["true"]}, False, ["kept"]),
        ({"all": ["false"]}, True, ["kept", "named", "old"]),
        ({"all": ["1"], "label": ["age=old"]}, False, ["kept", "named"]),
        ({"all": ["1"], "label!": ["age"]}, False, ["kept", "old"]),
    ],
)
async def test_prune_removes_only_anonymous_volumes_unless_all_is_set(
    harness: VolumesHarness, filters: dict[str, list[str]], all_by_default: bool, kept: list[str]
) -> None:
    await create(harness.env, "named")
    await create(harness.env, "old", labels={"age": "old"})
    await create(harness.env, "kept")
    acquire(harness.env, "kept", "c1")
    anonymous = (await create(harness.env)).name

    response = await prune(harness.env, Filters(filters), all_by_default=all_by_default)

    left = [volume.name for volume in harness.env.store.all() if volume.name != anonymous]
    assert kept == left
    assert 4096 * len(response.VolumesDeleted) == response.SpaceReclaimed
    assert harness.published()[-1][0] == "prune"
