"""The node's guard of the volumes of stateful tasks."""

from __future__ import annotations

import pytest

from agent.executor.core.task_to_container import TaskContainer
from agent.tasks.claimed_volumes import (
    ClaimedVolumeMissing,
    check_claimed_volumes,
    label_claimed_volumes,
    select_required,
    with_image_volumes,
)
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.containers import ContainerCreateRequest, HostConfig, Mount
from skep.api.types.data.claims import (
    CLAIMED_VOLUMES_LABEL,
    CLAIMS_LABEL,
    KEEPS_ANONYMOUS_LABEL,
    PROVISIONAL,
)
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


async def test_missing_volume_with_backups_names_the_restore() -> None:
    task = build_task("data-1")
    task.ServiceLabels["skep.backup.schedule"] = "@daily"

    with pytest.raises(ClaimedVolumeMissing, match="restore it with `skep volume restore data-1`"):
        await check_claimed_volumes(FakeExecutor(), task, CONTAINER)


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


@pytest.mark.parametrize(("source", "kind"), [("assets", "volume"), ("/srv/a=b", "folder")])
async def test_missing_data_of_a_reader_stops_it_and_names_its_claim(source, kind) -> None:
    mounts = [*MOUNTS, Mount(Type="bind", Source="/srv/a=b", Target="/srv", ReadOnly=True)]
    container = TaskContainer(
        "db.1.a", ContainerCreateRequest(HostConfig=HostConfig(Mounts=mounts))
    )
    labels = {CLAIMED_VOLUMES_LABEL: source, CLAIMS_LABEL: f"the-claim={source}"}
    task = AssignedTask(ID="a", ServiceName="db", Slot=1, ServiceLabels=labels)

    with pytest.raises(
        ClaimedVolumeMissing, match=f"{kind} {source} is missing.*release the-claim"
    ):
        await check_claimed_volumes(FakeExecutor(), task, container)


async def test_cache_beside_a_claimed_volume_is_not_labelled() -> None:
    labels = {CLAIMED_VOLUMES_LABEL: "", CLAIMS_LABEL: "assets=assets"}
    executor, task = FakeExecutor(), AssignedTask(ID="a", ServiceLabels=labels)

    await label_claimed_volumes(executor, task, CONTAINER)

    assert executor.volume_labels == {"assets": {"skep.claim": "assets"}}


@pytest.mark.parametrize(
    ("labels", "added"), [({}, []), ({KEEPS_ANONYMOUS_LABEL: ""}, ["/var/pg"])]
)
def test_volumes_of_an_image_get_names_where_nothing_else_is_mounted(labels, added) -> None:
    executor = FakeExecutor(image_volumes=["/data/", "var/pg", "/var/pg/", "/tmp", "/proc/sys"])
    task = AssignedTask(ID="a", ServiceName="db", Slot=2, ServiceLabels=labels)

    mounts = with_image_volumes(executor, task, CONTAINER).request.HostConfig.Mounts

    assert [mount.Target for mount in mounts[len(MOUNTS) :]] == added
    assert all(mount.Source.startswith("db.2.pg-") for mount in mounts[len(MOUNTS) :])


@pytest.mark.parametrize(("value", "required"), [("", ["old", "new"]), (PROVISIONAL, ["old"])])
def test_new_volume_of_an_image_is_required_at_once_only_for_older_managers(value, required):
    task = build_task("old")
    task.ServiceLabels[KEEPS_ANONYMOUS_LABEL] = value

    assert select_required(task, ["old", "new"]) == required
