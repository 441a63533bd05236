"""The node's guard of the volumes of stateful tasks."""

from __future__ import annotations

import pytest

from agent.core.task_to_container import TaskContainer
from agent.tasks.claimed_volumes import (
    ClaimedVolumeMissing,
    check_claimed_volumes,
    label_claimed_volumes,
)
from api.types.assignments import AssignedTask
from api.types.claims import CLAIMED_VOLUMES_LABEL
from api.types.containers import ContainerCreateRequest, HostConfig, Mount
from tests.fakes.executor import FakeExecutor

MOUNTS = [
    Mount(Type="volume", Source="data-1", Target="/data"),
    Mount(Type="volume", Source="assets", Target="/assets", ReadOnly=True),
]
CONTAINER = TaskContainer("db.1.a", ContainerCreateRequest(HostConfig=HostConfig(Mounts=MOUNTS)))


def build_task(claimed):
    labels = {} if claimed is None else {CLAIMED_VOLUMES_LABEL: claimed}
    return AssignedTask(ID="a", ServiceName="db", Slot=1, ServiceLabels=labels)


async def test_missing_volume_stops_the_task() -> None:
    with pytest.raises(ClaimedVolumeMissing, match=r"data-1 is missing.*claim release db\.1"):
        await check_claimed_volumes(FakeExecutor(), build_task("old,data-1"), CONTAINER)


@pytest.mark.parametrize(
    ("claimed", "expected"),
    [
        (None, {}),
        ("", {"data-1": {"skep.claim": "db.1"}}),
        ("old", {"data-1": {"skep.claim": "db.1"}}),
    ],
)
async def test_new_volume_is_labelled_only_for_a_stateful_task(claimed, expected) -> None:
    executor, task = FakeExecutor(), build_task(claimed)

    await check_claimed_volumes(executor, task, CONTAINER)
    await label_claimed_volumes(executor, task, CONTAINER)

    assert executor.volume_labels == expected
