"""Routes that are loaded at their first request behave like those that are there at once."""

from __future__ import annotations

import asyncio
import re
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from agent import swarm_wiring
from engine import wiring as engine_wiring
from manager import wiring as manager_wiring
from skep.api.access.control import ALLOW_ALL
from skep.api.access.route_index import RouteIndex
from skep.api.http.app import Api
from skep.api.http.fastapi_app import FastApiApp
from skep.process import lazy_imports
from tests.api.served import serve
from tests.api.test_operations import find_routers
from tests.fakes.plugin_host import start_plugin_host

DAEMON_ROUTES = {**engine_wiring.LAZY_ROUTES, **swarm_wiring.LAZY_ROUTES}
each_process = pytest.mark.parametrize(
    ("eager", "lazy", "packages", "app_class"),
    [
        (engine_wiring.ROUTES, DAEMON_ROUTES, ("api", "agent", "engine"), Api),
        (manager_wiring.ROUTES, manager_wiring.LAZY_ROUTES, ("api", "manager"), FastApiApp),
    ],
    ids=["daemon", "manager"],
)


def list_examples(module) -> list[tuple[str, str]]:
    return [
        (method, re.sub(r"\{[^}]*\}", "x", route.path))
        for route in module.router.routes
        for method in route.methods
    ]


@each_process
async def test_process_can_load_every_router(eager, lazy, packages, app_class) -> None:
    app = app_class(ALLOW_ALL)
    app.include_lazily(lazy)
    for module in eager:
        app.include_router(module.router)

    await app.load_routes()

    expected = [route for router in find_routers(*packages) for route in router.routes]
    assert sorted(map(id, app.routes)) == sorted(map(id, expected))


@each_process
def test_first_request_reaches_each_lazy_route(eager, lazy, packages, app_class) -> None:
    """A pattern must match its path, and no route of another module may."""
    for module, patterns in lazy.items():
        others = RouteIndex[str]()
        for other in {*eager, *lazy} - {module}:
            for route in other.router.routes:
                for method in route.methods:
                    others.add(method, route.path, route.path)
        for method, path in list_examples(module):
            assert any(fnmatchcase(path, pattern) for pattern in patterns), path
            assert others.find(method, path) is None, path


async def test_concurrent_first_requests_load_only_their_module(tmp_path: Path) -> None:
    app = Api(ALLOW_ALL)
    app.state.plugins = (await start_plugin_host(tmp_path)).catalog
    app.include_lazily(DAEMON_ROUTES)

    async with serve(app, tmp_path / "api.sock") as client:
        paths = ("/plugins", "/plugins", "/plugins/a/b", "/nothing")
        replies = await asyncio.gather(*(client.request("GET", path) for path in paths))

    assert [reply.status for reply in replies] == [200, 200, 404, 404]
    assert app.routes == engine_wiring.plugin_routes.router.routes


async def test_request_after_an_upgrade_asks_for_a_restart(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(lazy_imports, "_placeholders", [])
    monkeypatch.setattr(lazy_imports, "_INSTALLATION", (0, 0))
    with lazy_imports.lazy_imports():
        from sample_package import routes  # noqa: PLC0415
    app = Api(ALLOW_ALL)
    app.include_lazily({routes: ("/sample",)})

    async with serve(app, tmp_path / "api.sock") as client:
        reply = await client.request("GET", "/sample")

    assert reply.status == 503
    assert reply.json()["message"].endswith("restart the daemon")
