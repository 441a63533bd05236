"""Enable, disable and restore plugins that hang, crash or are in use."""

import asyncio
import errno

import pytest

from engine.plugins.operations import configure, disable, enable, list_plugins, remove
from engine.ports.plugins import PluginNotFound
from skep.api.errors import Conflict, Internal
from skep.api.filters import parse_filters
from skep.process.tasks import cancel
from tests.fakes.plugin_host import start_plugin_host


@pytest.fixture
async def host(tmp_path):
    host = await start_plugin_host(tmp_path)
    await host.add()
    yield host
    await host.catalog.close()


async def fast_forward(clock, work):
    task = asyncio.ensure_future(work)
    while not task.done():
        clock.advance(1)
        await asyncio.sleep(0)
    return task.result()


@pytest.mark.parametrize(("fault", "message"), [("hanging", "not listen"), ("crashing", "code 1")])
async def test_failed_start_leaves_the_plugin_disabled(host, fault, message):
    getattr(host.env.runner, fault).add("store:latest")

    with pytest.raises(Internal, match=f"store:latest.*{message}"):
        await fast_forward(host.env.clock, enable(host.env, "store"))

    assert host.env.runner.running == set()
    with pytest.raises(PluginNotFound, match="disabled"):
        await host.catalog.get("store", "VolumeDriver")


async def test_enable_on_a_full_disk_stops_the_process(host, monkeypatch):
    def fail(_):
        raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(host.env.disk, "write", fail)

    with pytest.raises(Internal, match="no space"):
        await enable(host.env, "store")

    assert host.env.runner.running == set()


async def test_hanging_start_blocks_no_other_plugin_and_can_be_cancelled(host):
    host.env.runner.hanging.add("store:latest")
    hanging = asyncio.create_task(enable(host.env, "store"))
    await host.add("other:1")

    await enable(host.env, "other:1")
    await cancel(hanging)

    assert host.env.runner.running == {"other:1"}


@pytest.mark.parametrize("operation", [disable, remove])
async def test_plugin_in_use_needs_force(host, operation):
    await enable(host.env, "store")
    host.catalog.acquire("store", "volume data")

    with pytest.raises(Conflict, match="in use by volume data"):
        await operation(host.env, "store:latest")
    await operation(host.env, "store", force=True)

    assert host.env.runner.running == set()


@pytest.mark.parametrize("operation", [enable, configure, remove])
async def test_enabled_plugin_is_not_changed(host, operation):
    await enable(host.env, "store")

    with pytest.raises(Conflict, match="enabled"):
        await operation(host.env, "store")


@pytest.mark.parametrize(
    ("filters", "names"),
    [
        ('{"enabled": ["true"]}', ["store:latest"]),
        ('{"enabled": ["false"], "capability": ["VolumeDriver"]}', ["other:1"]),
        ('{"capability": ["authz"]}', []),
    ],
)
async def test_list_filters_by_state_and_capability(host, filters, names):
    await host.add("other:1")
    await enable(host.env, "store")

    assert [plugin.Name for plugin in list_plugins(host.env, parse_filters(filters))] == names


async def test_next_daemon_stops_the_process_of_an_interrupted_enable(host, tmp_path):
    await host.env.runner.start(host.env.store.resolve("store"))

    await start_plugin_host(tmp_path, host.env.runner)

    assert host.env.runner.running == set()


async def test_daemon_starts_despite_a_crashing_plugin_and_keeps_trying(host, tmp_path):
    runner, clock = host.env.runner, host.env.clock
    await enable(host.env, "store")
    await host.catalog.close()
    runner.crashing, runner.running = runner.running, set()

    restarted = await fast_forward(clock, start_plugin_host(tmp_path, runner, clock))
    runner.crashing.clear()

    await fast_forward(clock, runner.changed.wait_for(lambda: runner.running))
    await restarted.catalog.close()
