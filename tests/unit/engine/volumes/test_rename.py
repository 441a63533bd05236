"""Install and retire volumes on a real disk, with crashes and with outdated calls."""

from __future__ import annotations

import os
from dataclasses import replace

import pytest

from engine.volumes.adapters.disk import LocalVolumeDisk
from engine.volumes.create import create
from engine.volumes.recovery import adopt_directories
from engine.volumes.remove import prune
from engine.volumes.rename import install, retire
from engine.volumes.restore import restore
from engine.volumes.staging import (
    UnsupportedVolume,
    VolumeMounted,
    create_staging,
    discard_staging,
)
from engine.volumes.store import VolumeStore
from skep.api.errors import Conflict, Internal
from skep.api.filters import Filters
from skep.api.types.data.volume_steps import VolumeDefinition
from tests.fakes.records import FakeRecords
from tests.unit.engine.volumes.harness import TMPFS

DB = VolumeDefinition(Name="db", Owner="shop", Labels={"tier": "data"})
STAGING = "skep-staging-op-0"


class Crash(BaseException):
    """The daemon dies here."""


@pytest.fixture
async def env(harness, tmp_path):
    """Yield an engine whose volume `db` has old data, and whose staging volume has new data."""
    disk = LocalVolumeDisk(tmp_path, (os.getuid(), os.getgid()))
    env = replace(harness.env, disk=disk)
    await create(env, "db", owner="shop", labels={"skep.claim": "db"})
    await create_staging(env, "op", 0, "shop", empty=True)
    write(env, "db", "old")
    write(env, STAGING, "new")
    yield env
    await disk.close()


def write(env, name, text):
    (env.disk.mountpoint(name) / "rows").write_text(text)


def read_all(env):
    return {r.name: (env.disk.mountpoint(r.name) / "rows").read_text() for r in env.store.all()}


def fail_call(monkeypatch, targets, number, error):
    """Raise an error in place of the nth call of any of these methods."""
    calls = []

    def wrap(method):
        async def call(*arguments):
            calls.append(method)
            if len(calls) == number:
                raise error
            await method(*arguments)

        return call

    for target, name in targets:
        monkeypatch.setattr(target, name, wrap(getattr(target, name)))


async def test_install_keeps_the_old_data_as_a_marked_copy_of_the_same_stack(env):
    assert await install(env, STAGING, DB, 5, "db.old") == "db.old"

    assert read_all(env) == {"db": "new", "db.old": "old"}
    assert [(record.labels, record.owner) for record in env.store.all()] == [
        ({"tier": "data", "skep.claim": "db"}, "shop"),
        ({"skep.copy-of": "db"}, "shop"),
    ]


@pytest.mark.parametrize("call_number", [1, 2, 3, 4])
async def test_crash_in_an_install_leaves_both_versions_and_a_repeat_completes_it(
    env, harness, monkeypatch, call_number
):
    fail_call(monkeypatch, [(env.disk, "rename"), (harness.records, "apply")], call_number, Crash)
    with pytest.raises(Crash):
        await install(env, STAGING, DB, 5, "db.old")

    env = replace(env, store=VolumeStore(harness.records))
    await restore(env)

    assert read_all(env) in ({"db": "old", STAGING: "new"}, {"db": "new", "db.old": "old"})
    assert await install(env, STAGING, DB, 5, "db.old") == "db.old"
    assert read_all(env) == {"db": "new", "db.old": "old"}


@pytest.mark.parametrize("call_number", [1, 2])
async def test_failed_rename_is_undone(env, monkeypatch, call_number):
    before = env.store.all()
    fail_call(monkeypatch, [(env.disk, "rename")], call_number, Internal("no space"))

    with pytest.raises(Internal):
        await install(env, STAGING, DB, 5, "db.old")

    assert env.store.all() == before
    assert read_all(env) == {"db": "old", STAGING: "new"}


async def test_kept_copy_can_be_installed_again(env):
    await install(env, STAGING, DB, 5, "db.old")
    await install(env, "db.old", DB, 6, "db.new")

    assert read_all(env) == {"db": "old", "db.new": "new"}
    assert env.store.get("db").copy_of == ""


async def test_outdated_retire_leaves_data_that_was_installed_later(env):
    await install(env, STAGING, DB, 5, "db.old")

    assert await retire(env, "db", 4, "db.moved") == ""
    assert read_all(env) == {"db": "new", "db.old": "old"}


async def test_outdated_install_does_not_revive_a_volume_that_has_moved_away(env):
    await retire(env, "db", 6, "db.moved")

    with pytest.raises(Conflict, match="a later operation"):
        await install(env, STAGING, DB, 5, "db.old")


async def test_repeated_retire_leaves_a_new_volume_of_that_name(env):
    await retire(env, "db", 6, "db.moved")
    await create(env, "db")
    write(env, "db", "third")

    assert await retire(env, "db", 6, "db.moved") == "db.moved"
    assert read_all(env) == {"db": "third", "db.moved": "old", STAGING: "new"}


async def test_only_a_running_container_blocks_an_install(env):
    env.store.acquire("db", "c1")
    env.store.add_mount("db", "c1")
    with pytest.raises(VolumeMounted, match="have not stopped: c1"):
        await install(env, STAGING, DB, 5, "db.old")

    env.store.remove_mount("db", "c1")
    await install(env, STAGING, DB, 5, "db.old")

    assert read_all(env) == {"db": "new", "db.old": "old"}


async def test_install_overwrites_no_volume_with_the_kept_name(env):
    await create(env, "db.old")
    write(env, "db.old", "mine")

    with pytest.raises(Conflict, match="already exists"):
        await install(env, STAGING, DB, 5, "db.old")
    assert read_all(env) == {"db": "old", "db.old": "mine", STAGING: "new"}


async def test_volume_with_a_device_is_refused(env):
    await create(env, "share", options=TMPFS)

    with pytest.raises(UnsupportedVolume, match="the device in its options"):
        await retire(env, "share", 1, "share.moved")


async def test_prune_spares_staging_volumes_and_kept_copies(env):
    await retire(env, "db", 1, "db.moved")

    await prune(env, Filters({}), all_by_default=True)

    assert read_all(env) == {"db.moved": "old", STAGING: "new"}


async def test_users_volume_is_never_taken_for_a_staging_volume(env):
    await create(env, "skep-staging-op-1")
    write(env, "skep-staging-op-1", "mine")

    with pytest.raises(Conflict, match="not created by this operation"):
        await create_staging(env, "op", 1, "shop", empty=True)
    await discard_staging(env, "op")

    assert read_all(env) == {"db": "old", "skep-staging-op-1": "mine"}


async def test_labels_owners_and_empty_volumes_survive_the_loss_of_the_database(env):
    await install(env, STAGING, DB, 5, "db.old")
    await create(env, "share", options=TMPFS)
    recovered = replace(env, store=VolumeStore(FakeRecords()))

    await adopt_directories(recovered)

    assert recovered.store.all() == env.store.all()


async def test_installed_data_is_never_recovered_as_a_staging_volume(env):
    await env.disk.rename(STAGING, "installed")  # a crash before the note was written again
    recovered = replace(env, store=VolumeStore(FakeRecords()))

    await adopt_directories(recovered)
    await discard_staging(recovered, "op")

    assert read_all(recovered) == {"db": "old", "installed": "new"}
