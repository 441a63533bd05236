"""List and filter volumes."""

from __future__ import annotations

import pytest

from api.errors import InvalidArgument
from api.filters import Filters
from engine.volumes.acquire import acquire
from engine.volumes.create import create
from engine.volumes.list import list_volumes
from tests.unit.engine.volumes.harness import Bench


@pytest.mark.parametrize(
    ("wanted", "found"),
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
async def test_list_filters(bench: Bench, wanted: dict[str, list[str]], found: list[str]) -> None:
    await create(bench.env, "data", labels={"tier": "db"})
    await create(bench.env, "data2")
    await create(bench.env, "cache")
    acquire(bench.env, "data", "c1")

    assert found == [each.Name for each in list_volumes(bench.env, Filters(wanted)).Volumes]


@pytest.mark.parametrize(
    ("wanted", "words"),
    [
        ({"colour": ["red"]}, "invalid filter 'colour'"),
        ({"dangling": ["maybe"]}, r"invalid filter 'dangling=\[maybe\]'"),
        ({"dangling": ["true", "false"]}, "invalid filter 'dangling="),
    ],
)
def test_wrong_filter_is_refused(bench: Bench, wanted: dict[str, list[str]], words: str) -> None:
    with pytest.raises(InvalidArgument, match=words):
        list_volumes(bench.env, Filters(wanted))
