"""The creation and start of tasks' containers, on an engine of fakes."""

import asyncio

import pytest
from structlog.testing import capture_logs

from agent.executor.core.task_to_container import TaskContainer
from agent.tasks.engine_executor import EngineExecutor
from agent.tasks.start_queues import MAX_CONCURRENT_STARTS
from engine.overlay.state import OverlayState
from skep.api.types.containers import (
    ContainerCreateRequest,
    HostConfig,
    Mount,
    VolumeDriverConfig,
    VolumeOptions,
)
from tests.fakes.node import Machine
from tests.fakes.plugins import FakePlugins
from tests.fakes.volume_plugin import FakeVolumePlugin
from tests.support.waiting import run_ready_tasks, until
from tests.unit.engine.containers.lifecycle import boot_daemon


@pytest.fixture
async def daemon():
    daemon = await boot_daemon(Machine())
    yield daemon
    await daemon.kill()


async def run_task(executor, name, host_config):
    request = ContainerCreateRequest(Image="busybox", HostConfig=host_config)
    await executor.start(await executor.create(TaskContainer(name, request), ()))


def with_volume(name, driver):
    options = VolumeOptions(NoCopy=True, DriverConfig=VolumeDriverConfig(Name=driver))
    mount = Mount(Type="volume", Source=name, Target="/data", VolumeOptions=options)
    return HostConfig(Mounts=[mount])


@pytest.mark.parametrize("method", ["Create", "Mount"])
async def test_hanging_plugin_delays_only_its_own_tasks(daemon, method):
    plugin, resumed = FakeVolumePlugin(), asyncio.Event()
    object.__setattr__(daemon.env.volumes, "plugins", FakePlugins(plugin, FakeVolumePlugin("san")))
    executor = EngineExecutor(daemon.env, OverlayState())

    async def hang(request):
        await resumed.wait()
        return getattr(plugin, method.lower())(request)

    plugin.answer(method, hang)
    async with asyncio.timeout(30), asyncio.TaskGroup() as group:
        for name in (f"db{number}" for number in range(MAX_CONCURRENT_STARTS + 1)):
            group.create_task(run_task(executor, name, with_volume(name, "nas")))
        await until(lambda: plugin.count(method) >= MAX_CONCURRENT_STARTS)

        await run_task(executor, "web", HostConfig())
        await run_task(executor, "cache", with_volume("cache", "san"))
        await run_ready_tasks()

        running = [record.name for record in daemon.env.store.all() if record.state.is_running]
        assert sorted(running) == ["cache", "web"]
        assert plugin.count(method) == MAX_CONCURRENT_STARTS
        resumed.set()


async def test_option_that_the_node_cannot_apply_is_logged(daemon):
    executor = EngineExecutor(daemon.env, OverlayState())

    with capture_logs() as logs:
        await run_task(executor, "web", HostConfig(SecurityOpt=["label=level:s0:c1"]))

    [entry] = [entry for entry in logs if entry["event"] == "task.container_warning"]
    assert entry["container"] == "web"
    assert "level:s0:c1 are not applied" in entry["warning"]
