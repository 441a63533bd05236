"""The routes match the API's operations in tests/data/endpoints.csv."""

from __future__ import annotations

import csv
import importlib
import pkgutil
import re
from collections import Counter
from pathlib import Path
from types import ModuleType

import pytest

import agent.routes
import engine.routes
import manager.routes
from api.http.app import Api
from engine.routes import unsupported
from tests.api.served import serve

ROWS = Path(__file__).parents[1] / "data" / "endpoints.csv"


def read_rows() -> list[dict[str, str]]:
    """Return the table: method, path, operation, and `built` or `later`."""
    with ROWS.open() as file:
        return list(csv.DictReader(file))


LATER = [row for row in read_rows() if row["status"] == "later"]


def shape(path: str) -> str:
    """Return a path with its parameters' names left out."""
    return re.sub(r"\{[^}]*\}", "{}", path)


def routes_of(*packages: ModuleType) -> list[tuple[str, str]]:
    """Return method and shape of every route in these packages."""
    pairs = []
    for package in packages:
        for module in pkgutil.iter_modules(package.__path__):
            name = f"{package.__name__}.{module.name}"
            if name == "agent.routes.manager_proxy":
                continue  # its catch-all routes only forward to `manager.routes`
            router = getattr(importlib.import_module(name), "router", None)
            for route in router.routes if router is not None else ():
                pairs += [(method, shape(route.path)) for method in route.methods]
    return pairs


def routes() -> set[tuple[str, str]]:
    """Return method and shape of every route of Docker's API: the engine's, the managers'."""
    return {*routes_of(agent.routes, engine.routes, manager.routes)} - _EXTENSIONS


# Skep's own routes, and the BuildKit routes that Docker's API reference omits.
_EXTENSIONS = {
    ("POST", "/build/cancel"),
    ("POST", "/grpc"),
    ("GET", "/cluster/backup"),
    ("GET", "/cluster/events"),
    ("GET", "/cluster/gateway"),
    ("GET", "/cluster/status"),
    ("GET", "/cluster/traefik"),
    ("POST", "/cluster/restore"),
    ("GET", "/health/live"),
    ("GET", "/health/ready"),
    ("GET", "/metrics"),
    ("GET", "/cluster/rollouts"),
    ("POST", "/configs/{}/rotate"),
    ("POST", "/secrets/{}/rotate"),
    ("GET", "/services/{}/rollout"),
    ("GET", "/services/{}/rollouts"),
    ("POST", "/services/{}/rollout/{}"),
    ("GET", "/services/{}/revisions"),
    ("POST", "/services/{}/revisions/{}"),
    ("GET", "/skep/networks/differences"),
}


def test_every_route_is_an_operation_of_the_api() -> None:
    rows = {(row["method"], shape(row["path"])) for row in read_rows()}

    assert set() == routes() - rows


def test_process_has_no_duplicate_routes() -> None:
    """The second route would never be reached, so edits to it would have no effect."""
    for packages in ((agent.routes, engine.routes), (manager.routes,)):
        counts = Counter(routes_of(*packages))

        assert [] == [route for route, count in counts.items() if count > 1]


def test_every_built_operation_has_a_route() -> None:
    rows = {(row["method"], shape(row["path"])) for row in read_rows() if row["status"] == "built"}

    assert set() == rows - routes()


def test_status_is_built_or_later() -> None:
    assert {"built", "later"} == {row["status"] for row in read_rows()}


@pytest.mark.parametrize("row", LATER, ids=lambda row: row["operation"])
async def test_unimplemented_operation_returns_501_with_advice(
    row: dict[str, str], tmp_path: Path
) -> None:
    """A 404 would suggest a wrong URL."""
    app = Api()
    app.include_router(unsupported.router)
    path = row["path"].replace("{name}", "a/b:1")

    async with serve(app, tmp_path / "api.sock") as client:
        reply = await client.request(row["method"], path)

    assert 501 == reply.status
    assert reply.json()["message"].startswith("this engine ")
