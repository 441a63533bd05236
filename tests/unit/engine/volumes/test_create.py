"""Create volumes."""

from __future__ import annotations

import asyncio

import pytest

from api.errors import Conflict, Internal, InvalidArgument, NotFound
from engine.core.volume import ANONYMOUS_LABEL
from engine.volumes.create import create
from engine.volumes.env import mountpoint
from engine.volumes.inspect import inspect
from tests.unit.engine.volumes.harness import TMPFS, Bench


async def test_files_of_somebody_else_are_no_volume() -> None:
    """A volume made over them could be pruned, and they with it."""
    bench = Bench()
    bench.disk.foreign.add("db")

    with pytest.raises(Conflict, match="create db: /data/volumes/db holds files"):
        await create(bench.env, "db")

    assert set() == bench.disk.present
    assert [] == bench.env.store.all()


async def test_created_volume_is_shown(bench: Bench) -> None:
    await create(bench.env, "data", labels={"tier": "db"})

    shown = inspect(bench.env, "data")

    assert ("data", "local", "local", {"tier": "db"}, None) == (
        shown.Name,
        shown.Driver,
        shown.Scope,
        shown.Labels,
        shown.Options,
    )
    assert "2023-11-14T22:13:20Z" == shown.CreatedAt
    assert str(mountpoint(bench.env, "data")) == shown.Mountpoint
    assert [("create", "data")] == bench.told()


async def test_same_name_again_is_the_same_volume(bench: Bench) -> None:
    first = await create(bench.env, "data", labels={"a": "1"})

    assert first is await create(bench.env, "data", labels={"b": "2"})
    assert [("create", "data")] == bench.told()


async def test_same_name_with_other_options_keeps_what_it_is(bench: Bench) -> None:
    """As the reference: a compose file that was changed does not lose its volume."""
    first = await create(bench.env, "data", options=TMPFS)

    assert first is await create(bench.env, "data", options={"device": "/srv", "o": "bind"})


async def test_concurrent_creates_make_one(bench: Bench) -> None:
    made = await asyncio.gather(*(create(bench.env, "data") for _ in range(20)))

    assert 1 == len({id(each) for each in made})
    assert [("create", "data")] == bench.told()


async def test_anonymous_volume_has_id_and_label(bench: Bench) -> None:
    record = await create(bench.env)

    assert 64 == len(record.name)
    assert {ANONYMOUS_LABEL: ""} == record.labels


async def test_other_driver_is_not_found(bench: Bench) -> None:
    with pytest.raises(NotFound, match='plugin "rexray" not found'):
        await create(bench.env, "data", driver="rexray")


async def test_refused_name_leaves_nothing(bench: Bench) -> None:
    with pytest.raises(InvalidArgument):
        await create(bench.env, "../etc")

    assert not bench.disk.present
    assert not bench.records.documents


async def test_failed_disk_leaves_no_record(bench: Bench) -> None:
    bench.disk.is_failing = True

    with pytest.raises(Internal):
        await create(bench.env, "data")

    assert not bench.records.documents
    assert bench.env.store.find("data") is None


async def test_failed_record_leaves_no_directory(bench: Bench) -> None:
    bench.records.is_failing = True

    with pytest.raises(Internal):
        await create(bench.env, "data")

    assert not bench.disk.present
    assert bench.env.store.find("data") is None
    assert [] == bench.told()
