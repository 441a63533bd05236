"""Create, inspect and remove the volumes of a plugin."""

import pytest

from engine.volumes.create import create
from engine.volumes.inspect import has_volume, inspect, measure_volumes
from engine.volumes.remove import prune, remove
from skep.api.errors import Conflict, InvalidArgument, NotFound, SkepError, Unavailable
from skep.api.filters import Filters


async def test_volume_has_the_scope_status_and_path_of_its_plugin(node, plugin):
    plugin.answer("Path", lambda _: {"Mountpoint": "/mnt/data"})
    await create(node.env, "data", driver="nas", options={"size": "1"})
    await create(node.env, "data", driver="nas:latest")

    volume = await inspect(node.env, "data")

    assert (volume.Driver, volume.Scope, volume.Mountpoint) == ("nas:latest", "global", "/mnt/data")
    assert (volume.Options, volume.Status) == ({"size": "1"}, {"server": "nas1"})
    assert node.published() == [("create", "data")]


async def test_plugin_without_capabilities_is_local(node, plugin):
    del plugin.handlers["VolumeDriver.Capabilities"]

    assert (await create(node.env, "server/share", driver="nas")).scope == "local"


@pytest.mark.parametrize("name", ["../etc", "/etc", "a/../..", ".", "a\n", "a" * 1025], ids=len)
async def test_invalid_name_is_not_sent(node, plugin, name):
    with pytest.raises(InvalidArgument):
        await create(node.env, name, driver="nas")

    assert not await has_volume(node.env, name)
    assert plugin.calls == []


@pytest.mark.parametrize(("first", "second"), [("local", "nas"), ("nas", "local")])
async def test_name_belongs_to_one_driver(node, first, second):
    await create(node.env, "data", driver=first)

    with pytest.raises(Conflict, match="volume name must be unique"):
        await create(node.env, "data", driver=second)


async def test_refused_create_leaves_nothing(node, plugin):
    plugin.answer("Create", lambda _: {"Err": "over quota"})

    with pytest.raises(SkepError, match=r"nas:latest.*over quota"):
        await create(node.env, "data", driver="nas")

    assert (node.env.store.all(), node.plugins.users) == ([], set())


async def test_create_succeeds_if_another_node_was_faster(node, plugin):
    plugin.answer("Create", lambda request: plugin.create(request) or plugin.create(request))

    assert not (await create(node.env, "data", driver="nas")).is_tentative


async def test_volume_holds_its_plugin_until_it_is_removed(node, plugin):
    await create(node.env, "data", driver="nas")
    await node.restart()
    assert node.plugins.users == {("nas:latest", "volume data")}
    assert (await node.records.load("volume"), node.disk.present) == ({}, set())

    await remove(node.env, "data")

    assert (plugin.volumes, node.plugins.users) == ({}, set())


async def test_prune_and_disk_usage_leave_out_plugins(node, plugin):
    await create(node.env, driver="nas")

    assert (await prune(node.env, Filters({"all": ["1"]}))).VolumesDeleted == []
    assert await measure_volumes(node.env) == []


async def test_only_force_forgets_a_volume_whose_plugin_is_away(node, plugin):
    record = await create(node.env, "data", driver="nas")
    plugin.is_away = True

    with pytest.raises(Unavailable):
        await remove(node.env, "data")
    assert node.env.store.all() == [record]
    await remove(node.env, "data", force=True)
    assert node.env.store.all() == []

    plugin.is_away = False
    await node.restart()
    assert await node.list_names() == ["data"]


async def test_force_does_not_hide_a_refused_removal(node, plugin):
    record = await create(node.env, "data", driver="nas")
    plugin.volumes["data"].add("on another node")

    with pytest.raises(SkepError, match="mounted"):
        await remove(node.env, "data", force=True)

    assert node.env.store.all() == [record]


async def test_anonymous_volume_is_removed_when_its_plugin_returns(node, plugin):
    record = await create(node.env, driver="nas")
    plugin.is_away = True
    await remove(node.env, record.name, force=True)
    await node.restart()
    assert await node.list_names() == []

    plugin.is_away = False
    await node.finish_repairs()

    assert (plugin.volumes, node.env.store.list_plugin_volumes()) == ({}, [])


async def test_lost_volume_is_replaced_only_by_a_request_with_its_driver(node, plugin):
    await create(node.env, "data", driver="nas")
    plugin.volumes.clear()
    assert await node.list_names() == []
    assert not await has_volume(node.env, "data")

    with pytest.raises(NotFound, match="no longer has it"):
        await create(node.env, "data")
    await create(node.env, "data", driver="nas")

    assert await node.list_names(driver=["nas"]) == ["data"]


async def test_failing_storage_does_not_count_as_a_missing_volume(node, plugin):
    await create(node.env, "data", driver="nas")
    plugin.answer("Get", lambda _: {"Err": "storage is down"})

    with pytest.raises(SkepError, match="storage is down"):
        await create(node.env, "data", driver="nas")

    assert plugin.count("Create") == 1
