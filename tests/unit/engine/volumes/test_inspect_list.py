"""List and filter volumes."""

from __future__ import annotations

import pytest

from engine.volumes.create import create
from engine.volumes.inspect import list_volumes
from engine.volumes.mount import acquire
from skep.api.errors import InvalidArgument
from skep.api.filters import Filters
from tests.unit.engine.volumes.harness import VolumesHarness


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({}, ["cache", "data", "data2"]),
        ({"name": ["data"]}, ["data", "data2"]),
        ({"name": ["^data$"]}, ["data"]),
        ({"name": ["^c", "2$"]}, ["cache", "data2"]),
        ({"label": ["tier"]}, ["data"]),
        ({"label": ["tier=web"]}, []),
        ({"driver": ["local"]}, ["cache", "data", "data2"]),
        ({"driver": ["nfs"]}, []),
        ({"dangling": ["true"]}, ["cache", "data2"]),
        ({"dangling": ["0"]}, ["data"]),
    ],
)
async def test_list_filters(
    harness: VolumesHarness, filters: dict[str, list[str]], expected: list[str]
) -> None:
    await create(harness.env, "data", labels={"tier": "db"})
    await create(harness.env, "data2")
    await create(harness.env, "cache")
    acquire(harness.env, "data", "c1")

    assert [
        volume.Name for volume in (await list_volumes(harness.env, Filters(filters))).Volumes
    ] == expected


@pytest.mark.parametrize(
    ("filters", "message"),
    [
        ({"colour": ["red"]}, "invalid filter 'colour'"),
        ({"dangling": ["maybe"]}, r"invalid filter 'dangling=\[maybe\]'"),
        ({"dangling": ["true", "false"]}, "invalid filter 'dangling="),
    ],
)
async def test_wrong_filter_is_refused(
    harness: VolumesHarness, filters: dict[str, list[str]], message: str
) -> None:
    with pytest.raises(InvalidArgument, match=message):
        await list_volumes(harness.env, Filters(filters))
