"""An engine of fakes with one volume plugin."""

import asyncio
from dataclasses import replace

import pytest

from engine.volumes.inspect import list_volumes
from engine.volumes.restore import restore, restore_plugin_mounts, shut_down
from skep.api.filters import Filters
from tests.fakes.plugins import FakePlugins
from tests.fakes.volume_plugin import FakeVolumePlugin
from tests.unit.engine.volumes.harness import VolumesHarness


class PluginVolumesHarness(VolumesHarness):
    """A `VolumesEnv` with plugins, which can be restarted."""

    def __init__(self, plugin):
        super().__init__()
        self.plugins = FakePlugins(plugin)
        self.env = replace(self.env, plugins=self.plugins)

    async def restart(self, *running_ids):
        await shut_down(self.env)
        self.plugins.users.clear()
        self.env = replace(self.restarted().env, plugins=self.plugins)
        await restore(self.env)
        restore_plugin_mounts(self.env, running_ids)

    async def finish_repairs(self):
        async with asyncio.timeout(30):
            while self.env.repairs:
                self.env.clock.advance(60)
                await asyncio.sleep(0)

    async def list_names(self, **filters):
        return [volume.Name for volume in (await list_volumes(self.env, Filters(filters))).Volumes]


@pytest.fixture
def plugin():
    return FakeVolumePlugin()


@pytest.fixture
async def node(plugin):
    harness = PluginVolumesHarness(plugin)
    yield harness
    await shut_down(harness.env)
