"""Prune volumes."""

from __future__ import annotations

import pytest

from api.filters import Filters
from engine.volumes.acquire import acquire
from engine.volumes.create import create
from engine.volumes.prune import prune
from tests.unit.engine.volumes.harness import Bench


@pytest.mark.parametrize(
    ("wanted", "is_all", "kept"),
    [
        ({}, False, ["kept", "named", "old"]),
        ({}, True, ["kept"]),
        ({"all": ["true"]}, False, ["kept"]),
        ({"all": ["false"]}, True, ["kept", "named", "old"]),
        ({"all": ["1"], "label": ["age=old"]}, False, ["kept", "named"]),
        ({"all": ["1"], "label!": ["age"]}, False, ["kept", "old"]),
    ],
)
async def test_prune_takes_anonymous_unused_ones_unless_told(
    bench: Bench, wanted: dict[str, list[str]], is_all: bool, kept: list[str]
) -> None:
    await create(bench.env, "named")
    await create(bench.env, "old", labels={"age": "old"})
    await create(bench.env, "kept")
    acquire(bench.env, "kept", "c1")
    anonymous = (await create(bench.env)).name

    answer = await prune(bench.env, Filters(wanted), is_all=is_all)

    left = [each.name for each in bench.env.store.all() if each.name != anonymous]
    assert kept == left
    assert 4096 * len(answer.VolumesDeleted) == answer.SpaceReclaimed
    assert "prune" == bench.told()[-1][0]
