"""Find the volumes that only a plugin knows, and keep their names while it is away."""

import pytest

from engine.volumes.create import create
from engine.volumes.inspect import list_volumes
from skep.api.errors import Unavailable
from skep.api.filters import Filters


async def test_name_without_a_driver_finds_the_plugins_volume(node, plugin):
    plugin.volumes["data"] = set()

    assert (await create(node.env, "data")).driver == "nas:latest"
    assert (await create(node.env, "other")).driver == "local"


async def test_listed_name_is_reserved_while_the_plugin_starts_late(node, plugin):
    plugin.volumes["data"] = set()
    await node.list_names()
    node.plugins.plugins.clear()
    await node.restart()
    await node.list_names()

    for driver in ("", "local"):
        with pytest.raises(Unavailable, match="needs the plugin nas"):
            await create(node.env, "data", driver=driver)

    assert (node.disk.present, node.plugins.users) == (set(), set())


async def test_unused_volume_that_another_node_removed_is_forgotten(node, plugin):
    plugin.volumes = {"data": set(), "logs": set()}
    await node.list_names()
    plugin.volumes.clear()

    local = await create(node.env, "data")
    await node.list_names()
    await node.restart()

    assert node.env.store.all() == [local]


async def test_local_volume_hides_a_plugins_volume_of_its_name(node, plugin):
    await create(node.env, "data")
    plugin.volumes["data"] = set()

    assert await node.list_names(driver=["nas"]) == []


@pytest.mark.parametrize("response", [{"Err": "down"}, {"Volumes": 7, "Volume": 7}, "text"])
async def test_broken_plugin_causes_only_a_warning(node, plugin, response):
    await create(node.env, "data", driver="nas")
    plugin.answer("List", lambda _: response)
    plugin.answer("Get", lambda _: response)
    await create(node.env, "other")

    listed = await list_volumes(node.env, Filters({}))

    assert [volume.Name for volume in listed.Volumes] == ["data", "other"]
    assert ["nas:latest" in warning for warning in listed.Warnings] == [True]
