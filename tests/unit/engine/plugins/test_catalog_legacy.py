"""Legacy plugins through the catalog, on real sockets."""

import socket

import pytest
from aiohttp import web
from msgspec.json import decode

from engine.plugins import catalog as legacy
from engine.ports.plugins import (
    PluginMethodMissing,
    PluginNotFound,
    PluginRefused,
    PluginUnavailable,
)
from tests.fakes.plugin_host import start_plugin_host

RESPONSES = {
    "/Plugin.Activate": '{"Implements": ["VolumeDriver"]}',
    "/Refuse": '{"Err": "no"}',
    "/Nonsense": "<html>",
}


@pytest.fixture
async def catalog(tmp_path):
    async def handle(request):
        body = RESPONSES.get(request.path)
        return web.Response(text=body, status=200 if body else 404)

    runner = web.ServerRunner(web.Server(handle))
    await runner.setup()
    await web.UnixSite(runner, str(tmp_path / "a.sock")).start()
    yield (await start_plugin_host(tmp_path)).catalog
    await runner.cleanup()


@pytest.mark.parametrize(
    ("method", "error"),
    [("Refuse", PluginRefused), ("Other", PluginMethodMissing), ("Nonsense", PluginUnavailable)],
)
async def test_error_names_the_plugin_and_the_method(catalog, method, error):
    plugin = await catalog.get("a", "volumedriver")

    with pytest.raises(error, match=f"plugin a: {method}"):
        await plugin.call(method, {}, decode)


@pytest.mark.parametrize(("name", "capability"), [("a", "authz"), ("./a", "VolumeDriver")])
async def test_wrong_capability_or_a_path_is_not_found(catalog, name, capability):
    with pytest.raises(PluginNotFound):
        await catalog.get(name, capability)


async def test_lists_skip_a_hanging_plugin_and_wait_for_it_only_once(
    catalog, tmp_path, monkeypatch
):
    await catalog.list_names()
    monkeypatch.setattr(legacy, "_PROBE_TIMEOUT_S", 0.01)
    with socket.socket(socket.AF_UNIX) as hanging:
        hanging.bind(str(tmp_path / "b.sock"))
        hanging.listen()
        assert await catalog.list_names() == {"volumedriver": ["a"]}

        monkeypatch.delattr(legacy, "PluginClient")
        assert [plugin.name for plugin in await catalog.list("VolumeDriver")] == ["a"]
