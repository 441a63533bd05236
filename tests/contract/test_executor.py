"""`Executor`: the engine's own operations, and the engine of the simulation."""

import asyncio
from random import Random

import pytest

from agent.executor.core.task_to_container import TaskContainer
from agent.tasks.engine_executor import EngineExecutor
from engine.overlay.state import OverlayState
from skep.api.errors import NoSuchContainer
from skep.api.types.containers import ContainerCreateRequest, HostConfig, Mount, VolumeOptions
from tests.fakes.node import Machine
from tests.sim.cluster.disk import Disk
from tests.sim.cluster.engine import SimulatedEngine
from tests.unit.engine.containers.lifecycle import boot_daemon

MOUNT = Mount(
    Type="volume", Source="data", Target="/data", VolumeOptions=VolumeOptions(NoCopy=True)
)
WEB = TaskContainer(
    "web.1.t", ContainerCreateRequest(Image="busybox", HostConfig=HostConfig(Mounts=[MOUNT]))
)


class NoDelays(Random):
    """Makes each simulated operation take no time."""

    def random(self):
        return 0.0


@pytest.fixture(params=["real", "simulated"])
async def executor(request):
    if request.param == "simulated":
        loop = asyncio.get_running_loop()
        yield SimulatedEngine(loop, Disk(NoDelays()), lambda _: None, read_files=lambda _: b"")
        return
    daemon = await boot_daemon(Machine())
    yield EngineExecutor(daemon.env, OverlayState())
    await daemon.kill()


async def test_created_container_is_found_by_name_and_does_not_run(executor):
    assert executor.find(WEB.name) is None

    container_id = await executor.create(WEB, ())

    assert executor.find(WEB.name) == container_id
    assert (executor.inspect(container_id).pid, executor.inspect(container_id).volumes) == (
        0,
        ("data",),
    )


async def test_start_and_stop_may_be_repeated(executor):
    container_id = await executor.create(WEB, ())
    await executor.start(container_id)
    pid = executor.inspect(container_id).pid
    await executor.start(container_id)
    assert executor.inspect(container_id).pid == pid != 0
    assert await executor.wait_healthy(container_id)
    waiter = asyncio.create_task(executor.wait_exit(container_id))

    await executor.stop(container_id)
    await executor.stop(container_id)

    assert ((await waiter).code, executor.inspect(container_id).pid) == (143, 0)
    assert (await executor.wait_exit(container_id)).code == 143


async def test_removal_ends_a_container_and_keeps_its_named_volume(executor):
    assert not await executor.has_volume("data")
    container_id = await executor.create(WEB, ())
    await executor.start(container_id)

    await executor.remove(container_id)
    await executor.remove(container_id)

    assert (executor.find(WEB.name), await executor.has_volume("data")) == (None, True)
    with pytest.raises(NoSuchContainer):
        executor.inspect(container_id)
    with pytest.raises(NoSuchContainer):
        await executor.start(container_id)
