"""Give each Mount its Unmount, whatever fails."""

import asyncio

import pytest

from agent.tasks.engine_executor import EngineExecutor
from engine.overlay.state import OverlayState
from engine.volumes.create import create
from engine.volumes.mount import has_plugin_mounts, mount, unmount
from skep.api.errors import SkepError
from skep.api.types.containers import HostConfig
from skep.process.tasks import cancel
from tests.fakes.node import Machine
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.lifecycle import boot_daemon, run_container


@pytest.fixture(autouse=True)
async def _volume(node):
    await create(node.env, "data", driver="nas")


def hang(plugin, method):
    """Make a method hang; return an event that its call sets."""
    called = asyncio.Event()
    plugin.answer(method, lambda _: called.set() or asyncio.Event().wait())
    return called


async def test_each_container_has_one_mount_with_its_own_path(node, plugin):
    paths = [str(await mount(node.env, "data", id_)) for id_ in ("a", "b", "a")]
    await asyncio.gather(unmount(node.env, "data", "a"), unmount(node.env, "data", "a"))

    assert paths == ["/mnt/data/a", "/mnt/data/b", "/mnt/data/a"]
    assert (plugin.volumes["data"], plugin.count("Unmount")) == ({"b"}, 1)


async def test_restart_unmounts_only_for_containers_that_have_ended(node, plugin):
    await mount(node.env, "data", "running")
    await mount(node.env, "data", "ended")

    await node.restart("running")
    await node.finish_repairs()

    assert plugin.volumes["data"] == {"running"}


async def test_restoring_containers_does_not_wait_for_a_hanging_plugin(node, plugin):
    await mount(node.env, "data", "running")
    await mount(node.env, "data", "ended")
    called = hang(plugin, "Unmount")
    await node.restart("running")
    await called.wait()

    await unmount(node.env, "data", "ended")

    assert str(await mount(node.env, "data", "running")) == "/mnt/data/running"


async def test_unmount_that_overtakes_an_interrupted_mount_is_repeated(node, plugin):
    called = hang(plugin, "Mount")
    mounting = asyncio.create_task(mount(node.env, "data", "a"))
    await called.wait()
    await cancel(mounting)

    def refuse_and_finish_mount(request):
        plugin.answer("Unmount", plugin.unmount)
        return plugin.unmount(request) | plugin.mount(request)

    plugin.answer("Unmount", refuse_and_finish_mount)
    await node.restart()
    await node.finish_repairs()

    assert plugin.volumes["data"] == set()


async def test_missed_unmount_precedes_the_next_mount(node, plugin):
    await mount(node.env, "data", "a")
    plugin.is_away = True
    await unmount(node.env, "data", "a")
    plugin.is_away = False

    await mount(node.env, "data", "a")
    await node.finish_repairs()

    assert (plugin.volumes["data"], plugin.count("Unmount")) == ({"a"}, 1)


@pytest.mark.parametrize("response", [{}, {"Mountpoint": "relative"}, {"Mountpoint": 7}])
async def test_mount_with_a_nonsense_response_is_undone(node, plugin, response):
    plugin.answer("Mount", lambda request: plugin.mount(request) and response)

    with pytest.raises(SkepError, match="nas:latest"):
        await mount(node.env, "data", "a")
    await node.finish_repairs()

    assert plugin.volumes["data"] == set()


async def test_task_has_ended_only_after_its_unmount(node, plugin):
    daemon, detached = await boot_daemon(Machine()), asyncio.Event()
    object.__setattr__(daemon.env.volumes, "plugins", node.plugins)
    container_id = await run_container(daemon, HostConfig(Binds=["data:/d"]))
    executor = EngineExecutor(daemon.env, OverlayState())

    async def detach(_):
        await detached.wait()

    plugin.answer("Unmount", detach)
    await executor.stop(container_id)
    ended = asyncio.create_task(executor.wait_exit(container_id))
    await run_ready_tasks()
    assert not ended.done()

    detached.set()
    await ended
    assert not has_plugin_mounts(daemon.env.volumes, container_id)
    await daemon.kill()


async def test_refused_mount_gets_no_unmount(node, plugin):
    plugin.answer("Mount", lambda _: {"Err": "attached elsewhere"})

    with pytest.raises(SkepError, match="attached elsewhere"):
        await mount(node.env, "data", "a")
    await node.finish_repairs()

    assert (plugin.count("Unmount"), has_plugin_mounts(node.env, "a")) == (0, False)
