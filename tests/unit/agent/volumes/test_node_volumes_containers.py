"""Starting containers by hand on a cluster volume that is mounted on the node."""

from functools import partial

import pytest

from agent.executor.core.task_to_container import LABEL_PREFIX
from agent.volumes import node_volumes
from engine.containers.create import create
from engine.containers.start import start
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from tests.fakes.node import Daemon, Machine
from tests.unit.engine.containers.lifecycle import exit_container, run_container


@pytest.fixture
def task_ids():
    return ["reader", "writer"]


@pytest.fixture
async def daemon(task_ids):
    """Provide a daemon on which a reading and a writing task share a publication."""
    daemon = Daemon(Machine())
    await daemon.boot()
    check = partial(node_volumes.check_start, daemon.store, {"publication": task_ids})
    daemon.env.start_checks["cluster volumes"] = check
    for name, mode in (("reader", "ro"), ("writer", "rw")):
        request = ContainerCreateRequest(
            Image="busybox",
            Labels={f"{LABEL_PREFIX}task.id": name},
            HostConfig=HostConfig(Binds=[f"/published/publication:/data:{mode}"]),
        )
        await create(daemon.env, request, name, admission=UNRESTRICTED)
        await start(daemon.env, name)
    yield daemon
    await daemon.kill()


async def test_plain_container_may_write_beside_the_writing_task(daemon, task_ids):
    task_ids.clear()  # a restarted daemon has not heard from the managers yet
    await run_container(daemon, HostConfig(VolumesFrom=["writer"]))
    assert node_volumes.list_volume_consumers(daemon.store, "publication") == {
        "",
        "reader",
        "writer",
    }


async def test_only_readers_start_after_the_writer_has_moved(daemon, task_ids):
    await exit_container(daemon, daemon.store.resolve("writer").id)
    task_ids.remove("writer")

    with pytest.raises(Conflict, match="a task that has ended"):
        await start(daemon.env, "writer")
    with pytest.raises(Conflict, match="a task that has ended"):
        await run_container(daemon, HostConfig(VolumesFrom=["writer"]))
    await run_container(daemon, HostConfig(VolumesFrom=["writer:ro"]), "backup")
