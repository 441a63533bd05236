"""Restore volumes after a restart of the daemon."""

from __future__ import annotations

import msgspec

from engine.volumes.create import create
from engine.volumes.inspect import inspect
from engine.volumes.restore import restore
from tests.unit.engine.volumes.harness import TMPFS, Bench


async def test_removal_cut_short_is_finished_at_start(bench: Bench) -> None:
    await create(bench.env, "data")
    await create(bench.env, "other")
    record = bench.env.store.get("data")
    await bench.env.store.put(msgspec.structs.replace(record, removing=True))

    after = bench.restarted()
    await restore(after.env)

    assert {"other"} == after.disk.present
    assert ["other"] == [each.name for each in after.env.store.all()]
    assert after.disk.was_swept


async def test_volumes_survive_a_restart(bench: Bench) -> None:
    await create(bench.env, "data", labels={"tier": "db"}, options=TMPFS)

    after = bench.restarted()
    await restore(after.env)

    assert inspect(bench.env, "data") == inspect(after.env, "data")
