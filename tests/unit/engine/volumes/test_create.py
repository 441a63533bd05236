"""Create volumes."""

from __future__ import annotations

import asyncio

import pytest

from engine.core.volume import ANONYMOUS_LABEL
from engine.volumes.create import create
from engine.volumes.env import mountpoint
from engine.volumes.inspect import inspect
from skep.api.errors import Conflict, Internal, InvalidArgument, NotFound
from tests.unit.engine.volumes.harness import TMPFS, VolumesHarness


async def test_directory_with_foreign_files_is_refused() -> None:
    """Pruning such a volume would delete the files."""
    harness = VolumesHarness()
    harness.disk.foreign.add("db")

    with pytest.raises(Conflict, match="create db: /data/volumes/db contains files"):
        await create(harness.env, "db")

    assert harness.disk.present == set()
    assert harness.env.store.all() == []


async def test_created_volume_is_shown(harness: VolumesHarness) -> None:
    await create(harness.env, "data", labels={"tier": "db"})

    response = await inspect(harness.env, "data")

    assert (
        response.Name,
        response.Driver,
        response.Scope,
        response.Labels,
        response.Options,
    ) == ("data", "local", "local", {"tier": "db"}, None)
    assert response.CreatedAt == "2023-11-14T22:13:20Z"
    assert str(mountpoint(harness.env, "data")) == response.Mountpoint
    assert harness.published() == [("create", "data")]


async def test_same_name_again_is_the_same_volume(harness: VolumesHarness) -> None:
    first = await create(harness.env, "data", labels={"a": "1"})

    assert first is await create(harness.env, "data", labels={"b": "2"})
    assert harness.published() == [("create", "data")]


async def test_create_with_other_options_keeps_the_existing_volume(harness: VolumesHarness) -> None:
    """As in Docker, a changed compose file does not lose its volume."""
    first = await create(harness.env, "data", options=TMPFS)

    assert first is await create(harness.env, "data", options={"device": "/srv", "o": "bind"})


async def test_concurrent_creates_give_one_volume(harness: VolumesHarness) -> None:
    records = await asyncio.gather(*(create(harness.env, "data") for _ in range(20)))

    assert len({id(volume) for volume in records}) == 1
    assert harness.published() == [("create", "data")]


async def test_anonymous_volume_has_id_and_label(harness: VolumesHarness) -> None:
    record = await create(harness.env)

    assert len(record.name) == 64
    assert record.labels == {ANONYMOUS_LABEL: ""}


async def test_other_driver_is_not_found(harness: VolumesHarness) -> None:
    with pytest.raises(NotFound, match='plugin "rexray" not found'):
        await create(harness.env, "data", driver="rexray")


async def test_refused_name_leaves_nothing(harness: VolumesHarness) -> None:
    with pytest.raises(InvalidArgument):
        await create(harness.env, "../etc")

    assert not harness.disk.present
    assert not harness.records.documents


async def test_failed_disk_leaves_no_record(harness: VolumesHarness) -> None:
    harness.disk.is_failing = True

    with pytest.raises(Internal):
        await create(harness.env, "data")

    assert not harness.records.documents
    assert harness.env.store.find("data") is None


async def test_failed_record_leaves_no_directory(harness: VolumesHarness) -> None:
    harness.records.is_failing = True

    with pytest.raises(Internal):
        await create(harness.env, "data")

    assert not harness.disk.present
    assert harness.env.store.find("data") is None
    assert harness.published() == []
