"""The check that precedes an install, while a restore can still fail without a change."""

from __future__ import annotations

import os
from dataclasses import replace
from types import SimpleNamespace

import pytest

from agent.data.env import DataEnv, StepProgress
from agent.data.staging import check_install
from engine.volumes.adapters.disk import LocalVolumeDisk
from engine.volumes.create import create
from engine.volumes.staging import VolumeMounted, create_staging
from skep.api.errors import Conflict
from skep.api.types.data.volume_steps import CheckInstall, StepDone
from tests.unit.engine.volumes.harness import VolumesHarness


@pytest.fixture
async def volumes(tmp_path):
    disk = LocalVolumeDisk(tmp_path, (os.getuid(), os.getgid()))
    env = replace(VolumesHarness().env, disk=disk)
    await create(env, "db")
    await create_staging(env, "op", 0, "", empty=True)
    yield env
    await disk.close()


async def check(volumes, name, **fields):
    step = CheckInstall(OperationID="op", Source="skep-staging-op-0", Name=name, **fields)
    containers = SimpleNamespace(volumes=volumes, store=SimpleNamespace(find={}.get))
    return await check_install(DataEnv(containers), step, StepProgress())


async def test_volume_that_the_managers_did_not_know_is_not_replaced(volumes) -> None:
    assert await check(volumes, "new") == StepDone()
    with pytest.raises(Conflict, match="add --replace"):
        await check(volumes, "db")


async def test_running_container_fails_only_the_final_check(volumes) -> None:
    volumes.store.acquire("db", "c1")
    volumes.store.add_mount("db", "c1")

    assert await check(volumes, "db", MayReplace=True) == StepDone()
    with pytest.raises(VolumeMounted, match="have not stopped: c1"):
        await check(volumes, "db", MayReplace=True, IsFinal=True)
